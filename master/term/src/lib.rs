//! What the features of a master build on. It knows none of them, nor the HTTP server.
//!
//! Every master has a replicated [`log`] for the registry and one for the [`store`], the cluster's [`objects`] in
//! that store, and the certificates of [`trust`]. The leader also has a [`Term`]: start there. [`connections`]
//! delivers its core's effects, and the [`directory`] knows where the other roles are.
//!
//! A feature that answers users takes a [`request`] and uses [`respond`]. One with a gRPC service checks its [`callers`].

#![allow(missing_docs, reason = "internal crate: names and types document themselves")]

pub mod log;
pub mod objects;
pub mod store;
pub mod trust;

pub mod connections;
pub mod directory;
pub mod framework_reader;
pub mod identity;
pub mod metrics;
pub mod own_calls;
pub mod presence;
mod term;
pub mod watchers;

pub mod callers;
pub mod convert;
pub mod jsonp;
pub mod known_agents;
pub mod low_priority;
pub mod request;
pub mod respond;
pub mod viewer;

pub use term::{Lease, Term, deposed};
