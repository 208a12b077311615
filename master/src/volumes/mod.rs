//! The leader's side of agents' claims on volumes. The master's core knows nothing of them.
//!
//! Agents call the [`service`]. Each call is one change of objects ([`claims`]), so a deposed leader binds nothing
//! twice. An index tells each agent its [`duties`]. The steps of [`moves`] are such changes too.

mod claims;
pub(crate) mod csi;
mod duties;
mod moves;
mod service;
pub(crate) mod writers;

pub(crate) use moves::carry_out as order_move;
pub(crate) use service::service;
