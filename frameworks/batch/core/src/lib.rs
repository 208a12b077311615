//! The batch framework's decisions, as a pure state machine. All of its APIs share this model:
//!
//! - A *job* ([`spec::JobSpec`]) is a task template with schedules or dependencies, and policies.
//! - Each trigger makes a *run* ([`run::RunInfo`]), which keeps the definition of that moment.
//! - A run has one or more indexes. Each *attempt* ([`run::Attempt`]) of an index is one Mesos task.
//!
//! A job's way through the modules: `jobs` (put, delete) → `triggers` (schedules, dependencies,
//! overlap) → `runs` → `queue` (offers) → `task_info` → `attempts` (statuses, retries). Start at
//! [`Batch`]. `every_agent` has runs with a task on each agent, `reports` what tasks report
//! themselves, and [`notices`] the notifications.
//!
//! Invariants: a schedule's position, the finished parents and the run that they cause are stored
//! in one transaction. An attempt is stored before it is launched, and is launched once. An index
//! has one unfinished attempt at most.

#![allow(missing_docs, reason = "internal; docs/jobs.md explains the fields of definitions")]

pub mod calendar;
mod refusal;
pub mod run;
pub mod spec;
mod validate;

mod attempts;
mod definitions;
mod every_agent;
mod jobs;
pub mod notices;
mod queue;
mod reports;
mod runs;
mod task_info;
mod triggers;

mod extension;
mod machine;
mod rows;

pub use jobs::{Cursor, Job, JobState};
pub use machine::{Answer, Batch, Effect, Input};
pub use queue::RejectedAgent;
pub use refusal::Refusal;
pub use rows::{BadRow, FRAMEWORK_ROW, Row};

/// Milliseconds since 1970. Schedules reach beyond what `meros_proto`'s timestamps hold.
pub type Millis = i64;

/// Seconds as definitions give them.
fn millis(seconds: f64) -> Millis {
    (seconds * 1e3) as Millis
}
