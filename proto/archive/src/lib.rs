//! Copies files as `docker cp` does: one side [`pack`]s a tar archive, and the other [`unpack`]s it.
//! For volumes, [`pack_exactly`] and [`unpack_exactly`] also keep holes and extended attributes, and
//! [`changes`] makes one folder equal to another. What a user sends of a project is a [`Selection`] in a
//! [`ReproducibleArchive`], and an agent may [`merge()`] it into a volume.
//!
//! Neither side trusts the other, nor the processes that change its files meanwhile. All calls block, and have the
//! rights of the calling thread.
//!
//! Invariants: the given path is resolved inside its [`Root`], and below that path no link is followed. Devices and
//! the kernel's own file systems are never opened.

pub mod changes;
pub mod git;
mod merge;
mod pack;
mod repack;
mod reproducible;
mod root;
mod selection;
mod unpack;

mod destination;
mod extended;
mod folders;
mod holes;
mod reader;

#[cfg(test)]
mod tests;

pub use merge::{is_merged, merge};
pub use pack::{Links, name_of, pack, pack_all, pack_exactly};
pub use repack::{Repacking, repack};
pub use reproducible::ReproducibleArchive;
pub use root::Root;
pub use selection::{Selection, is_sqlite_name};
pub use unpack::{Unpacking, unpack, unpack_exactly};

/// Each level of folders takes a descriptor.
const DEPTH_MAX: usize = 256;
/// The name of an empty global header at the start of an exact archive. Other programs pass over it.
const HOST_OWNERS: &str = "meros-host-owners";
