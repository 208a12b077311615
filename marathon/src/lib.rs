//! The marathon role: runs Marathon's core, and connects it to the master, the store and the REST API.
//!
//! The core ([`meros_marathon_core`]) decides; this crate gives it a thread and a store, speaks with
//! the master through the SDK, and serves Marathon's v2 REST API. Start at [`run()`], which wires
//! it: one Marathon of several leads, for a `term`, and the others pass requests on to it (`leader_state`).
//! `scheduler` turns the master's events into inputs and the core's wishes into calls,
//! `store` keeps its records, `core_client` is how the `api` asks it, `event_hub` serves the
//! event stream, `probes` runs health and readiness checks.
//!
//! An ordinary framework: it knows nothing of the master but the public scheduler API and the state store
//! that is open to all.

mod config;
mod flags;
mod run;

mod candidate;
mod leader_state;
mod term;

mod core_client;
mod event_hub;
mod probes;
mod scheduler;
mod store;

mod api;

mod metrics;

pub use api::admission::HttpFlags;
pub use config::{Config, ConfigError};
pub use flags::{Flags, StateIn};
pub use meros_runtime::server::Bound;
pub use run::{RunError, run};
pub use scheduler::SchedulerError;
