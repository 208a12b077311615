//! Frameworks: subscription, calls, disconnection and removal.
//!
//! [`framework`] has the data types.

mod framework;

mod calls;
mod failover;
pub(crate) mod refusals;
mod subscribe;
mod update;

pub(crate) use framework::{Connection, Framework, Frameworks, summable};
