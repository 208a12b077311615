//! The state of jobs and runs in the batch framework's `/v1/batch`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::reason::Explained;

/// The field `status` beside a job's definition.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
pub struct JobStatus {
    pub active_runs: Vec<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_run: Option<Run>,
    /// While `last_run` goes on: the one that has ended last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous_run: Option<Run>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_run_at: Option<String>,
    pub waits_for_jobs: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_skipped: Option<Incident>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_undelivered: Option<Incident>,
    pub successes: u64,
    pub failures: u64,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Incident {
    pub at: String,
    pub why: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Runs {
    pub runs: Vec<Run>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
pub struct Run {
    pub id: u64,
    pub job: String,
    pub state: String,
    pub message: String,
    pub trigger: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub round: BTreeMap<String, u64>,
    pub args: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub submitter: Option<String>,
    pub scheduled_at: String,
    pub created_at: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<String>,
    pub completions: u32,
    pub succeeded: u32,
    pub failed: u32,
    /// Its indexes start together.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub gang: bool,
    /// The runs that it still waits for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub after: Vec<u64>,
    /// Indexes that were stopped alone.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stopped_indexes: Vec<u32>,
    /// This field and those after it are only in answers to a GET of runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub running: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting: Option<Vec<String>>,
    /// What `waiting` has the words of.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub reasons: Vec<Explained>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub demand: Option<Demand>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attempts: Option<Vec<Attempt>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub definition: Option<RunDefinition>,
}

/// Of the definition that a run was made from.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
pub struct RunDefinition {
    pub labels: BTreeMap<String, String>,
    pub cpus: f64,
    pub mem: f64,
    pub gpus: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_limit_seconds: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parallelism: Option<u32>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
pub struct Demand {
    pub framework_id: String,
    pub id: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
pub struct Attempt {
    pub index: u32,
    pub attempt: u32,
    pub state: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub task_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub framework_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agent_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub launched_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signal: Option<String>,
    pub out_of_memory: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    pub message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu_seconds: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peak_memory_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gpu_seconds: Option<f64>,
    /// The digest of a tar archive among the blobs of its namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outputs: Option<String>,
    /// The same of one with `stdout` and `stderr`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub logs: Option<String>,
}

impl Run {
    pub fn attempts(&self) -> std::slice::Iter<'_, Attempt> {
        self.attempts.as_deref().unwrap_or_default().iter()
    }

    /// Why none of its tasks runs.
    pub fn obstacles(&self) -> &[String] {
        self.waiting.as_deref().filter(|_| self.running == Some(0)).unwrap_or_default()
    }
}
