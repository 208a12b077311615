//! One module for each command, with its arguments and its output.

pub(crate) mod agents;
pub(crate) mod app;
pub mod completion;
pub(crate) mod compose;
pub mod context;
pub(crate) mod debug;
pub(crate) mod drain;
pub(crate) mod events;
pub(crate) mod exec;
pub(crate) mod frameworks;
mod init;
pub(crate) mod job;
pub(crate) mod logs;
pub(crate) mod maintenance;
pub mod masters;
pub(crate) mod priorities;
pub(crate) mod quota;
pub(crate) mod reserve;
pub(crate) mod roles;
pub(crate) mod services;
pub(crate) mod status;
pub(crate) mod tasks;
pub(crate) mod top;
pub(crate) mod weights;
pub(crate) mod why;
