//! The tasks that the master knows, and how users name them.

use serde::Deserialize;
use serde_json::Value;

use super::amounts::Amounts;
use crate::client::api::Api;
use crate::failure::Failure;

/// The master's answer to `/tasks`, newest first.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Tasks {
    pub(crate) tasks: Vec<Task>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Task {
    pub(crate) id: String,
    pub(crate) framework_id: String,
    pub(crate) executor_id: String,
    pub(crate) slave_id: String,
    pub(crate) state: String,
    pub(crate) resources: Amounts,
    pub(crate) statuses: Vec<Status>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Status {
    container_status: ContainerStatus,
}

#[derive(Debug, Default, Deserialize)]
struct ContainerStatus {
    container_id: Option<Value>,
}

pub(crate) const ALL: &str = "/tasks?limit=-1";

impl Tasks {
    pub(crate) async fn of(master: &Api) -> Result<Self, Failure> {
        master.get(ALL).await
    }
}

impl Task {
    /// The id of its executor; that of a command task has the task's id.
    pub(crate) fn executor(&self) -> &str {
        if self.executor_id.is_empty() { &self.id } else { &self.executor_id }
    }

    pub(crate) fn has_ended(&self) -> bool {
        has_ended(&self.state)
    }

    /// Its `ContainerID`, once it has started.
    pub(crate) fn container(&self) -> Option<&Value> {
        self.statuses.iter().find_map(|status| status.container_status.container_id.as_ref())
    }
}

/// Whether a task's id contains `text`, which may be an app's id or a short name of `meros logs`.
pub(crate) fn id_matches(id: &str, text: &str) -> bool {
    let part = in_task_id(text);
    id.contains(&part) || id.replacen(".instance-", ".", 1).contains(&part)
}

/// An app's id as it appears in the ids of its tasks: `/shop/web` is `shop_web`.
pub(crate) fn in_task_id(app: &str) -> String {
    app.trim_start_matches('/').replace('/', "_")
}

pub(crate) fn has_ended(state: &str) -> bool {
    use meros_proto::v1::TaskState;
    TaskState::from_str_name(state).is_some_and(meros_proto::task_state::is_terminal)
}
