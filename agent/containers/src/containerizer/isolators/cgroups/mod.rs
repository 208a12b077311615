//! The cgroups of containers, with one file for each `controller` that every container has.
//!
//! Start at [`Cgroups`]. It says which cgroups a container gets and what is written there, and reads off
//! afterwards what happened. The launcher creates and removes them, since it lives longer than the agent.
//! Other isolators add controllers `on_demand`.
//!
//! `hierarchy` finds out which controllers can be used, per controller: a host may have some in v1
//! hierarchies, some in the v2 tree, and some not at all. `systemd` says where in them the agent's groups
//! are, and `totals` sets the groups above the containers.

mod controller;
mod set;

mod cpu;
mod memory;
mod on_demand;
mod processes;

mod hierarchy;
mod statistics;
mod sweep;
mod systemd;
mod totals;

pub(crate) use controller::Outcome;
pub(super) use hierarchy::Version;
pub use set::Cgroups;
pub(crate) use set::{Isolation, Remains, Sharing};
