//! Maps Compose files to Marathon's apps and to jobs. It reads the project's files, and asks no cluster.
//!
//! [`Sources`] reads the files into one tree, and [`Stack`] maps that. What is wrong, or works
//! differently than with Docker, is in a [`Report`].
//!
//! Invariants: every key is mapped or reported; the same files and the same [`Deployed`] always give the same
//! definitions.

#![allow(missing_docs, reason = "only the crates of this workspace use it")]

mod node;
mod report;

pub mod data;
mod merge;
mod project;
mod search;
mod variables;
mod yaml;

mod autoscale;
mod builds;
mod declarations;
mod defaults;
mod deploy;
mod digests;
mod domains;
mod files;
mod folder_choice;
mod folder_mounts;
mod folders;
mod health;
mod hooks;
mod ids;
mod implied_volumes;
mod jobs;
mod kind;
mod mapping;
mod named_volumes;
mod names;
mod networks;
mod one_off;
mod options;
mod order;
mod ordered;
mod own_files;
pub mod plan;
mod ports;
mod restart;
mod secrets;
mod service;
mod service_keys;
mod sources;
mod stack;
mod storage;
mod values;
mod versions;
mod volume_candidate;

#[cfg(test)]
mod tests;

pub use defaults::Deployed;
pub use hooks::is_step_of;
pub use ids::group_id;
pub use jobs::{Job, job_prefix};
pub use kind::Kind;
pub use named_volumes::OwnVolumes;
pub use networks::{Fabric, Network, Networks};
pub use one_off::OneOff;
pub use order::{Step, Work};
pub use project::{Project, ProjectFlags, Sources};
pub use report::Report;
pub use search::{has_project, names_files};
pub use sources::{LocalSources, Upload};
pub use stack::{Selection, Stack};
pub use values::{Content, Values};
