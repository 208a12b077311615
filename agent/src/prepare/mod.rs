//! Prepares what a container needs beside its runtime, before either runtime is asked for it, and releases it.
//!
//! Start at [`Preparer`], which takes each container through a list of [`hook`]s. What they return are
//! [`meros_agent_containers::additions`] to the container's description, so a hook knows no runtime. Unlike isolators, hooks may wait.
//!
//! Hooks can be interrupted. The agent records the end of a preparation before it starts the container, so an agent
//! that crashes in between prepares again and starts nothing twice. What was prepared is released when the
//! container's end is on record.

mod gpus;
mod hook;
mod inputs;
mod local_paths;
mod merged_volume;
mod plugins;
mod preparer;
pub(crate) mod secrets;
mod sent_files;
mod server_watch;
mod uris;
mod volumes;

pub(crate) use gpus::GpuGrants;
pub(crate) use hook::{Hook, Job};
pub(crate) use inputs::{Inputs, workspace_of};
pub(crate) use local_paths::LocalPaths;
pub(crate) use plugins::TaskPlugins;
pub(crate) use preparer::{Preparations, Preparer};
pub(crate) use sent_files::FileCopies;
pub(crate) use server_watch::ServerWatches;
