//! The batch framework's decisions, as a pure state machine. All of its APIs share this model:
//!
//! - A *job* ([`spec::JobSpec`]) is a task template with schedules or dependencies, and policies.
//! - Each trigger makes a *run* ([`run::RunInfo`]), which keeps the definition of that moment.
//! - A run has one or more indexes. Each *attempt* ([`run::Attempt`]) of an index is one Mesos task.
//!
//! A job's way through the modules: `jobs` (put, delete) → `timetable` (schedules) → `triggers`
//! (overlap) → `runs` → `queue` (offers) → `task_info` → `attempts` (statuses, retries) →
//! `dependents` and `rounds` (the jobs after it). Start at [`Batch`]. `every_agent` has runs with a
//! task on each agent, `gangs` those whose tasks start together, `reports` what tasks report themselves, and [`notices`] the notifications.
//!
//! Invariants: a schedule's position, the finished parents and the run that they cause are stored
//! in one transaction. An attempt is stored before it is launched, and is launched once. An index
//! has one unfinished attempt at most.

#![allow(
    missing_docs,
    reason = "internal; docs/reference/jobs.md explains the fields of definitions"
)]

pub mod calendar;
mod refusal;
pub mod run;
pub mod spec;
mod validate;
mod volumes;
mod zones;

mod accounts;
mod attempts;
mod avoidance;
mod clock;
mod controls;
mod deadlines;
mod definitions;
mod demand;
mod dependents;
mod every_agent;
mod gangs;
mod jobs;
mod loads;
mod namespaces;
pub mod notices;
mod pause;
mod prerequisites;
mod queue;
mod reports;
mod reserves;
mod roles;
mod rounds;
mod runs;
mod secrets;
mod served;
mod shares;
mod space;
mod supervision;
mod task_info;
mod timetable;
mod triggers;

mod extension;
mod machine;
mod rows;

pub use jobs::{Job, JobState};
pub use machine::{Answer, Batch, Effect, Input};
pub use prerequisites::{After, Milestone};
pub use queue::RejectedAgent;
pub use refusal::Refusal;
pub use rounds::{Arrivals, Round};
pub use rows::{BadRow, FRAMEWORK_ROW, Row};
pub use timetable::{Cursor, Timetable};
pub use validate::check_size;

/// Milliseconds since 1970. Schedules reach beyond what `meros_proto`'s timestamps hold.
pub type Millis = i64;

/// Seconds as definitions give them.
fn millis(seconds: f64) -> Millis {
    (seconds * 1e3) as Millis
}
