//! One module for each command, with its arguments and its output.

pub(crate) mod agent;
pub(crate) mod app;
pub mod completion;
pub(crate) mod compose;
pub mod context;
pub(crate) mod cp;
pub(crate) mod debug;
pub(crate) mod events;
pub(crate) mod exec;
pub(crate) mod frameworks;
mod init;
pub(crate) mod job;
pub(crate) mod logs;
pub(crate) mod maintenance;
pub(crate) mod marathon;
pub(crate) mod masters;
pub(crate) mod port_forward;
pub(crate) mod priorities;
pub(crate) mod quota;
pub(crate) mod roles;
pub(crate) mod services;
pub(crate) mod status;
pub(crate) mod task;
pub(crate) mod top;
pub(crate) mod version;
pub(crate) mod weights;
pub(crate) mod why;
