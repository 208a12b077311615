//! Pods: containers that start together on one agent, as a Mesos task group.
//!
//! A pod's own [`RunSpec`] has what concerns whole instances: scaling, placement, the ports of all
//! containers in order, and the persistent and named volumes under their names. Its one health check stands
//! for those of all containers.

use serde::{Deserialize, Serialize};

use super::RunSpec;

/// What a pod has beyond an app.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Pod {
    /// At least one.
    pub containers: Vec<PodContainer>,
    /// Each container has its own CPU and memory limits within the pod's.
    #[serde(default)]
    pub limits_containers: bool,
    /// The definition as the API shows it, without version and scaling. Only compared here.
    pub document: serde_json::Value,
}

/// One task of each instance.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PodContainer {
    /// Unique within the pod.
    pub name: String,
    /// Command, resources, ports and checks, described like an app's.
    pub task: RunSpec,
    /// The pod's volumes that it uses.
    pub mounts: Vec<Mount>,
}

/// A pod's volume in the sandbox of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// The volume's name, which is its path in the executor's sandbox.
    pub volume: String,
    /// The volume's path on the agent, if it isn't in that sandbox.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// Absolute, or relative to the container's sandbox.
    pub path: String,
    /// Whether the container asks not to write.
    pub read_only: bool,
}

/// The resources of an executor itself.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct ExecutorResources {
    /// Cores.
    pub cpus: f64,
    /// MiB.
    pub mem: f64,
    /// MiB.
    pub disk: f64,
}

impl Default for ExecutorResources {
    fn default() -> Self {
        Self { cpus: 0.1, mem: 32.0, disk: 10.0 }
    }
}
