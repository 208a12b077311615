//! The leader's shell of networks across hosts. The master's core knows nothing of them.
//!
//! One task owns the state ([`hub`]), and [`mirror`]s the objects into it. Agents' streams ([`service`]) and reads
//! send it orders. [`subnets`] assigns and releases subnets, which reach the state as objects, so only once they are durable.

mod hub;
mod mirror;
mod service;
mod subnets;
mod usage;

pub(crate) use hub::Networks;
pub(crate) use service::service;
pub(crate) use usage::{range_key, user_of};
