//! Records the ends of tasks, agents and frameworks while this master leads.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use meros_api::history::Event;
use meros_master_core::{Change, Input, Status, Task};
use meros_master_term::Term;
use meros_master_term::convert::task_status;
use meros_proto::ids::AgentId;
use meros_proto::task_state::is_terminal;
use meros_proto::v1::TaskState;
use meros_runtime::clock::Clock;
use meros_web::show;
use tokio::sync::broadcast::error::RecvError;

use super::Recorder;
use super::rows::Series;

/// Changes are read in batches, so that the core needn't wake this task for each.
const PAUSE: Duration = Duration::from_millis(50);

/// Runs until the core has stopped.
pub(crate) async fn record_ends(term: Arc<Term>, recorder: Arc<Recorder>) {
    let watcher = term.connections.own_watcher();
    let watch = term.connections.watchers.add_own(watcher);
    if term.inbox.send(Input::Watch { watcher }).await.is_err() {
        return;
    }
    let Ok(watch) = watch.await else { return };
    let hosts =
        watch.snapshot.agents.iter().map(|it| (it.id.clone(), Arc::clone(&it.spec.hostname)));
    let (mut ends, mut changes) = (Ends { hosts: hosts.collect(), recorder }, watch.changes);
    drop(watch.snapshot);
    loop {
        match changes.recv().await {
            Ok(next) => ends.note(&next.change),
            Err(RecvError::Lagged(_)) => {
                ends.note_of_cluster("history", "", "omitted", "too much happened at once");
            }
            Err(RecvError::Closed) => return,
        }
        if changes.is_empty() {
            tokio::time::sleep(PAUSE).await;
        }
    }
}

struct Ends {
    recorder: Arc<Recorder>,
    hosts: HashMap<AgentId, Arc<str>>,
}

impl Ends {
    fn note(&mut self, change: &Change) {
        match change {
            Change::TaskUpdated { task, status, .. } => self.note_status(task, status),
            Change::AgentAdded(agent) => {
                self.hosts.insert(agent.id.clone(), Arc::clone(&agent.spec.hostname));
            }
            Change::AgentRemoved(id) => {
                let host = self.hosts.remove(id).unwrap_or_else(|| id.as_str().into());
                self.note_of_cluster(
                    "agent",
                    &host,
                    "removed",
                    &format!("{id} has left, is unreachable or was removed"),
                );
            }
            Change::FrameworkRemoved(it) => {
                self.note_of_cluster("framework", &it.spec.name, "removed", it.id.as_str());
            }
            _ => {}
        }
    }

    fn note_status(&self, task: &Task, status: &Status) {
        let series = match status.state() {
            TaskState::TaskFinished | TaskState::TaskKilled => Series::Routine,
            state if is_terminal(state) || state == TaskState::TaskUnreachable => Series::Failures,
            _ => return,
        };
        let namespace =
            self.recorder.objects.read(|it| it.table.namespace_of_role(task.role.as_str()));
        self.recorder.add(series, Some(namespace.to_owned()), || {
            let host = self.hosts.get(&task.agent).map_or(task.agent.as_str(), |it| it);
            Event {
                time: status.timestamp().to_string(),
                kind: "task".to_owned(),
                subject: task.id.to_string(),
                event: show::task_state(status.state()),
                message: format!("on {host}: {}", status_message(status)),
                ..Event::default()
            }
        });
    }

    fn note_of_cluster(&self, kind: &str, subject: &str, event: &str, message: &str) {
        self.recorder.add(Series::Failures, None, || Event {
            time: Clock::start().now().wall.to_string(),
            kind: kind.to_owned(),
            subject: subject.to_owned(),
            event: event.to_owned(),
            message: message.to_owned(),
            ..Event::default()
        });
    }
}

/// The status's message, or else its reason.
pub(crate) fn status_message(status: &Status) -> String {
    let status = task_status(status);
    let reason = status
        .reason
        .map(|_| show::constant(status.reason().as_str_name().trim_start_matches("REASON_")));
    status.message.filter(|text| !text.is_empty()).or(reason).unwrap_or_default()
}
