//! Drives the agent's container runtimes: the built-in one, and others such as the one for Docker.
//!
//! Start at [`Router`], which passes each order of the core to the runtime of its container. [`crate::runtimes`] are the
//! others. Each has a `driver`: a task that first recovers the containers of an earlier agent, and then carries out
//! the orders in turn. What it reports becomes inputs of the core in `events`.
//!
//! Invariant: only its own driver waits for a runtime. Tasks of other runtimes start, run and end while
//! a Docker daemon is away.

mod driver;
mod events;
mod router;
mod standby;
mod start;

pub(crate) use router::{Expected, Router};
pub(crate) use standby::Standby;
pub(crate) use start::start_runtimes;
