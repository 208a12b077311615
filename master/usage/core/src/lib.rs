//! What tasks use and how many requests apps get, now and over the last day.
//!
//! Pure: time is an argument. [`AgentReport`] has an agent's latest samples, and [`Gateways`] the
//! current requests. Once in each sample interval the leader adds both up to a [`Round`], which it
//! records in the [`History`].
//!
//! Invariants: what wasn't measured is a gap, never a zero. The history's size is bounded.

#![allow(missing_docs, reason = "an internal crate")]

mod gateways;
mod samples;

mod history;
mod latency;
mod round;
mod shares;
mod track;

mod file;

pub use file::FileError;
pub use gateways::{Canary, Gateways, Load, Requests, Traffic};
pub use history::{APPS_MAX, Deployment, History, Series};
pub use latency::Latencies;
pub use round::{App, Observation, Owner, Round};
pub use samples::{AgentReport, Allocation, Sample, TaskSum};
pub use track::{Metric, Range};
