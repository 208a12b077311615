//! Networks of CNI plugins for the built-in runtime.
//!
//! Start at [`Cni`]. The `catalog` has the operator's files. An `attachment` is what one container's plugins are
//! called with, and `plugin` runs one of them. `check` does the same for `meros doctor`.
//!
//! CNI comes between the pull and the isolators, since plugins may take long. Each attachment has a task of its
//! own, which stores it, runs ADD, waits for the container's end and runs DEL. Its network namespace is a mount,
//! which outlasts the container and the agent.
//!
//! Invariant: an attachment is on disk before its first ADD, and until its DEL has succeeded.

mod flags;
mod networks;

mod attachment;
mod catalog;
mod plugin;

mod check;

pub use check::CniReport;
pub use flags::CniFlags;
pub(crate) use networks::{Cni, Connection};
