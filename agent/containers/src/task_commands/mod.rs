//! Runs a command in a task and reads its answer, for checks and for backups.

pub mod exec;
pub mod output;
