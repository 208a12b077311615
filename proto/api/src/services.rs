//! `/services`.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Services {
    pub services: Vec<Service>,
    pub silent_agents: Vec<String>,
    pub awaited_agents: usize,
    /// `None` from releases whose agents don't report.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub balancing_agents: Option<usize>,
    pub balancers: Vec<Balancer>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Service {
    pub host: String,
    pub port: u16,
    pub protocol: String,
    pub backends: Vec<Backend>,
    pub failed_agents: usize,
    pub failures: Vec<FailedAgent>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Backend {
    pub task_id: String,
    pub name: String,
    pub framework_id: String,
    pub agent_id: String,
    pub address: Option<String>,
    pub ready: bool,
    pub suspect: bool,
    pub weight: u32,
    pub local: bool,
    /// Only a service port has them.
    pub groups: Option<Vec<String>>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct FailedAgent {
    pub agent_id: String,
    pub agent: String,
    pub cause: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Balancer {
    pub agent_id: String,
    pub agent: String,
    pub publish_address: String,
}
