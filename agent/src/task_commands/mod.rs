//! Runs a command in a task and reads its answer, for checks and for backups.

pub(crate) mod exec;
pub(crate) mod output;
