//! Which tasks start and end, from the master's event stream.

use std::time::{Duration, Instant};

use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::streams::Records;
use meros_cli_shared::cluster::agents::Agents;
use meros_cli_shared::cluster::tasks::Tasks;
use meros_cli_shared::failure::Failure;
use meros_proto::ids::ContainerId;
use meros_proto::task_state;
use meros_proto::v1::master::{Event, response};
use serde_json::json;

use super::source::{Source, TaskKey, container_in};

const RECONNECT_DELAY: Duration = Duration::from_secs(1);

pub(super) enum Change {
    /// All that the master knows. It knows nothing yet of the tasks on `awaited_agents`.
    All {
        tasks: Vec<Source>,
        awaited_agents: Vec<String>,
    },
    Added(Source),
    Updated {
        key: TaskKey,
        container: Option<ContainerId>,
        has_ended: bool,
    },
    FrameworkRemoved(String),
}

pub(super) struct TaskFeed<'a> {
    master: &'a Api,
    events: Option<Records>,
    /// How long the master may be away.
    patience: Duration,
    is_first: bool,
}

impl<'a> TaskFeed<'a> {
    pub(super) fn new(master: &'a Api, patience: Duration) -> Self {
        Self { master, events: None, patience, is_first: true }
    }

    /// The first change is [`Change::All`], and so is the one after each failover.
    pub(super) async fn next(&mut self) -> Result<Change, Failure> {
        let mut away_since = None;
        loop {
            while let Some(events) = &mut self.events {
                match self.master.unless_silent(events.next::<Event>()).await {
                    Some(Ok(Some(event))) => match change_of(event) {
                        Some(change) => return Ok(change),
                        None => continue,
                    },
                    _ => self.events = None,
                }
            }
            if !std::mem::take(&mut self.is_first) {
                tokio::time::sleep(RECONNECT_DELAY).await;
            }
            let failure = match Records::open(self.master, &json!({"type": "SUBSCRIBE"})).await {
                Ok(events) => {
                    self.events = Some(events);
                    continue;
                }
                // The stream needs other rights than the list, and has a limit of subscribers.
                Err(failure) if failure.is_answer() => match self.list().await {
                    Ok(change) => return Ok(change),
                    Err(failure) => failure,
                },
                Err(failure) => failure,
            };
            let since = away_since.get_or_insert_with(|| {
                errln!("warning: waiting for the master: {failure}");
                Instant::now()
            });
            if since.elapsed() > self.patience {
                return Err(failure);
            }
        }
    }

    async fn list(&self) -> Result<Change, Failure> {
        // In this order: an agent that registers in between has its tasks in the list.
        let awaited = Agents::of(self.master).await?.recovered_slaves;
        let tasks = Tasks::of(self.master).await?.tasks;
        let tasks =
            tasks.iter().rev().map(|it| Source { had_output: false, ..it.into() }).collect();
        Ok(Change::All { tasks, awaited_agents: awaited.into_iter().map(|it| it.id).collect() })
    }
}

fn change_of(event: Event) -> Option<Change> {
    if let Some(subscribed) = event.subscribed {
        let state = subscribed.get_state?;
        let response::GetTasks { tasks, unreachable_tasks, completed_tasks, .. } =
            state.get_tasks?;
        let tasks = completed_tasks.iter().chain(&unreachable_tasks).chain(&tasks);
        let awaited = state.get_agents.into_iter().flat_map(|it| it.recovered_agents);
        return Some(Change::All {
            tasks: tasks.map(Source::from).collect(),
            awaited_agents: awaited.filter_map(|it| it.id?.value).collect(),
        });
    }
    if let Some(added) = event.task_added {
        return Some(Change::Added(Source::from(&added.task?)));
    }
    if let Some(removed) = event.framework_removed {
        return Some(Change::FrameworkRemoved(removed.framework_info?.id?.value?));
    }
    let updated = event.task_updated?;
    let (has_ended, status) = (task_state::is_terminal(updated.state()), updated.status?);
    let container = container_in(&status);
    let key = TaskKey { framework: updated.framework_id?.value?, id: status.task_id?.value? };
    Some(Change::Updated { key, container, has_ended })
}
