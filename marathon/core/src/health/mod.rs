//! Health and readiness of instances.
//!
//! Results of checks that agents run come with task statuses. Marathon's own checks are effects: this
//! room owns when they are asked and what is made of the answers, the shell only asks.
//! [`checks`] and [`readiness`] are what a user wants asked, [`record`] is what the answers say,
//! [`verdict`] is what follows for an instance. `probing` keeps a timer for each check of each
//! running instance, `results` counts what comes back and kills, `ready` does the same for
//! readiness while a deployment waits for it, `announce` tells which checks there are, `serving`
//! tells the master which tasks may get connections.
//!
//! Nothing of it is on record, but the last word of an agent: a restarted Marathon asks anew.

pub(crate) mod announce;
pub mod checks;
pub mod of_image;
mod probe;
pub(crate) mod probing;
pub mod readiness;
mod ready;
pub mod record;
mod results;
pub(crate) mod serving;
mod verdict;

pub use checks::{CheckCommand, CheckKind, CheckPort, HealthCheck, HealthCheckKind, StatusCheck};
pub use meros_service_core::CheckResult;
pub use probe::{Probe, ProbeId, ProbeOutcome, ProbeTarget, ReadinessOutcome, ReadinessProbe};
pub use readiness::{ReadinessCheck, ReadinessResponse, ReadinessResult};
pub use record::HealthRecord;
pub use verdict::{Verdict, is_up, verdict};
pub(crate) use verdict::{is_ready, of_records};
