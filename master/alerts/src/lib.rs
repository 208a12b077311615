//! Sends what needs attention to the receivers of the cluster and of namespaces: the I/O around
//! [`meros_master_alerts_core`].
//!
//! Start at [`Alerts::lead`]. The leader reads the list from a [`Source`] in `rounds`, once for the cluster and once
//! for each namespace with a receiver, with the rights of its admin. Each receiver has a task of its own (`worker`),
//! so one that hangs holds up no other. The `courier` makes the connections.
//!
//! A receiver's alerts are in its status. They are stored before they are sent, and marked afterwards, so a new leader
//! sends what is left and nothing else. Only a leader that dies between the receiver's answer and the mark causes a
//! repetition, which has the same ids.
//!
//! Without a `quorum` nobody leads and nothing can be stored. Each master that remains then tells the cluster's
//! receivers by itself, from its own copy of them. If none remains, only a `heartbeat` that stays away tells.
//!
//! A restored cluster may be a drill, whose heartbeats would hide the death of the real one. So nothing but tests is
//! sent during the pause. A cluster without receivers only waits for the first.

#![allow(missing_docs, reason = "internal crate: names and types document themselves")]

mod handle;
mod rounds;
mod source;

mod heartbeat;
mod quorum;
mod worker;

mod courier;
mod receivers;
pub mod routes;
mod stored;

pub use courier::NO_MAIL_SERVER;
pub use handle::Alerts;
pub use meros_master_alerts_core::Observation;
pub use quorum::watch_quorum;
pub use source::Source;
