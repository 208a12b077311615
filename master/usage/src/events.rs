//! Collects restarts and deployments, whose tasks may be gone before the next snapshot.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use meros_master_core::encoded;
use meros_master_core::{Change, FrameworkSpec, Input, Task};
use meros_master_term::Term;
use meros_proto::labels::REVISION;
use meros_proto::time::Timestamp;
use meros_proto::v1::TaskState;
use meros_runtime::sync::lock;
use tokio::sync::broadcast::error::RecvError;

/// In one sample interval.
const EVENTS_MAX: usize = 50_000;
/// Changes are read in batches, so that the core needn't wake this task for each.
const PAUSE: Duration = Duration::from_millis(50);

/// The launch of a task of Marathon, or the failure of another task.
pub(super) struct Event {
    pub(super) framework: Arc<FrameworkSpec>,
    pub(super) task: Arc<Task>,
}

impl Event {
    /// The id of a task of Marathon ends with its number among the launches of its instance.
    pub(super) fn is_restart(&self) -> bool {
        instance_of(&self.task).is_none() || !self.task.id.as_str().ends_with(".1")
    }

    /// When the task's revision was made, in seconds since 1970. Earlier releases of Marathon name only a version.
    pub(super) fn revision(&self) -> Option<u64> {
        instance_of(&self.task)?;
        let info = self.task.info.unpack();
        // Labels and variables are both lists of a name and a value.
        let value = |[outer, inner]: [u32; 2], name: &str| {
            let list = encoded::bytes(encoded::bytes(&info, outer)?, inner)?;
            let is_named = |pair: &&[u8]| encoded::bytes(pair, 1) == Some(name.as_bytes());
            let pair = encoded::all_bytes(list, 1).find(is_named)?;
            Timestamp::parse(str::from_utf8(encoded::bytes(pair, 2)?).ok()?)
        };
        let (discovery_labels, command_environment) = ([11, 7], [7, 2]);
        let made = value(discovery_labels, REVISION)
            .or_else(|| value(command_environment, "MARATHON_APP_VERSION"))?;
        Some(made.as_millis() / 1_000)
    }
}

/// The unique part of the id of a task's instance, if it is Marathon's. A pod's tasks share it.
pub(super) fn instance_of(task: &Task) -> Option<&str> {
    let id = Some(task.id.as_str()).filter(|it| it.contains(".instance-"))?;
    id.rsplit('.').find_map(|part| part.strip_prefix("instance-"))
}

/// Runs until the core has stopped.
pub(super) async fn collect(term: &Term, events: &Mutex<Vec<Event>>) {
    let watcher = term.connections.own_watcher();
    let watch = term.connections.watchers.add_own(watcher);
    if term.inbox.send(Input::Watch { watcher }).await.is_err() {
        return;
    }
    let Ok(mut changes) = watch.await.map(|it| it.changes) else { return };
    loop {
        match changes.recv().await {
            Ok(next) => {
                if let Some(event) = event_of(&next.change) {
                    let mut events = lock(events);
                    if events.len() < EVENTS_MAX {
                        events.push(event);
                    }
                }
            }
            Err(RecvError::Lagged(_)) => {}
            Err(RecvError::Closed) => return,
        }
        if changes.is_empty() {
            tokio::time::sleep(PAUSE).await;
        }
    }
}

fn event_of(change: &Change) -> Option<Event> {
    let (framework, task) = match change {
        // Tasks that agents report to a new leader are further.
        Change::TaskAdded { framework, task }
            if task.state == TaskState::TaskStaging && instance_of(task).is_some() =>
        {
            (framework, task)
        }
        Change::TaskUpdated { framework, task, status }
            if status.state() == TaskState::TaskFailed && instance_of(task).is_none() =>
        {
            (framework, task)
        }
        _ => return None,
    };
    Some(Event { framework: Arc::clone(framework), task: Arc::clone(task) })
}
