//! Agents: registration, disconnection, removal, and calls of operators.
//!
//! [`agent`] has the data types. Whether an agent is admitted is stored in the registry.

mod agent;
mod drain;
mod labels;
mod operators;
mod oversubscription;

mod checkpoints;
mod domains;
mod register;
mod removal;
mod unreachable;

pub(crate) use agent::{Agent, Agents, Pings};
pub(crate) use labels::labelled_info;
pub(crate) use removal::RemovalQueue;
