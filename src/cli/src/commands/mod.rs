//! One module for each command, with its arguments and its output.

pub(crate) mod agent;
pub(crate) mod apply;
pub mod completion;
pub(crate) mod compose;
pub(crate) mod debug;
pub(crate) mod deploy;
pub(crate) mod events;
pub(crate) mod export;
pub(crate) mod frameworks;
pub(crate) mod host;
pub mod join_token;
pub(crate) mod maintenance;
pub(crate) mod masters;
pub(crate) mod plugin;
pub(crate) mod proxy;
pub(crate) mod roles;
pub(crate) mod status;
mod theft;
pub mod upgrade;
pub(crate) mod version;
pub(crate) mod weights;
pub(crate) mod why;
