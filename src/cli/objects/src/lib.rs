//! The commands for what masters store: namespaces and their users, secrets, volumes, networks and routes.

#![allow(missing_docs, reason = "only the crates of this workspace use it")]
#![warn(clippy::print_stdout, clippy::print_stderr, reason = "they panic on a closed pipe")]

#[macro_use]
extern crate meros_cli_shared;

pub mod alert;
pub mod auth;
pub mod backup;
pub mod context;
pub mod gateway;
pub mod identity;
mod identity_provider;
pub mod login;
pub mod namespace;
pub mod network;
pub mod quota;
pub mod secret;
mod secret_file;
pub mod services;
pub mod token;
pub mod volume;
