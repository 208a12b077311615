//! The leader's shell of networks across hosts. The master's core knows nothing of them.
//!
//! One task owns the state ([`hub`]), and [`mirror`]s the objects into it. Agents' streams ([`service`]) and reads
//! send it orders. [`subnets`] assigns and releases subnets, which reach the state as objects, so only once they are durable.
//!
//! ```text
//! agent: address → report → leader: admit → mark its recipients → updates → each host's view → kernel
//! ```
//!
//! Pools, networks, rules and agents' subnets are objects; members are only in memory, and each host reports its
//! own to a new leader.
//!
//! A host gets only the members of its own networks, and those that a rule connects with its own.
//!
//! The leader records what a host has yet to hear of, not what it was sent, and builds an update when the
//! connection has room.

mod hub;
mod mirror;
mod service;
mod subnets;
mod usage;

pub(crate) use hub::Networks;
pub(crate) use service::service;
pub(crate) use usage::{range_key, user_of};
