//! Converts between messages and the core's inputs and effects, for simulations that run the core
//! without this crate's sockets and files.

pub use crate::agents::incoming::{AgentInput, InvalidMessage, parse as from_agent};
pub use crate::agents::outgoing::message as to_agent;
pub use crate::api::calls::{CheckedCall, MayRunAs, check as from_scheduler};
pub use crate::api::scheduler_events::event as to_scheduler;
pub use meros_master_term::log::raft::entry::{of as to_log, read as from_log};
