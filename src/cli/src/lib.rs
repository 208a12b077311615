//! The commands of users and operators. They talk HTTP to the roles, and link none of them.
//!
//! `verb` names the `commands`, and [`grammar`] has their other spellings. Those for apps, tasks and stored objects are
//! in the crates in this folder, so that a change of one command compiles little.

#![allow(missing_docs, reason = "only the crates of this workspace use it")]
#![warn(clippy::print_stdout, clippy::print_stderr, reason = "they panic on a closed pipe")]

#[macro_use]
extern crate meros_cli_shared;

mod commands;
pub mod grammar;
mod verb;

pub use commands::{completion, join_token, upgrade};
pub use meros_cli_apps::app::{Definitions, default_network};
pub use meros_cli_objects::{context, login};
pub use meros_cli_shared::client::addresses::Cluster;
pub use meros_cli_shared::client::api::Api;
pub use meros_cli_shared::client::credential::act_as_key_holder;
pub use meros_cli_shared::cluster::follower::{Follower, Progress};
pub use meros_cli_shared::cluster::frameworks::Frameworks;
pub use meros_cli_shared::failure::{EXIT_FAILED, Failure, carry_out, fail};
pub use meros_cli_shared::output::print::{print, print_error};
pub use meros_cli_shared::output::table::Table;
pub use meros_cli_shared::{errln, outln};
pub use verb::run;
