//! The leader's side of scheduled backups. The master's core knows nothing of them.
//!
//! The [`schedule`] starts a [`run`] when a backup's status says that it is due. That sends the backup's [`repository`]
//! to the [`agents`] of its volumes. Users' [`routes`] make a backup due, list its snapshots, or [`restore`] one.
//! To [`verify`] a backup works like a run, and the two take turns.
//!
//! ```text
//! a backup's status is due → the leader's order → agent: read the history → claim → before → measure → restic → after → retention → status
//! ```
//!
//! Only the end of a run changes when it is due, so a new leader repeats an unfinished one.
//!
//! An order is one request, whose work ends with its connection. The command after a snapshot is on record before
//! the one before it starts.
//!
//! Each backup has its own repository, named by its key. So no namespace can name another's snapshots, and no two
//! schedules compete for a lock.
//!
//! A restore is stored in its volume's status, so that it outlasts its client and the leader. The [`restorer`] has an
//! agent write a folder under a new id, and one change makes that the volume's, as in a move. The lost volume exists until
//! then, so its tasks wait.

mod agents;
mod handle;
mod metrics;
mod repository;
mod restore;
mod restorer;
mod routes;
mod run;
mod schedule;
mod verify;

pub use handle::Backups;
pub use metrics::put_metrics;
pub use repository::destination_of;
pub use routes::{PATHS, answer};
pub use schedule::{plan_next_run, plan_next_verification};
