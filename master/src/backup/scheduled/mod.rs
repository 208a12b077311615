//! The leader's side of scheduled backups. The master's core knows nothing of them.
//!
//! The [`schedule`] starts a [`run`] when a backup's status says that it is due. That sends the backup's [`repository`]
//! to the [`agents`] of its volumes. Users' [`routes`] make a backup due, list its snapshots, or [`restore`] one.

mod agents;
mod metrics;
mod repository;
mod restore;
mod routes;
mod run;
mod schedule;

pub(crate) use metrics::put_metrics;
pub(crate) use repository::{CREDENTIALS_ID, Turns, destination_of};
pub(crate) use routes::{PATHS, answer};
pub(crate) use schedule::{plan_next_run, start_runs};
