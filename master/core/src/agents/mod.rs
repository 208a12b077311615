//! Agents: registration, disconnection, removal, and calls of operators.
//!
//! [`agent`] has the data types. Whether an agent is admitted is stored in the registry.

mod agent;
mod drain;
mod drain_view;
mod labels;
mod operators;
mod oversubscription;

mod certificates;
mod checkpoints;
mod domains;
mod duplicates;
mod register;
mod removal;
mod unreachable;

pub(crate) use agent::{Agent, Agents, Pings};
pub use drain::DrainOrder;
pub(crate) use drain_view::remaining_tasks;
pub use drain_view::{DrainWait, RemainingTask};
pub use duplicates::Duplicate;
pub(crate) use labels::labelled_info;
pub(crate) use removal::RemovalQueue;
