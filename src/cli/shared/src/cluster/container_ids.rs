//! Finds a container that is no task's own by its id: a standalone or nested one, or an executor's. Only agents know them.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use meros_proto::ids::ContainerId;
use serde::Deserialize;

use super::agents::{Agent, Agents, State};
use super::containers::container_of;
use super::target::Target;
use super::tasks::Task;
use crate::client::api::Api;
use crate::client::session::encoded;
use crate::client::with_json::WithJson;
use crate::failure::Failure;

pub const AGENTS_AT_ONCE: usize = 256;
/// The name may as well be a part of a task's id, or a slip, so one agent must not hold up the command for long.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// An agent's outermost containers of executors, and those that were launched through its API.
pub const WITH_LAUNCHED: &str = "/containers?show_launched=true";

/// A container in an agent's `/containers`.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Entry {
    pub container_id: String,
    pub framework_id: Option<String>,
    pub executor_id: Option<String>,
    pub user: Option<String>,
    /// When it was started, or has ended.
    pub since: Option<f64>,
    pub termination: Option<Termination>,
}

#[derive(Debug, Clone, Default, Deserialize)]
pub struct Termination {
    pub exit_status: Option<i64>,
    pub message: Option<String>,
}

pub struct Located {
    pub agent: Agent,
    pub id: ContainerId,
    pub entry: WithJson<Entry>,
    /// That of its outermost container.
    pub root: Entry,
}

impl Located {
    /// The container `ID` or `AGENT/ID`, unless that is a whole name of some of `tasks`.
    ///
    /// # Errors
    /// Several agents have it.
    pub async fn find(master: &Api, tasks: &[Task], name: &str) -> Result<Option<Self>, Failure> {
        let (on, id) = name.split_once('/').map_or((None, name), |(on, id)| (Some(on), id));
        let (None | Some(Target::Part(_)), Ok(id)) =
            (Target::among(tasks, name), ContainerId::parse(id))
        else {
            return Ok(None);
        };
        let owner = tasks_in(tasks, &id.root()).next();
        let mut agents = Agents::of(master).await?.slaves;
        agents.retain(|it| {
            on.is_none_or(|on| it.names().contains(&on))
                && owner.is_none_or(|task| task.slave_id == it.id)
                && !matches!(it.state(), State::Disconnected | State::Silent)
        });
        let answers =
            stream::iter(agents).map(|agent| Self::on(agent, &id)).buffered(AGENTS_AT_ONCE);
        let mut all = Vec::from_iter(answers.collect::<Vec<_>>().await.into_iter().flatten());
        if all.iter().any(|it| !it.has_ended()) {
            all.retain(|it| !it.has_ended());
        }
        if let [one, other, ..] = &all[..] {
            let (one, other) = (one.agent.short_id(), other.agent.short_id());
            return Err(Failure::new(format!("{} agents have a container {id}", all.len()))
                .hint(format!("name one, such as {one}/{id} or {other}/{id}")));
        }
        Ok(all.pop())
    }

    async fn on(agent: Agent, id: &ContainerId) -> Option<Self> {
        let (api, root) = (agent.api(), id.root());
        let path = format!("{WITH_LAUNCHED}&container_id={}", encoded(root.as_str()));
        let all: Vec<WithJson<Entry>> =
            tokio::time::timeout(ANSWER_TIMEOUT, api.get(&path)).await.ok()?.ok()?;
        let entry =
            |id: &ContainerId| all.iter().find(|it| it.container_id == id.as_str()).cloned();
        Some(Self { entry: entry(id)?, root: entry(&root)?.typed, id: id.clone(), agent })
    }

    pub fn has_ended(&self) -> bool {
        self.entry.termination.is_some()
    }

    /// Its path for the agent's API.
    pub fn sandbox(&self) -> String {
        let (framework, nested) =
            (self.root.framework_id.as_deref().unwrap_or_default(), self.id.nested_path());
        match &self.root.executor_id {
            Some(executor) => format!("/framework/{framework}/executor/{executor}/latest{nested}"),
            None => format!("/containers/{}{nested}", self.id.root()),
        }
    }
}

/// The tasks whose container is `root`, or is within it.
pub fn tasks_in<'a>(
    tasks: &'a [Task],
    root: &ContainerId,
) -> impl Iterator<Item = &'a Task> + use<'a> {
    let root = root.clone();
    tasks.iter().filter(move |task| container_of(task).is_some_and(|id| id.root() == root))
}
