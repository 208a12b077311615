//! The processes. Each contains a real core and does what its shell does.

pub(crate) mod gate;

pub(crate) mod agent;
pub(crate) mod custom_executor;
mod executors;
pub(crate) mod launcher;
mod leader_search;
pub(crate) mod leadership;
pub(crate) mod master;
pub(crate) mod member;

pub(crate) mod batch;
pub(crate) mod call_sender;
pub(crate) mod driver;
pub(crate) mod jobs;
mod launch_modes;
pub(crate) mod marathon;
mod resource_operations;
mod subscription;
