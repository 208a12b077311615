//! The master's routes below `/agents`, and what an agent's state means.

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

/// What follows from an agent's state, and the way out. `None` if it is active.
pub fn trouble(id: &str, state: &str) -> Option<String> {
    let ways_out = || {
        format!(
            "if it is lost for good: `meros agent remove {id}`; if it runs: `sudo meros join TOKEN` there"
        )
    };
    Some(match state {
        "active" | "no resources" => return None,
        "deactivated" | "drained" => format!("it gets no tasks until `meros agent reactivate {id}`"),
        "draining" => format!("`meros agent show {id}` says what its tasks wait for"),
        "disk full" => "it starts no tasks until its work directory has room".to_owned(),
        "Docker down" => {
            "its Docker daemon doesn't answer, so it neither starts, checks nor stops Docker containers"
                .to_owned()
        }
        "silent" => "its heartbeats have stopped".to_owned(),
        "cut off" => "other masters hear it, but the leading one can't reach its host. Its tasks go on serving, and none \
            starts or stops there: repair that link, or let another master lead with `meros master transfer`"
            .to_owned(),
        "unreachable" => format!("its tasks may still run; {}", ways_out()),
        _ => format!("the master waits for it; {}", ways_out()),
    })
}

/// Whether the master hears nothing from an agent in this state.
pub fn is_absent(state: &str) -> bool {
    matches!(state, "silent" | "cut off" | "disconnected" | "reconnecting" | "unreachable")
}
