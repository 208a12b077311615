//! The leader's side of scheduled backups. The master's core knows nothing of them.
//!
//! The [`schedule`] starts a [`run`] when a backup's status says that it is due. That sends the backup's [`repository`]
//! to the [`agents`] of its volumes. Users' [`routes`] make a backup due, list its snapshots, or [`restore`] one.
//! To [`verify`] a backup works like a run, and the two take turns.

mod agents;
mod handle;
mod metrics;
mod repository;
mod restore;
mod routes;
mod run;
mod schedule;
mod verify;

pub use handle::Backups;
pub use metrics::put_metrics;
pub use repository::{CREDENTIALS_ID, destination_of};
pub use routes::{PATHS, answer};
pub use schedule::{plan_next_run, plan_next_verification};
