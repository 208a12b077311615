//! The master role: runs the master's core and connects it to the network.
//!
//! The core ([`meros_master_core`]) makes all decisions. This crate runs it on a thread with a
//! replicated log, converts messages to its inputs and its effects to messages. Handlers only check
//! a request's form and the caller's permission.
//!
//! Start at [`run()`]: it binds the port (`server`) and starts this master's member of the Raft
//! group that stores the registry (`log`). Only the leader runs a core, and with it the APIs
//! (`leadership`): `api` for schedulers, operators and tools over HTTP, `agents` for agents over
//! gRPC. `connections` delivers the core's effects. The other masters redirect to the leader
//! (`standby`). `store` is the state store for frameworks, which is independent of the core.
//! `services` is the endpoint table, which all masters serve. `networks` has the members of networks across hosts.
//! `front` forwards requests to the other roles. `gateway` gives the gateways their routes and certificates.

#![allow(missing_docs, reason = "internal crate: names and types document themselves")]

mod config;
mod flags;
mod leadership;
mod limits;
mod run;
mod standby;
mod succession;

mod server;
mod whitelist;

mod admission;
mod agents;
mod api;
mod api_tokens;
mod front;
mod namespaces;
mod networks;
mod plugins;
mod sso;

mod controllers;
mod object_routes;
mod object_users;
mod paths;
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
