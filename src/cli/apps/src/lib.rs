//! The commands for apps, pods, groups and deployments.

#![allow(missing_docs, reason = "only the crates of this workspace use it")]
#![warn(clippy::print_stdout, clippy::print_stderr, reason = "they panic on a closed pipe")]

#[macro_use]
extern crate meros_cli_shared;

pub mod app;
pub mod marathon;
