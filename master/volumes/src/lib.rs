//! The leader's side of agents' claims on volumes. The master's core knows nothing of them.
//!
//! Agents call the [`service`]. Each call is one change of objects ([`claims`]), so a deposed leader binds nothing
//! twice. An index tells each agent its [`duties`]. The steps of [`moves`] are such changes too.
//!
//! Agents' [`reports`] and users' orders change a name's [`ledger`], which has the trash. After a loss of the masters, a
//! [`survey`] holds claims back. A volume that one of the [`definitions`] names isn't removed.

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
