//! The settings of simulated agents, which [`crate::simulate`] runs.

pub(crate) mod flags;
pub(crate) mod terms;
