//! The routes below `/usage`. Memory and disk are in MiB.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct History {
    pub start: u64,
    pub step_secs: u64,
    pub series: BTreeMap<String, Vec<Option<f32>>>,
    pub deployments: Vec<DeploymentTime>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct DeploymentTime {
    pub time: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub app: Option<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct TaskSamples<'a> {
    pub tasks: Vec<TaskSample<'a>>,
}

/// The master borrows the ids, since it may list a million.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct TaskSample<'a> {
    pub id: Cow<'a, str>,
    pub framework_id: Cow<'a, str>,
    /// A command task has its own id here.
    pub executor_id: Cow<'a, str>,
    pub agent_id: Cow<'a, str>,
    pub cpus: Option<f32>,
    pub cpus_allocated: f32,
    pub mem: f32,
    pub mem_allocated: f32,
    pub disk: f32,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct QuotaUse {
    pub enforced: bool,
    pub namespaces: Vec<NamespaceUse>,
    pub volumes: Vec<VolumeUse>,
    pub problems: Vec<Problem>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct NamespaceUse {
    pub name: String,
    pub mem: f64,
    pub disk: f64,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct VolumeUse {
    pub namespace: String,
    pub name: String,
    pub disk: f64,
    pub limit: Option<f64>,
}

/// Something that needs attention.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Problem {
    pub name: String,
    pub state: String,
    pub detail: String,
    pub namespace: String,
    /// The agent whose other tasks it endangers.
    pub agent_id: Option<String>,
}
