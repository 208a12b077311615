//! The places at which plugins extend Meros.

use std::time::Duration;

use super::v1;

/// For each step of a task, unless the plugin asks for another deadline.
const TASK_TIMEOUT_SECS: u64 = 60;
const TASK_TIMEOUT_SECS_MAX: u64 = 600;
/// For secrets and admission.
const REQUEST_TIMEOUT_SECS_MAX: u64 = 10;

/// A place at which plugins extend Meros.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Point {
    /// Steps before and after a task, on the agent.
    Task,
    /// Resolvers of secrets, on the master.
    Secrets,
    /// Checks and changes of definitions, in Marathon and the batch framework.
    Admission,
}

impl Point {
    pub(crate) const ALL: [Self; 3] = [Self::Task, Self::Secrets, Self::Admission];

    /// Also the name of its folder.
    pub fn name(self) -> &'static str {
        match self {
            Self::Task => "task",
            Self::Secrets => "secrets",
            Self::Admission => "admission",
        }
    }

    pub(crate) fn is_among(self, points: &[i32]) -> bool {
        let own = match self {
            Self::Task => v1::Point::Task,
            Self::Secrets => v1::Point::Secrets,
            Self::Admission => v1::Point::Admission,
        };
        points.contains(&own.into())
    }

    /// The deadline of calls to a plugin that has asked for `wanted`.
    pub(super) fn timeout(self, wanted: Option<Duration>) -> Duration {
        let (default, most) = match self {
            Self::Task => (TASK_TIMEOUT_SECS, TASK_TIMEOUT_SECS_MAX),
            Self::Secrets | Self::Admission => (REQUEST_TIMEOUT_SECS_MAX, REQUEST_TIMEOUT_SECS_MAX),
        };
        wanted.unwrap_or(Duration::from_secs(default)).min(Duration::from_secs(most))
    }
}
