//! The routes below `/v2` that only our Marathon has.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::reason::Explained;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Statuses {
    pub statuses: Vec<Status>,
}

/// Of an app, a pod or a group. A group has the fields up to `changed_at`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
pub struct Status {
    pub id: String,
    pub kind: String,
    pub state: String,
    pub wanted: u64,
    pub running: u64,
    pub up: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restarts: Option<u64>,
    pub version: Option<String>,
    pub changed_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub global: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpus: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mem: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub runs: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub labels: Option<BTreeMap<String, String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deployments: Option<Vec<DeploymentId>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub autoscale: Option<Autoscale>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rolled_back: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub route_notes: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waits_for_volume: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub absent_hosts: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_task_failure: Option<TaskFailure>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_restart: Option<Restart>,
    /// With `embed=details`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub details: Option<Details>,
}

/// Whether an app or pod is as requested, and why not.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
pub struct Details {
    pub is_as_requested: bool,
    pub wanted: u64,
    pub waiting: usize,
    pub completed: u64,
    pub may_give_up: bool,
    pub images: Vec<String>,
    pub disk: f64,
    pub requirements: Vec<String>,
    pub tasks: Vec<Task>,
    pub reasons: Vec<Explained>,
    pub next_try_in_seconds: Option<u64>,
    pub turned_down: Vec<TurnedDown>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Task {
    pub id: String,
    pub state: String,
    pub host: String,
    pub agent_id: String,
    pub ports: Vec<u16>,
    pub started_at: Option<String>,
    pub number: Option<u32>,
    pub is_current: bool,
    pub is_outdated: bool,
    pub is_alive: bool,
    pub serves: bool,
}

/// An agent whose last offer didn't fit, with what was free there.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
pub struct TurnedDown {
    pub agent_id: String,
    pub host: String,
    pub cpus: f64,
    pub mem: f64,
    pub disk: f64,
    pub why: Vec<String>,
}

impl Task {
    pub fn is_starting(&self) -> bool {
        matches!(&*self.state, "TASK_STAGING" | "TASK_STARTING")
    }

    pub fn is_running(&self) -> bool {
        self.state == "TASK_RUNNING"
    }
}

/// Whether an app or pod in this [state](Status::state) won't get better by itself.
pub fn is_troubled(state: &str) -> bool {
    matches!(state, "failed" | "failing" | "unhealthy" | "paused" | "waiting")
}

/// How far an update is.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
pub struct Progress {
    pub updated: usize,
    pub instances: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<FetchFailure>,
}

/// Why an agent can't get the images or URIs of an update.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
pub struct FetchFailure {
    pub message: String,
    pub attempts: u32,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
pub struct Autoscale {
    pub min: u32,
    pub max: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_decision: Option<Decision>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_change: Option<Decision>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
pub struct Decision {
    pub at: String,
    pub from: u32,
    pub to: u32,
    pub reason: String,
}

/// As in an app of Marathon's own API.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
pub struct TaskFailure {
    pub app_id: String,
    pub host: String,
    pub message: String,
    pub state: String,
    pub task_id: String,
    pub timestamp: String,
    pub version: String,
    pub slave_id: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct DeploymentId {
    pub id: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
pub struct Restart {
    pub task_id: String,
    pub at: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Revisions {
    pub id: String,
    pub revisions: Vec<Revision>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
pub struct Revision {
    pub revision: u64,
    pub state: String,
    pub created_at: String,
    pub version: String,
    pub diff: Option<String>,
}

/// What a rollback would change.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Rollback {
    pub id: String,
    pub revision: u64,
    pub state: String,
    pub diff: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Relocations {
    pub relocations: Vec<Relocation>,
    /// The apps and pods with an instance that can't leave the agent, because its state is there.
    pub staying: Vec<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
pub struct Relocation {
    pub app_id: String,
    pub namespace: String,
    pub volumes: Vec<String>,
    pub instances: u32,
    pub cpus: f64,
    pub mem: f64,
    pub agents: BTreeSet<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Orphans {
    pub orphans: Vec<Orphan>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
pub struct Orphan {
    pub instance: String,
    pub app_id: String,
}

/// Gives an [`Orphan`] back to its app. Marathon reads it field by field, to name each wrong one as its API does.
#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AdoptOrder {
    pub instance: String,
    pub agent: String,
    /// In an ordered app.
    pub number: Option<u32>,
}
