//! What all commands share: the client, what they read of a cluster, and their output.

#![allow(missing_docs, reason = "only the crates of this workspace use it")]
#![warn(clippy::print_stdout, clippy::print_stderr, reason = "they panic on a closed pipe")]

#[macro_use]
pub mod output;

pub mod arguments;
pub mod client;
pub mod cluster;
pub mod documents;
pub mod failure;
pub mod json_text;
pub mod objects;
pub mod registry_auth;
