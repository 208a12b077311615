//! Backups with the program restic, for masters and agents.
//!
//! The leader sends an agent an [`Order`]. Both use a [`Repository`] through [`Restic`].
//!
//! Each backup has a repository of its own, so no namespace can name another's snapshots, and no two schedules compete
//! for a lock. A snapshot's host is the name of its volume, which stays when the volume moves. Its [`History`] decides what
//! retention deletes.

mod commands;
mod history;
mod locality;
mod order;
mod process;
mod retention;

pub use history::{Contents, History, Torn};
pub use meros_objects::kinds::backup::{Backup, Saved};
pub use order::{Found, Order, Outcome, PATH, Policy, Repository, Snapshot, Source, Work};
pub use process::Restic;
