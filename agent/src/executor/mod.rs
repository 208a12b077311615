//! Who runs a task on this agent, and what it is started with.
//!
//! A command has no executor of its own: see [`command`], and [`container`] for one that another runtime than the
//! built-in one starts. Others are started by [`launch`]; a custom one
//! then calls the agent (`api/executor.rs`) and hears [`events`] over one of the [`streams`],
//! at the agent's port or a unix [`socket`]. The tasks of
//! the default one are commands in a container inside its own. All have [`limits`].

pub(crate) mod settings;

pub(crate) mod command;
pub(crate) mod container;
pub(crate) mod environment;
pub(crate) mod limits;

pub(crate) mod launch;

mod events;
pub(crate) mod socket;
pub(crate) mod streams;
