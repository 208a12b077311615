//! Persistent volumes: an instance reserves its resources on one agent, and always runs there.
//!
//! ```text
//! waits ─RESERVE, CREATE→ reserved ─offered, (resized,) LAUNCH→ used ⇄ parked
//!                            └─ not offered in time ─→ released ←─ wiped, or its app deleted
//! ```
//! Operations are never confirmed. Each offer shows what exists, and the next step follows from that.
//!
//! Invariant: only volumes with a stored [`Release`] are destroyed. Those of unknown instances stay,
//! because a restored backup may just have forgotten them. An [`Adoption`] takes them back.
//!
//! The volumes of the cluster belong to no instance, and Marathon never destroys one: see `named`,
//! `remembered` and `writers`. For data in an image's `VOLUME` or in a host path, see `state`, `host_databases`
//! and `left_paths`.

mod adoption;
mod disks;
pub(crate) mod host_databases;
mod keep_orders;
pub(crate) mod left_paths;
mod named;
mod of_images;
mod operations;
mod overdue;
mod releases;
mod remembered;
mod reservations;
mod retirement;
pub(crate) mod state;
mod writers;

pub use adoption::Adoption;
pub(crate) use keep_orders::KeepOrders;
pub use left_paths::LeftPaths;
pub(crate) use named::NamedVolumes;
pub use of_images::ImageHome;
pub(crate) use of_images::Returning;
pub(crate) use overdue::Overdue;
pub use releases::Release;
pub(crate) use releases::Releases;
