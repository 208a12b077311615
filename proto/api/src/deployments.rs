//! What clients read of Marathon's deployments and events.

use serde::Deserialize;

use crate::apps::Progress;

/// One of `/v2/deployments`, with what `embed` adds in Meros.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Deployment {
    pub id: String,
    pub version: String,
    pub affected_apps: Vec<String>,
    pub affected_pods: Vec<String>,
    pub steps: Vec<Step>,
    /// Counted from 1.
    pub current_step: usize,
    pub total_steps: usize,
    pub paused: Vec<Pause>,
    pub progress: Vec<AppProgress>,
    pub removed_volumes: Vec<RemovedVolume>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Step {
    pub actions: Vec<Action>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Action {
    /// Such as `StartApplication` or `StopPod`.
    pub action: String,
    app: String,
    pod: Option<String>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Pause {
    pub app: String,
    /// `None`: it waits for approval.
    pub failure: Option<String>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct AppProgress {
    pub app: String,
    #[serde(flatten)]
    pub progress: Progress,
}

/// A persistent volume that goes when the deployment ends.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RemovedVolume {
    pub app: String,
    pub container_path: String,
    /// In MiB.
    pub size: u64,
}

/// One of `/v2/events`. Each type has only some of the fields.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Event {
    pub event_type: String,
    /// That of a deployment that has ended.
    pub id: String,
    pub plan: Plan,
    pub current_step: Step,
    pub reason: Option<String>,
    pub app_id: String,
    pub task_id: String,
    pub task_status: String,
    pub message: String,
    pub slave_id: String,
    pub host: String,
    pub ports: Vec<u16>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Plan {
    pub id: String,
    pub steps: Vec<Step>,
}

impl Deployment {
    /// The ids of its apps and pods.
    pub fn affected(&self) -> impl Iterator<Item = &str> {
        self.affected_apps.iter().chain(&self.affected_pods).map(String::as_str)
    }

    pub fn affects(&self, id: &str) -> bool {
        self.affected().any(|affected| affected == id)
    }

    pub fn actions(&self) -> impl Iterator<Item = &Action> {
        self.steps.iter().flat_map(|step| &step.actions)
    }

    pub fn progress_of(&self, app: &str) -> Option<&Progress> {
        self.progress.iter().find(|one| one.app == app).map(|one| &one.progress)
    }
}

impl Action {
    /// The id of its app or pod.
    pub fn target(&self) -> &str {
        self.pod.as_deref().unwrap_or(&self.app)
    }
}
