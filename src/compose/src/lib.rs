//! Maps Compose files to Marathon's apps. It reads the project's files, and asks no cluster.
//!
//! [`Sources`] reads the files into one tree, and [`Stack`] maps that to apps. What is wrong, or works
//! differently than with Docker, is in a [`Report`].
//!
//! Invariants: every key is mapped or reported; the same files always give the same apps.

#![allow(missing_docs, reason = "only the crates of this workspace use it")]

mod node;
mod report;

pub mod data;
mod merge;
mod project;
mod search;
mod variables;
mod yaml;

mod deploy;
mod names;
mod networks;
mod options;
mod ports;
mod service;
mod stack;
mod storage;

#[cfg(test)]
mod tests;

pub use names::group_id;
pub use project::{Project, ProjectFlags, Sources};
pub use report::Report;
pub use stack::Stack;
