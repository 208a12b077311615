//! Sends changes of the cluster to watchers, such as the operator API's SUBSCRIBE.
//!
//! A watcher first gets a snapshot and then each change, in order. Without watchers, a change costs
//! one test of an empty set. Authorization and encoding are the shell's task.

use std::collections::BTreeSet;
use std::sync::Arc;

use meros_proto::ids::{AgentId, TaskId};
use meros_proto::time::Now;
use meros_proto::v1::TaskState;

use crate::arena::{AgentIx, FrameworkIx};
use crate::frameworks::Framework;
use crate::model::{FrameworkSpec, Status, Task};
use crate::output::Effect;
use crate::snapshot::{AgentView, FrameworkView};
use crate::{Master, Out};

/// A client that watches the cluster. Numbered by the shell; numbers aren't reused within a
/// process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WatcherRef(pub u64);

/// A change to a [`Snapshot`](crate::Snapshot).
#[derive(Debug, Clone)]
pub enum Change {
    /// A task was launched, or reported by a re-registered agent.
    TaskAdded { framework: Arc<FrameworkSpec>, task: Arc<Task> },
    /// A task has a new status.
    TaskUpdated {
        framework: Arc<FrameworkSpec>,
        /// With the current state, which may be newer than `status`.
        task: Arc<Task>,
        status: Status,
    },
    /// A task has a new state, whose status waits at the agent. The operator API has no such event.
    TaskStateLearned(Arc<Task>),
    /// An agent registered, or re-registered with changes.
    AgentAdded(Arc<AgentView>),
    /// An agent unregistered, became unreachable or was marked gone.
    AgentRemoved(AgentId),
    /// One of the snapshot's `recovered_agents` has reported all its tasks, or isn't awaited any
    /// more. The operator API has no such event.
    AgentSettled(AgentId),
    /// A framework was added. Without its tasks, as in all framework changes.
    FrameworkAdded(Arc<FrameworkView>),
    /// A framework re-subscribed, disconnected or changed its FrameworkInfo.
    FrameworkUpdated(Arc<FrameworkView>),
    /// A framework was removed.
    FrameworkRemoved(Arc<FrameworkView>),
}

impl Master {
    /// Adds a watcher: it gets a snapshot now and changes from then on.
    pub(crate) fn watch(&mut self, now: Now, watcher: WatcherRef, out: &mut Out) {
        self.watchers.insert(watcher);
        let snapshot = Arc::new(self.snapshot(now));
        out.effect(Effect::Watching { watcher, snapshot });
    }

    pub(crate) fn unwatch(&mut self, watcher: WatcherRef) {
        self.watchers.remove(&watcher);
    }

    pub(crate) fn publish_agent(&mut self, index: AgentIx, out: &mut Out) {
        if !self.watchers.is_empty()
            && let Some(agent) = self.agents.view(index, self.registry.state())
        {
            out.effect(Effect::Changed(Change::AgentAdded(agent)));
        }
    }

    pub(crate) fn publish_task(&self, index: FrameworkIx, task: &Arc<Task>, out: &mut Out) {
        if let Some(framework) = self.watched_framework(index) {
            let (framework, task) = (Arc::clone(&framework.spec), Arc::clone(task));
            out.effect(Effect::Changed(Change::TaskAdded { framework, task }));
        }
    }

    /// Sends a task's new status, once the task itself is updated.
    pub(crate) fn publish_status(
        &self,
        index: FrameworkIx,
        task: &Arc<Task>,
        status: impl FnOnce() -> Status,
        out: &mut Out,
    ) {
        if let Some(framework) = self.watched_framework(index) {
            let (framework, task) = (Arc::clone(&framework.spec), Arc::clone(task));
            let status = status();
            out.effect(Effect::Changed(Change::TaskUpdated { framework, task, status }));
        }
    }

    /// The same for a live task, found by id.
    pub(crate) fn publish_live_status(
        &self,
        index: FrameworkIx,
        task: &TaskId,
        status: impl FnOnce() -> Status,
        out: &mut Out,
    ) {
        let live = self.watched_framework(index).and_then(|framework| framework.tasks.get(task));
        if let Some(live) = live {
            self.publish_status(index, &live.task, status, out);
        }
    }

    /// Sets a task's state for which no status is published.
    pub(crate) fn learn_task_state(
        &mut self,
        now: Now,
        index: FrameworkIx,
        task: &TaskId,
        state: TaskState,
        out: &mut Out,
    ) {
        let watched = |master: &Self| {
            Some(Arc::clone(&master.watched_framework(index)?.tasks.get(task)?.task))
        };
        let before = watched(self).map(|task| task.state);
        self.set_task_state(now, index, task, state);
        if let Some(task) = watched(self).filter(|task| Some(task.state) != before) {
            out.effect(Effect::Changed(Change::TaskStateLearned(task)));
        }
    }

    /// To be called before the registry or an agent's registration ends the wait for it.
    pub(crate) fn settlement_of(&self, agent: &AgentId) -> Option<Effect> {
        let is_published = !self.watchers.is_empty() && self.awaits_agent(agent);
        is_published.then(|| Effect::Changed(Change::AgentSettled(agent.clone())))
    }

    pub(crate) fn publish_framework(&self, index: FrameworkIx, is_new: bool, out: &mut Out) {
        if let Some(framework) = self.watched_framework(index) {
            let view = Arc::new(self.view_without_tasks(framework));
            out.effect(Effect::Changed(match is_new {
                true => Change::FrameworkAdded(view),
                false => Change::FrameworkUpdated(view),
            }));
        }
    }

    /// Sends a change that is cheap to build.
    pub(crate) fn publish(&self, change: impl FnOnce() -> Change, out: &mut Out) {
        if !self.watchers.is_empty() {
            out.effect(Effect::Changed(change()));
        }
    }

    fn watched_framework(&self, index: FrameworkIx) -> Option<&Framework> {
        if self.watchers.is_empty() { None } else { self.frameworks.all.get(index) }
    }
}

pub(crate) type Watchers = BTreeSet<WatcherRef>;
