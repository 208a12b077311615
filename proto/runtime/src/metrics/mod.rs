//! Metrics: measured by [`Timer`]s, described by [`Metric`]s, formatted for Prometheus by
//! [`prometheus`].
//!
//! Keys are those of Mesos, such as `master/tasks_running`. Each role defines its own metrics;
//! those of its [`host`] are the same for all.

mod host;
mod text;
mod timer;

use meros_proto::spans;

use crate::http::Query;

pub use host::{host, system_stats};
pub use text::{Kind, MEDIA_TYPE, Metric, Samples, describe, prometheus};
pub use timer::Timer;

/// Checks the `timeout` of `/metrics/snapshot?timeout=10secs`, which isn't needed here.
///
/// # Errors
/// It is no duration.
pub fn check_timeout(query: &Query) -> Result<(), String> {
    match query.filled("timeout").map(spans::parse) {
        None | Some(Ok(_)) => Ok(()),
        Some(Err(error)) => Err(format!("Invalid timeout: {error}.\n")),
    }
}
