//! The leader's side of agents' claims on volumes. The master's core knows nothing of them.
//!
//! Agents call the [`service`]. Each call is one change of objects ([`claims`]), so a deposed leader binds nothing
//! twice. An index tells each agent its [`duties`]. The steps of [`moves`] are such changes too.
//!
//! Agents' [`reports`] and users' orders change a name's [`ledger`], which has the trash. After a loss of the masters, a
//! [`survey`] holds claims back. A volume that one of the [`definitions`] names isn't removed.

mod claims;
pub(crate) mod csi;
mod definitions;
mod duties;
pub(crate) mod ledger;
pub(crate) mod lifecycle;
mod moves;
mod reports;
mod service;
mod survey;
pub(crate) mod writers;

pub(crate) use definitions::{DEFINED_VOLUME, find_definition};
pub(crate) use moves::carry_out as order_move;
pub(crate) use service::start;
