//! The leader's side of agents' claims on volumes. The master's core knows nothing of them.
//!
//! Agents call the [`service`]. Each call is one change of objects ([`claims`]), so a deposed leader binds nothing
//! twice. An index tells each agent its [`duties`]. The steps of [`moves`] are such changes too.
//!
//! Agents' [`reports`] and users' orders change a name's [`ledger`], which has the trash. After a loss of the masters, a
//! [`survey`] holds claims back. A volume that one of the [`definitions`] names isn't removed.
//!
//! ```text
//! launch: the leader appends a grant to each reference → the agent's hook: claim at the leader → create → confirm → mount → either runtime
//! ```
//!
//! The claim is the safety, and placement only avoids failed starts. The first claim binds a volume to a work
//! directory, which proves itself with a key. So the data stays usable under a new agent id, and an agent with an
//! emptied work directory is refused.
//!
//! A workload's memory is a map from names to lineages in its own row
//! (`frameworks/service/core/src/volume_facts.rs`). A user's acceptance is a field of the new volume that names the
//! old lineage, so no framework needs a route for it.

#![allow(missing_docs, reason = "internal crate: names and types document themselves")]

mod claims;
pub mod csi;
mod definitions;
mod duties;
pub mod ledger;
pub mod lifecycle;
mod moves;
mod reports;
mod service;
mod survey;
pub mod writers;

pub use definitions::{DEFINED_VOLUME, find_definition};
pub use moves::carry_out as order_move;
pub use service::start;
