//! The one address: any master answers for Marathon, the batch framework and the agents.
//!
//! [`target`] tells from a path which role is meant. A standby passes the request to the leader, whose
//! directory knows where that role is: both in [`forward`]. [`relay`] decides which headers cross.
//! Browsers have a [`session`] instead of a credential.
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
