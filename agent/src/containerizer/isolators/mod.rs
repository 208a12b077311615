//! What isolates containers: one file for each isolator, which is used where the host has what it needs.
//!
//! Start at [`Isolators`], the list of them. An [`isolator`] makes nothing itself: it says which cgroups a container
//! gets and what is written there, and reads off afterwards what happened. The launcher does what was said, since it
//! lives longer than the agent.
//!
//! [`namespaces`], [`mounts`] and [`rlimits`] apply only where a `ContainerInfo` asks for them. They leave nothing to clean up.
//!
//! `hierarchy` finds out which controllers can be used, per controller: a host may have some in v1
//! hierarchies, some in the v2 tree, and some not at all.

mod isolator;
mod set;

mod processes;

mod cpu;
mod memory;
mod network;

pub(crate) mod mounts;
pub(crate) mod namespaces;
pub(crate) mod rlimits;

mod hierarchy;
mod statistics;
mod sweep;

pub(crate) use isolator::Outcome;
pub(crate) use set::{Isolation, Isolators, Remains};
