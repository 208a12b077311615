//! This host's part of the cluster's volumes. The agent's core knows only that a task has to be prepared.
//!
//! A container [`acquire`]s its volumes: they are claimed at the [`leader`], and one of the [`drivers`] makes each a
//! path of the host. [`upkeep`] gives back what no container has, and deletes what was removed. What the agent has to
//! remember is in its [`folder`]. [`archives`], [`backups`] and an [`adoption`] claim a volume for its [`own_use`], and
//! [`moves`] copy it without a claim. The agent [`reports`] its [`copies`] to the leader, keeps the [`trash`], and replaces
//! [`dead_mounts`].
//!
//! Missing data is an error once the agent has confirmed the creation. A new directory appears by one rename, with
//! the image's files (`agent/images/src/seed.rs`), or by a [`takeover`] with those of an earlier task.
//!
//! Releases follow from comparing the leader's list of the agent's claims with its containers, so no crash leaves a
//! claim behind. The other way round, an agent ends the tasks of a volume that the leader knows and that it has no
//! claim on.
//!
//! Export and import are sessions like a copy, which claim the volume with a grant that the user has fetched. An
//! import is one more way to make the new directory.
//!
//! Invariants: a volume is mounted only under a claim, and a claim is released only after the unmount. Data is deleted
//! only on the leader's order. Each volume has a lock of its own, so one that hangs delays no other.

mod acquire;
mod adoption;
mod archives;
pub mod backups;
mod copies;
mod databases;
mod dead_mounts;
mod drivers;
mod folder;
mod leader;
mod moves;
mod own_use;
mod owners;
mod removed;
mod reports;
mod server_process;
mod server_watch;
mod servers;
mod state;
mod stored;
mod stream;
mod takeover;
mod trash;
mod upkeep;
mod writers;

pub use acquire::granted_namespace;
pub use archives::Way;
pub use folder::kept_in;
pub use moves::{MOVE_MEDIA_TYPE, TICKET_HEADER};
pub use server_watch::{Company, Finding, Plan, ServerWatch};
pub use servers::Newcomer;
pub use state::{Drivers, Volumes};
pub use stored::StoredVolume;
pub use writers::writer_of;
