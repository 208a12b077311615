//! The services of Compose files have no limits unless they name some.
//!
//! `/v2/apps` leaves that default out, because clients from before Marathon 1.10 fail on `resourceLimits`, and with
//! them on every list of apps. So a definition that such a client sends back must mean the same without the field.

use meros_marathon_core::apps::{Limit, ResourceLimits, RunSpec};
use meros_proto::labels::COMPOSE_SERVICE;

const UNLIMITED: ResourceLimits =
    ResourceLimits { cpus: Some(Limit::Unlimited), mem: Some(Limit::Unlimited) };

/// Whether `spec` has only the limits that [`fill_in`] gives it.
pub(crate) fn are_implied(spec: &RunSpec) -> bool {
    spec.limits == UNLIMITED && spec.labels.contains_key(COMPOSE_SERVICE)
}

/// Gives a service the default for each limit that it doesn't name. One that `existing` lacks stays absent, so that
/// the same definition restarts nothing.
pub(crate) fn fill_in(spec: &mut RunSpec, existing: Option<&RunSpec>) {
    if spec.labels.contains_key(COMPOSE_SERVICE) {
        let old = existing.map_or(UNLIMITED, |old| old.limits);
        spec.limits.cpus = spec.limits.cpus.or(old.cpus.and(UNLIMITED.cpus));
        spec.limits.mem = spec.limits.mem.or(old.mem.and(UNLIMITED.mem));
    }
}
