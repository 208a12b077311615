//! The master role: runs the master's core and connects it to the network.
//!
//! The core ([`meros_master_core`]) makes all decisions. This crate runs it on a thread with a
//! replicated log, converts messages to its inputs and its effects to messages. Handlers only check
//! a request's form and the caller's permission.
//!
//! Start at [`run()`]: it binds the port (`server`), and opens the logs and the store of [`meros_master_term`].
//! Only the leader runs a core, and with it the features and the APIs (`leadership`): `api` for schedulers, operators
//! and tools over HTTP, `agents` for agents over gRPC. The other masters redirect to the leader (`standby`).
//! `paths` lists the routes. `front` forwards requests to the other roles. Every master serves objects
//! (`object_routes`), whose kinds have `controllers`. `networks` has the members of networks across hosts.

#![allow(missing_docs, reason = "internal crate: names and types document themselves")]

mod config;
mod flags;
mod leadership;
mod limits;
mod run;

mod admission;
mod api_tokens;
mod grpc;
mod paths;
mod server;
mod sso;
mod standby;
mod store_routes;
mod succession;

mod agents;
mod api;
mod front;
mod plugins;

mod controllers;
mod object_routes;
mod object_users;

mod dead_masters;
mod history;
mod namespaces;
mod networks;
mod vitals;
mod whitelist;

mod standalone_log;
pub mod translate;

pub use config::{Config, ConfigError};
pub use flags::{Flags, Tls};
pub use limits::{Percent, RateLimit};
pub use meros_master_backup as backup;
pub use meros_master_services as services;
pub use meros_master_term::log::{LogError, StorageError};
pub use meros_master_term::store::StoreError;
pub use meros_runtime::server::Bound;
pub use paths::has_endpoint;
pub use run::{RunError, run};
pub use standalone_log::StandaloneLog;
