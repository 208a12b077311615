//! What the agent shows of itself: a copy, rendered outside the core.

use std::sync::Arc;

use meros_proto::ids::{AgentId, ContainerId, FrameworkId};
use meros_proto::resources::Resources;
use meros_proto::v1::TaskState;

use crate::dispatch::Agent;
use crate::drain::Draining;
use crate::executors::{Executor, ExecutorSpec};
use crate::input::Room;
use crate::operations::{Ended, OperationEnd};
use crate::registration::Link;
use crate::status::Update;
use crate::task::{FrameworkSpec, Phase, Task, TaskKey, TaskSpec};

/// The agent at one moment.
#[derive(Debug, Clone, Default)]
pub struct View {
    /// Its id, once it was admitted.
    pub agent: Option<AgentId>,
    /// The id of the master that it is registered with at this moment.
    pub master: Option<String>,
    /// Whether it is ending.
    pub leaving: bool,
    /// How an operator has it emptied, while there is something left.
    pub draining: Option<Draining>,
    /// Whether the log can grow; otherwise no task is started.
    pub room: Room,
    /// Frameworks that have or had tasks here.
    pub frameworks: Vec<Arc<FrameworkSpec>>,
    /// Tasks that are live or whose end was not acknowledged.
    pub tasks: Vec<TaskView>,
    /// Executors that are there or on their way.
    pub executors: Vec<ExecutorView>,
    /// Tasks that are over, oldest first.
    pub completed: Vec<TaskView>,
    /// What it has, as operations have left it, and what it lends.
    pub resources: Resources,
    /// Operations that were applied, and whose framework wasn't heard to know.
    pub operations: Vec<Arc<OperationEnd>>,
    /// What was counted since the start.
    pub counters: Counters,
}

/// A task at one moment.
#[derive(Debug, Clone)]
pub struct TaskView {
    /// What was asked for.
    pub spec: Arc<TaskSpec>,
    /// Where it runs or ran.
    pub container: ContainerId,
    /// How far it is.
    pub state: TaskState,
    /// Whether it still waits for its container.
    pub launching: bool,
    /// Whether its container is being killed.
    pub ending: bool,
    /// Its container's first process, while there is one.
    pub pid: Option<u32>,
    /// Whether the agent keeps volumes of its image.
    pub has_image_volumes: bool,
    /// All that was said of it.
    pub updates: Vec<Arc<Update>>,
}

impl TaskView {
    pub(crate) fn of(task: &Task) -> Self {
        Self {
            spec: Arc::clone(&task.spec),
            container: task.container.clone(),
            state: task.updates.state(),
            launching: matches!(task.phase, Phase::Queued | Phase::Preparing | Phase::Launching),
            ending: matches!(task.phase, Phase::Stopping { .. }),
            pid: task.pid(),
            has_image_volumes: task.image_volumes.is_some(),
            updates: task.updates.said().to_vec(),
        }
    }
}

/// An executor at one moment.
#[derive(Debug, Clone)]
pub struct ExecutorView {
    /// What was asked for.
    pub spec: Arc<ExecutorSpec>,
    /// Where it runs.
    pub container: ContainerId,
    /// Its container's first process, once that runs.
    pub pid: Option<u32>,
    /// Whether it is being shut down.
    pub ending: bool,
    /// Tasks that it wasn't given yet.
    pub queued: Vec<TaskKey>,
}

/// What was counted since the agent started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    /// Tasks taken in.
    pub accepted: u64,
    /// Tasks that ended in each way.
    pub finished: u64,
    /// See [`Counters::finished`].
    pub failed: u64,
    /// See [`Counters::finished`].
    pub killed: u64,
    /// See [`Counters::finished`].
    pub lost: u64,
    /// See [`Counters::finished`].
    pub error: u64,
    /// See [`Counters::finished`].
    pub dropped: u64,
    /// See [`Counters::finished`].
    pub gone: u64,
    /// Updates made.
    pub updates: u64,
    /// Updates sent again for want of an acknowledgement.
    pub retried_updates: u64,
    /// Times that a master took the agent in.
    pub registrations: u64,
    /// Containers of tasks that outlived SIGKILL for a minute.
    pub destroy_errors: u64,
    /// Containers of commands and executors that could not be started.
    pub launch_failures: u64,
    /// Those that ended.
    pub ended: u64,
    /// Those that were to end since what they were lent was needed.
    pub preempted: u64,
    /// Messages that were handed to executors.
    pub messages: u64,
    /// Messages for executors that aren't there or don't listen.
    pub lost_messages: u64,
}

impl Counters {
    pub(crate) fn count(&mut self, state: TaskState) {
        self.updates += 1;
        match state {
            TaskState::TaskFinished => self.finished += 1,
            TaskState::TaskFailed => self.failed += 1,
            TaskState::TaskKilled => self.killed += 1,
            TaskState::TaskLost => self.lost += 1,
            TaskState::TaskError => self.error += 1,
            TaskState::TaskDropped => self.dropped += 1,
            TaskState::TaskGone | TaskState::TaskGoneByOperator => self.gone += 1,
            TaskState::TaskStaging
            | TaskState::TaskStarting
            | TaskState::TaskRunning
            | TaskState::TaskKilling
            | TaskState::TaskUnreachable
            | TaskState::TaskUnknown => {}
        }
    }
}

impl ExecutorView {
    fn of(executor: &Executor) -> Self {
        Self {
            spec: Arc::clone(&executor.spec),
            container: executor.container.clone(),
            pid: executor.pid,
            ending: executor.is_ending(),
            queued: executor.queue.clone(),
        }
    }
}

impl View {
    /// Whether a framework has tasks or executors here that aren't over.
    pub fn has_work_of(&self, framework: &FrameworkId) -> bool {
        self.tasks.iter().any(|task| task.spec.key.framework == *framework)
            || self.executors.iter().any(|one| one.spec.key.framework == *framework)
    }

    /// What the live tasks and their executors occupy.
    pub fn used(&self) -> Resources {
        let live = self.tasks.iter().filter(|t| !meros_proto::task_state::is_terminal(t.state));
        let executors = self.executors.iter().map(|executor| &executor.spec.resources).sum();
        live.fold(executors, |sum, task| sum + task.spec.resources.clone())
    }
}

impl Agent {
    pub(crate) fn view(&self) -> View {
        let master = match &self.link {
            Link::Registered { master, .. } => Some(master.clone()),
            Link::Down | Link::Open { .. } => None,
        };
        View {
            agent: self.id.clone(),
            master,
            leaving: self.leaving.is_some(),
            draining: self.draining(),
            room: self.room,
            frameworks: self.frameworks.values().cloned().collect(),
            tasks: self.tasks.values().map(TaskView::of).collect(),
            executors: self
                .executors
                .iter()
                .map(|(_, executor)| ExecutorView::of(executor))
                .collect(),
            completed: self.completed.iter().cloned().collect(),
            resources: self.resources(),
            operations: self.operations.values().map(Ended::end).collect(),
            counters: self.counters,
        }
    }
}
