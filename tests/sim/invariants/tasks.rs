//! Invariants of tasks: what runs, how often, how it ends, and whether its framework is informed.

use std::collections::{BTreeMap, BTreeSet};

use meros_agent_core::exit::Exit;
use meros_agent_core::status::Update;
use meros_agent_core::task::TaskKey;
use meros_marathon_core::instances::InstanceId;
use meros_proto::ids::{ContainerId, FrameworkId, TaskId};
use meros_proto::task_state::is_terminal;
use meros_proto::v1;
use meros_proto::v1::TaskState;
use meros_proto::v1::task_status::Reason;

use super::Breach;
use crate::clock::Time;

const DROPPED: &str = "what was dropped doesn't run";
/// An invariant that is checked in two places.
const TWO_ENDS: &str = "no task is in two terminal states";

#[derive(Debug, Default)]
struct Task {
    /// The task's container and host, once it was launched.
    launched: Option<(usize, ContainerId)>,
    /// When its process started.
    began: Option<Time>,
    over: bool,
    /// How its process ended, as long as the agent can find out.
    exit: Option<Exit>,
    /// The terminal state that its agent has recorded.
    end: Option<TaskState>,
    /// The terminal state that its agent reported to the framework.
    told: Option<TaskState>,
    /// The master reported it as unreachable or unknown.
    given_up: bool,
    /// The master reported that it was never started.
    dropped: bool,
}

/// A status update that an agent has stored and its framework has not received.
#[derive(Debug, Clone)]
pub(crate) struct PendingUpdate {
    pub(crate) host: usize,
    pub(crate) key: TaskKey,
    pub(crate) state: TaskState,
}

/// All tasks that ever existed.
#[derive(Debug, Default)]
pub(crate) struct TaskWatch {
    tasks: BTreeMap<TaskKey, Task>,
    containers: BTreeMap<ContainerId, TaskKey>,
    /// Updates that agents have stored, and whether each is terminal.
    stored: BTreeMap<[u8; 16], bool>,
    owed: BTreeMap<[u8; 16], PendingUpdate>,
    heard: BTreeSet<[u8; 16]>,
    removed: BTreeSet<FrameworkId>,
    forgotten: BTreeSet<TaskKey>,
    /// Tasks whose agents have recorded that they are to end.
    stopping: BTreeSet<TaskKey>,
    /// The tasks of each Marathon instance.
    instances: BTreeMap<InstanceId, Vec<TaskKey>>,
}

impl TaskWatch {
    /// An agent recorded that it accepted a task.
    pub(crate) fn record_accepted(&mut self, key: &TaskKey, container: &ContainerId) {
        self.containers.insert(container.clone(), key.clone());
    }

    /// For each task of a framework that ran: whether it finished, and whether the master gave it up.
    pub(crate) fn results_of(&self, framework: &FrameworkId) -> BTreeMap<TaskId, (bool, bool)> {
        let own = self
            .tasks
            .iter()
            .filter(|(key, task)| key.framework == *framework && task.began.is_some());
        own.map(|(key, task)| {
            (key.task.clone(), (task.end == Some(TaskState::TaskFinished), task.given_up))
        })
        .collect()
    }

    /// Whether the task of this container is recorded as accepted.
    pub(crate) fn is_accepted(&self, container: &ContainerId) -> bool {
        self.containers.contains_key(container)
    }

    /// A container is launched.
    pub(crate) fn record_launch(
        &mut self,
        host: usize,
        key: &TaskKey,
        container: &ContainerId,
    ) -> Option<String> {
        let task = self.tasks.entry(key.clone()).or_default();
        let before = task.launched.replace((host, container.clone()));
        let twice = before.map(|(other, was)| {
            format!("{key} was started on host {other} as {was}, and on host {host} as {container}")
        });
        let dropped = self.tasks.get(key).is_some_and(|task| task.dropped);
        let dropped = dropped.then(|| format!("{key} is started, which the master calls dropped"));
        twice.or(dropped).or_else(|| self.beside_another(key))
    }

