//! `/state-summary`: agents and frameworks with task counts, for tools that poll.

use std::collections::{BTreeMap, BTreeSet};

use meros_master_core::{FrameworkView, Snapshot};
use meros_master_term::identity::Identity;
use meros_master_term::viewer::Viewer;
use meros_proto::ids::{AgentId, FrameworkId};
use meros_proto::v1::TaskState;
use serde::Serialize;

use crate::api::legacy::agents::{self, AgentObject};
use crate::api::legacy::frameworks::FrameworkSummary;
use crate::api::legacy::tasks::all_tasks;

/// The object has no fields for the newer states DROPPED and GONE.
const COUNTED: [TaskState; 10] = [
    TaskState::TaskStaging,
    TaskState::TaskStarting,
    TaskState::TaskRunning,
    TaskState::TaskKilling,
    TaskState::TaskFinished,
    TaskState::TaskKilled,
    TaskState::TaskFailed,
    TaskState::TaskLost,
    TaskState::TaskError,
    TaskState::TaskUnreachable,
];

type Counts = BTreeMap<&'static str, u64>;

/// Task counts of an agent or framework, and the frameworks or agents that these tasks belong to.
struct TaskCounts<Other> {
    counts: Counts,
    others: BTreeSet<Other>,
}

impl<Other> Default for TaskCounts<Other> {
    fn default() -> Self {
        Self { counts: Counts::new(), others: BTreeSet::new() }
    }
}

#[derive(Serialize)]
pub(super) struct Summary<'a> {
    hostname: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<&'a str>,
    slaves: Vec<Agent<'a>>,
    frameworks: Vec<Framework<'a>>,
}

#[derive(Serialize)]
struct Agent<'a> {
    #[serde(flatten)]
    agent: AgentObject<'a>,
    #[serde(flatten)]
    counts: Counts,
    framework_ids: Vec<String>,
}

#[derive(Serialize)]
struct Framework<'a> {
    #[serde(flatten)]
    framework: FrameworkSummary<'a>,
    #[serde(flatten)]
    counts: Counts,
    slave_ids: Vec<String>,
}

impl<'a> Summary<'a> {
    pub(super) fn new(
        identity: &'a Identity,
        snapshot: &'a Snapshot,
        viewer: &'a Viewer<'a>,
    ) -> Self {
        let mut by_agent: BTreeMap<&AgentId, TaskCounts<&FrameworkId>> = BTreeMap::new();
        let mut by_framework: BTreeMap<&FrameworkId, TaskCounts<&AgentId>> = BTreeMap::new();
        let sees =
            |framework: &&FrameworkView| viewer.sees_framework(&framework.id, &framework.spec);
        for framework in snapshot.frameworks.iter().filter(sees) {
            for task in all_tasks(framework) {
                if !viewer.sees_task(&framework.spec, task) {
                    continue;
                }
                by_agent.entry(&task.agent).or_default().count(task.state, &task.framework);
                by_framework.entry(&task.framework).or_default().count(task.state, &task.agent);
            }
        }
        let agents = snapshot.agents.iter().zip(agents::all(snapshot, viewer));
        let slaves = agents.map(|(known, agent)| {
            let (counts, framework_ids) = by_agent.remove(&known.id).unwrap_or_default().take();
            Agent { agent, counts, framework_ids }
        });
        let frameworks = snapshot.frameworks.iter().filter(sees).map(|known| {
            let (counts, slave_ids) = by_framework.remove(&known.id).unwrap_or_default().take();
            Framework { framework: FrameworkSummary::of(known), counts, slave_ids }
        });
        Self {
            hostname: &identity.hostname,
            cluster: identity.cluster.as_deref(),
            slaves: slaves.collect(),
            frameworks: frameworks.collect(),
        }
    }
}

impl<Other: Ord + ToString> TaskCounts<Other> {
    fn count(&mut self, state: TaskState, other: Other) {
        *self.counts.entry(state.as_str_name()).or_default() += 1;
        self.others.insert(other);
    }

    /// The counts, including zeros, and the IDs.
    fn take(self) -> (Counts, Vec<String>) {
        let count = |state: TaskState| {
            let name = state.as_str_name();
            (name, self.counts.get(name).copied().unwrap_or(0))
        };
        let counts = COUNTED.into_iter().map(count).collect();
        (counts, self.others.iter().map(ToString::to_string).collect())
    }
}
