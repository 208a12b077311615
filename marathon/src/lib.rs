//! The marathon role: Marathon's v2 REST `api`, and the `probes` of health and readiness.
//!
//! The core ([`meros_marathon_core`]) decides. [`meros_service`] elects the leader, stores the
//! core's records and speaks with the master. Start at [`run()`], which connects them.

mod api;
mod config;
mod flags;
mod measuring;
mod probes;
mod recent_events;
mod route_writer;
mod run;

pub use config::{Config, ConfigError};
pub use flags::Flags;
pub use measuring::Prometheus;
pub use meros_runtime::server::Bound;
pub use meros_service::{RunError, ServiceFlags};
pub use run::run;
