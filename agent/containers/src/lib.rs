//! Runs an agent's containers.
//!
//! The [`containerizer`] is the built-in runtime, whose processes the [`launcher`] starts. Others, such as Docker,
//! are reached through [`runtimes`]. For both, the [`fetcher`] downloads files, [`task_commands`] run in a
//! container, and a [`transfer`] copies files in or out.

#![allow(missing_docs, reason = "internal crate: names and types document themselves")]

pub mod additions;
pub mod containerizer;
pub mod daemon_networks;
pub mod fetcher;
pub mod gpus;
pub mod host_probes;
pub mod launcher;
pub mod names;
pub mod runtimes;
pub mod task_commands;
pub mod transfer;
