//! The master's routes below `/agents`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SetLabels {
    pub agent_id: String,
    /// `None` removes one.
    pub labels: BTreeMap<String, Option<String>>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct StartDrain {
    pub agent_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deadline_seconds: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_grace_period_seconds: Option<f64>,
    #[serde(default)]
    pub mark_gone: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct CancelDrain {
    pub agent_id: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Drains {
    pub drains: Vec<Drain>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Drain {
    pub agent_id: String,
    pub hostname: String,
    pub connected: bool,
    pub remaining_seconds: f64,
    pub mark_gone: bool,
    pub tasks: Vec<WaitingTask>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct WaitingTask {
    pub task_id: String,
    pub name: String,
    pub framework_id: String,
    pub framework: String,
    pub waits_for: String,
}
