//! The marathon role: Marathon's v2 REST `api`, and the `probes` of health and readiness.
//!
//! The core ([`meros_marathon_core`]) decides. [`meros_service`] elects the leader, stores the
//! core's records and speaks with the master. Start at [`run()`], which connects them.

mod api;
mod config;
mod flags;
mod probes;
mod recent_events;
mod run;

pub use config::{Config, ConfigError};
pub use flags::Flags;
pub use meros_runtime::server::Bound;
pub use meros_service::RunError;
pub use run::run;
