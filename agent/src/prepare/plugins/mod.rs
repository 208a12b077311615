//! The steps of plugins before and after the tasks that name them in a label.
//!
//! So the core derives from the task alone whether to prepare.
//!
//! Invariant: a plugin is asked to prepare a task only once that is in its [`records`], and the record stays until the
//! plugin has released the task. So the step after a task also follows a restart of the agent or of the host.

mod hook;
mod records;

pub(crate) use hook::TaskPlugins;
