//! Drives the agent's container runtimes: the built-in one, and others such as the one for Docker.
//!
//! Start at [`Router`], which passes each order of the core to the runtime of its container. [`meros_agent_containers::runtimes`] are the
//! others. Each has a `driver`: a task that first recovers the containers of an earlier agent, and then carries out
//! the orders in turn. What it reports becomes inputs of the core in `events`.
//!
//! The type in a task's `ContainerInfo` selects the runtime (`agent/src/dispatch/router.rs`), and
//! `--containerizers` names those that an agent has. Calls such as launch, update and kill don't block, and the
//! runtime answers with events, so that no task waits for another one's daemon. A runtime also reports which
//! features it supports, because that can change while the agent runs.
//!
//! An absent daemon says nothing about its containers: checks have no result, a new agent waits for it
//! (`agent/src/dispatch/standby.rs`), and the feed of agents reports the outage, which only holds back new
//! launches.
//!
//! Before a launch: an agent names its runtimes in its `Hello`, and the master passes that on in the feed of
//! agents. Frameworks compare it with a task's needs (`frameworks/placement/src/runtimes.rs`), by the table of
//! options and the parsers that the runtimes use.
//!
//! An image's health check is known only after the pull. The agent then reports the task as running and not
//! healthy, which makes Marathon and the load balancers wait.
//!
//! Invariant: only its own driver waits for a runtime. Tasks of other runtimes start, run and end while
//! a Docker daemon is away.

mod driver;
mod events;
mod router;
mod standby;
mod start;

pub(crate) use driver::Driver;
pub(crate) use router::{Expected, Router};
pub(crate) use standby::Standby;
pub(crate) use start::start_runtimes;
