//! Runs the health checks and checks of tasks, as the core asks for them.
//!
//! Start at [`Checker`]. [`http`] sends a request to a task's port as Mesos's agents do it, [`command`] describes the
//! command that runs beside a task, and [`meros_agent_containers::task_commands`] has it run by a runtime other than the built-in one. When a check is
//! due, and what follows from its answer, is decided in the core.
//!
//! Invariant: each check is answered once, unless the agent stops before.

mod checker;
mod command;
mod http;
mod port;

pub(crate) use checker::{Checker, CheckerHandle, end_old_commands};