    /// Whether the task's instance has another running task that was not given up.
    fn beside_another(&mut self, key: &TaskKey) -> Option<String> {
        let instance = InstanceId::of_task(key.task.as_str())?;
        let tasks = self.instances.entry(instance).or_default();
        // The tasks of a pod have the same incarnation.
        let is_earlier = |other: &&TaskKey| {
            other.task.as_str().rsplit('.').next() != key.task.as_str().rsplit('.').next()
        };
        let other = tasks.iter().filter(is_earlier).find(|other| {
            let other = self.tasks.get(*other);
            other.is_some_and(|task| {
                let is_there = task.launched.is_some() && !task.over && task.end.is_none();
                is_there && !task.given_up
            })
        });
        let other = other.map(|other| format!("{key} is started beside {other}"));
        tasks.push(key.clone());
        // It was marked gone on its way: the kill follows.
        let given_up = self.tasks.get(key).is_some_and(|task| task.given_up);
        other.filter(|_| !given_up)
    }

    /// A running task on a host whose framework still exists.
    pub(crate) fn running_on(&self, host: usize) -> Option<&TaskKey> {
        let runs = |task: &Task| {
            let is_here = task.launched.as_ref().is_some_and(|(on, _)| *on == host);
            is_here && task.began.is_some() && !task.over
        };
        let mut tasks = self.tasks.iter();
        tasks
            .find(|(key, task)| runs(task) && !self.removed.contains(&key.framework))
            .map(|(key, _)| key)
    }

    /// A task's process started.
    pub(crate) fn record_start(&mut self, now: Time, key: &TaskKey) -> Option<Breach> {
        let task = self.tasks.entry(key.clone()).or_default();
        task.began = Some(now);
        task.dropped.then(|| (DROPPED, format!("{key} begins, which the master calls dropped")))
    }

    /// A task's process ended.
    pub(crate) fn record_exit(&mut self, key: &TaskKey, exit: Option<Exit>) {
        let task = self.tasks.entry(key.clone()).or_default();
        task.over = true;
        task.exit = exit;
    }

    /// An agent stored a status update.
    pub(crate) fn record_update(
        &mut self,
        host: usize,
        key: &TaskKey,
        update: &Update,
    ) -> Option<Breach> {
        let state = update.status.state;
        let is_new = self.stored.insert(update.uuid, is_terminal(state)).is_none();
        if is_new && !self.removed.contains(&key.framework) {
            let owed = PendingUpdate { host, key: key.clone(), state };
            self.owed.insert(update.uuid, owed);
        }
        if !is_terminal(state) {
            return None;
        }
        let task = self.tasks.entry(key.clone()).or_default();
        let before = task.end.replace(state);
        if let Some(before) = before.filter(|_| is_new) {
            let how = format!("{key} ended as {before:?} and as {state:?} on its agent");
            return Some((TWO_ENDS, how));
        }
        let runs = task.began.is_some() && !task.over;
        if is_new && runs {
            return Some((
                "what is said to have ended has",
                format!("{key} is {state:?} and runs"),
            ));
        }
        let exit = task.exit?;
        (is_new && !may_be_told(exit, state)).then(|| {
            ("the end that is told is the one that was", format!("{key}: {exit:?} is {state:?}"))
        })
    }

    /// Whether an agent has stored an update.
    pub(crate) fn is_stored(&self, uuid: &[u8; 16]) -> bool {
        self.stored.contains_key(uuid)
    }

    /// An agent confirms an update to its executor.
    pub(crate) fn check_confirmation(
        &self,
        framework: &FrameworkId,
        task: &TaskId,
        uuid: &[u8; 16],
    ) -> Option<Breach> {
        let key = TaskKey { framework: framework.clone(), task: task.clone() };
        let is_over = self.tasks.get(&key).is_some_and(|task| task.end.is_some());
        let nobody_asks = self.removed.contains(framework) || self.forgotten.contains(&key);
        (!self.is_stored(uuid) && !is_over && !nobody_asks).then(|| {
            let how = format!("an update of {key} is acknowledged to its executor and not stored");
            ("no effect leaves before its record", how)
        })
    }

    /// Whether an update is terminal.
    pub(crate) fn is_end(&self, uuid: &[u8]) -> bool {
        let uuid: Result<[u8; 16], _> = uuid.try_into();
        uuid.is_ok_and(|uuid| self.stored.get(&uuid) == Some(&true))
    }

