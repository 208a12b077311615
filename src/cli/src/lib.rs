//! The commands of users and operators. They talk HTTP to the roles, and link none of them.
//!
//! [`Verb`] names the `commands`. These share the `client`, what they read of the `cluster`, and the
//! `output`. Nothing that is shared depends on a command.

#![allow(missing_docs, reason = "only the crates of this workspace use it")]
#![warn(clippy::print_stdout, clippy::print_stderr, reason = "they panic on a closed pipe")]

#[macro_use]
mod output;

mod commands;
mod verb;

mod arguments;
mod client;
mod cluster;
mod documents;
mod failure;
mod json_text;

pub use client::addresses::Cluster;
pub use client::api::Api;
pub use cluster::deployment::{Follower, Progress};
pub use commands::app::{Definitions, transfer};
pub use commands::{completion, context, masters};
pub use failure::{EXIT_FAILED, Failure, carry_out, fail};
pub use output::print::{print, print_error};
pub use output::table::Table;
pub use verb::{Verb, run};
