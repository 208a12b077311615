//! The operator API's calls that read the whole cluster: one snapshot, converted to v1 messages.
//!
//! Each file handles one kind of object. They are rendered on the thread of [`crate::api::views`],
//! without what the caller may not see.

pub(crate) mod agents;
pub(crate) mod frameworks;
mod operations;
pub(crate) mod quota;
mod roles;
pub(crate) mod tasks;

use meros_master_core::Snapshot;
use meros_master_term::viewer::Viewer;
use meros_proto::v1;
use meros_proto::v1::master::call::Type as Asked;
use meros_proto::v1::master::response::{self, Type};
use meros_proto::v1::master::{Response as Answer, response::GetState};

/// A call that reads the whole cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Read {
    Agents,
    Executors,
    Frameworks,
    Metrics,
    Operations,
    Quota,
    Roles,
    State,
    Tasks,
    Weights,
}

impl Read {
    /// Returns `None` for other calls.
    pub(crate) fn of(call: Asked) -> Option<Self> {
        Some(match call {
            Asked::GetAgents => Self::Agents,
            Asked::GetExecutors => Self::Executors,
            Asked::GetFrameworks => Self::Frameworks,
            Asked::GetMetrics => Self::Metrics,
            Asked::GetOperations => Self::Operations,
            Asked::GetQuota => Self::Quota,
            Asked::GetRoles => Self::Roles,
            Asked::GetState => Self::State,
            Asked::GetTasks => Self::Tasks,
            Asked::GetWeights => Self::Weights,
            _ => return None,
        })
    }
}

/// The response message. `numbers` are the metrics of `/metrics/snapshot`.
pub(crate) fn answer(
    read: Read,
    snapshot: &Snapshot,
    viewer: &Viewer<'_>,
    numbers: impl FnOnce() -> Vec<(String, f64)>,
) -> Answer {
    let of = |kind: Type| Answer { r#type: Some(kind.into()), ..Answer::default() };
    match read {
        Read::Agents => {
            let get_agents = Some(agents::all(snapshot, viewer));
            Answer { get_agents, ..of(Type::GetAgents) }
        }
        Read::Executors => {
            let get_executors = Some(tasks::executors(snapshot, viewer));
            Answer { get_executors, ..of(Type::GetExecutors) }
        }
        Read::Frameworks => {
            let get_frameworks = Some(frameworks::all(snapshot, viewer));
            Answer { get_frameworks, ..of(Type::GetFrameworks) }
        }
        Read::Metrics => {
            let metric = |(name, value)| v1::Metric { name: Some(name), value: Some(value) };
            let metrics = numbers().into_iter().map(metric).collect();
            let get_metrics = Some(response::GetMetrics { metrics });
            Answer { get_metrics, ..of(Type::GetMetrics) }
        }
        Read::Operations => {
            let get_operations = Some(operations::all(snapshot, viewer));
            Answer { get_operations, ..of(Type::GetOperations) }
        }
        Read::Quota => {
            let get_quota =
                Some(response::GetQuota { status: Some(quota::status(snapshot, viewer)) });
            Answer { get_quota, ..of(Type::GetQuota) }
        }
        Read::Roles => {
            let get_roles = Some(roles::all(snapshot, viewer));
            Answer { get_roles, ..of(Type::GetRoles) }
        }
        Read::State => {
            let state = GetState {
                get_tasks: Some(tasks::all(snapshot, viewer)),
                get_executors: Some(tasks::executors(snapshot, viewer)),
                get_frameworks: Some(frameworks::all(snapshot, viewer)),
                get_agents: Some(agents::all(snapshot, viewer)),
            };
            Answer { get_state: Some(state), ..of(Type::GetState) }
        }
        Read::Tasks => {
            let get_tasks = Some(tasks::all(snapshot, viewer));
            Answer { get_tasks, ..of(Type::GetTasks) }
        }
        Read::Weights => {
            let get_weights = Some(roles::weights(snapshot, viewer));
            Answer { get_weights, ..of(Type::GetWeights) }
        }
    }
}
