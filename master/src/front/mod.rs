//! The one address: any master answers for Marathon, the batch framework and the agents.
//!
//! [`target`] tells from a path which role is meant. A standby passes the request to the leader, whose
//! directory knows where that role is: both in [`forward`]. [`relay`] decides which headers cross.
//! Browsers have a [`session`] instead of a credential.
//!
//! A framework's leader announces its port in a label when it subscribes. The peer's certificate proves the role,
//! and each hop has an assertion for the next.
//!
//! The master that has the token ends the request when that is revoked, which closes the connections behind it.
//!
//! A browser's session is its credential, encrypted in a cookie, with the key in the origin's storage
//! (`session.rs`). So masters store nothing of it, and a task that receives the cookie has nothing.
//!
//! Invariant: a request goes only to a peer that has proved its role with the cluster's certificate. The one
//! exception is a master on loopback that authenticates nobody, and peers on loopback.

mod target;

mod forward;
mod relay;

pub(crate) mod session;

pub(crate) use forward::{ask_agent, ask_framework, to_leader, to_peer};
pub(crate) use relay::authorization;
pub(crate) use target::{Destination, Target, is_ping};
