//! What `deploy`, `compose up`, `apply` and `diff` do to a project, given its files and what the cluster has. Pure.
//!
//! A command first asks for the [`Removals`], which may refuse the whole change. The frameworks then say which
//! definitions differ, and [`steps`] turns that into what is sent, run and awaited.

mod removals;
mod steps;

use meros_api::workload::{Field, Labels};
use meros_proto::labels::COMPOSE_SERVICE;

pub use self::removals::{Removal, Removals, Wishes, host_data};
pub use self::steps::{
    Action, NextRun, PlannedStep, Store, Wait, Waiting, is_outdated, steps, unhealthy,
};

/// The name of the service that an app or a job with these labels was made from.
pub fn service_of(labels: &Field<Labels>) -> Option<&str> {
    labels.of(COMPOSE_SERVICE)
}