    /// An agent recorded that a task is to end.
    pub(crate) fn record_kill(&mut self, key: &TaskKey) {
        self.stopping.insert(key.clone());
    }

    /// The task of a container, if a crash of the agent would lose a kill of it.
    pub(crate) fn is_killed_unrecorded(&self, container: &ContainerId) -> Option<&TaskKey> {
        let key = self.containers.get(container)?;
        let has_ended = self.tasks.get(key).is_some_and(|task| task.end.is_some());
        let nobody_asks = self.removed.contains(&key.framework) || self.forgotten.contains(key);
        (!has_ended && !nobody_asks && !self.stopping.contains(key)).then_some(key)
    }

    /// Whether an agent has recorded that a task is to end.
    pub(crate) fn is_stopping(&self, key: &TaskKey) -> bool {
        self.stopping.contains(key)
    }

    /// A task of a removed framework has ended; its updates are no longer needed.
    pub(crate) fn record_forgotten(&mut self, key: &TaskKey) {
        self.forgotten.insert(key.clone());
    }

    /// Why the launcher may not forget a container's end yet.
    pub(crate) fn may_not_be_forgotten(&self, container: &ContainerId) -> Option<String> {
        let key = self.containers.get(container)?;
        if self.removed.contains(&key.framework) || self.forgotten.contains(key) {
            return None;
        }
        let end = self.tasks.get(key).and_then(|task| task.end);
        end.is_none().then(|| format!("{key} may be forgotten, and its end is not on record"))
    }

    /// A framework was removed: its pending updates are void.
    pub(crate) fn remove_framework(&mut self, framework: &FrameworkId) {
        self.removed.insert(framework.clone());
        self.owed.retain(|_, owed| owed.key.framework != *framework);
    }

    /// An agent left the cluster: its pending updates are lost.
    pub(crate) fn remove_agent(&mut self, host: usize) {
        self.owed.retain(|_, owed| owed.host != host);
    }

    /// A framework receives a status update.
    pub(crate) fn record_received_update(
        &mut self,
        framework: &FrameworkId,
        task: &TaskId,
        status: &v1::TaskStatus,
    ) -> Option<Breach> {
        let key = TaskKey { framework: framework.clone(), task: task.clone() };
        let Some(uuid) = status.uuid.as_deref().filter(|uuid| !uuid.is_empty()) else {
            let live = [TaskState::TaskStaging, TaskState::TaskStarting, TaskState::TaskRunning];
            let task_id = task.clone();
            let task = self.tasks.entry(key).or_default();
            task.given_up |= !live.contains(&status.state());
            task.dropped |= status.state() == TaskState::TaskDropped
                || status.reason() == Reason::InvalidOffers;
            let runs = task.began.is_some() && !task.over;
            let how = || format!("the master calls {} dropped, and it runs", task_id);
            return (task.dropped && runs).then(|| (DROPPED, how()));
        };
        let uuid: [u8; 16] = uuid.try_into().ok()?;
        self.owed.remove(&uuid);
        if !self.heard.insert(uuid) {
            // Its acknowledgement was lost, possibly after later ones had arrived.
            return None;
        }
        let state = status.state();
        if !is_terminal(state) {
            let told = self.tasks.get(&key).and_then(|task| task.told)?;
            let how = format!("{key} was told {told:?} by its agent, and {state:?} after that");
            return Some(("updates of a task come in order", how));
        }
        let told = &mut self.tasks.entry(key.clone()).or_default().told;
        let before = told.replace(state);
        let another = before.filter(|before| *before != state)?;
        Some((TWO_ENDS, format!("{key} was told {another:?} and {state:?}")))
    }

    /// Updates that no framework has received.
    pub(crate) fn pending_updates(&self) -> impl Iterator<Item = &PendingUpdate> {
        self.owed.values()
    }
}

/// Whether a state is correct for an exit. A requested end is a kill, whatever the exit status.
fn may_be_told(exit: Exit, state: TaskState) -> bool {
    match exit {
        _ if matches!(state, TaskState::TaskKilled | TaskState::TaskGoneByOperator) => true,
        Exit::Code(0) => state == TaskState::TaskFinished,
        Exit::Code(_) | Exit::Signal(_) => state == TaskState::TaskFailed,
        Exit::Unknown => state != TaskState::TaskFinished,
    }
}
