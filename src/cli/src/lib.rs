//! The commands of users and operators. They talk HTTP to the roles, and link none of them.
//!
//! `verb` names the `commands`, and [`grammar`] has their other spellings. They share the `client`, what they read of the `cluster`, and the
//! `output`. Nothing that is shared depends on a command.

#![allow(missing_docs, reason = "only the crates of this workspace use it")]
#![warn(clippy::print_stdout, clippy::print_stderr, reason = "they panic on a closed pipe")]

#[macro_use]
mod output;

mod commands;
pub mod grammar;
mod verb;

mod arguments;
mod client;
mod cluster;
mod documents;
mod failure;
mod json_text;
mod objects;
mod registry_auth;

pub use client::addresses::Cluster;
pub use client::api::Api;
pub use client::credential::act_as_key_holder;
pub use cluster::deployment::{Follower, Progress};
pub use commands::app::Definitions;
pub use commands::join_token;
pub use commands::{completion, context, login};
pub use failure::{EXIT_FAILED, Failure, carry_out, fail};
pub use output::print::{print, print_error};
pub use output::table::Table;
pub use verb::run;
