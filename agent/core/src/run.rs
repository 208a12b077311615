//! A task is handed to the agent.

use std::sync::Arc;

use meros_proto::ids::{ContainerId, FrameworkId};
use meros_proto::time::Now;
use meros_proto::v1::TaskState;
use meros_proto::v1::task_status::Reason;

use crate::dispatch::{Agent, Out, warn};
use crate::input::Room;
use crate::record::Record;
use crate::status::{Status, Update};
use crate::task::{FrameworkSpec, Phase, Task, TaskKey, TaskSpec};

impl Agent {
    /// Accepts a task and asks for its container, or says at once why it can't run here.
    pub(crate) fn run(
        &mut self,
        now: Now,
        framework: FrameworkSpec,
        task: Arc<TaskSpec>,
        out: &mut Out,
    ) {
        let key = task.key.clone();
        if self.tasks.contains_key(&key) {
            // Either the message was doubled, or the end of an earlier task of that name is still
            // to be heard: that end settles this one too.
            return warn(out, format!("task {key} was sent twice; the second is ignored"));
        }
        if self.id.is_none() {
            return warn(out, format!("task {key} came before the agent was registered"));
        }
        let framework = self.remember_framework(framework, out);
        let container = self.accept(Arc::clone(&task), out);
        self.counters.accepted += 1;

        if let Some(status) = self.turned_away(now, &framework, &task) {
            return self.end(now, &key, status, out);
        }
        self.containers.insert(container, key.clone());
        // Before its news is on its way: the start is what everybody waits for.
        self.start_container(&key, out);
        if !task.needs_preparation {
            self.say_starting(now, &key, out);
        }
    }

    /// Takes a task into the books, and on record when there is room for it. Its framework was
    /// remembered before.
    pub(crate) fn accept(&mut self, spec: Arc<TaskSpec>, out: &mut Out) -> ContainerId {
        // A drain has finished or was cancelled, or the master would send no task.
        self.draining = None;
        let container = self.fresh_container();
        let mut task = Task::new(Arc::clone(&spec), container.clone());
        task.recorded = self.room == Room::Plenty;
        self.tasks.insert(spec.key.clone(), task);
        if self.room == Room::Plenty {
            out.persist(Record::Accepted { task: spec, container: container.clone() });
        }
        container
    }

    /// Takes a framework's new description, if it has tasks here. Without room it is not written
    /// down: a master that hears the old one from a later life tells the new one again.
    pub(crate) fn update_framework(&mut self, framework: FrameworkSpec, out: &mut Out) {
        let known = self.frameworks.get(&framework.id);
        if known.is_none_or(|known| **known == framework) {
            return;
        }
        let framework = Arc::new(framework);
        if self.room == Room::Plenty && self.tasks_on_record(&framework.id) {
            out.persist(Record::Framework(Arc::clone(&framework)));
        }
        self.frameworks.insert(framework.id.clone(), framework);
    }

    /// Ends a task for good: nothing is reported after `status`.
    pub(crate) fn end(&mut self, now: Now, key: &TaskKey, status: Status, out: &mut Out) {
        let status = self.as_drained(key, self.as_evicted(key, status));
        let uuid = self.fresh_uuid();
        self.end_with(now, key, Update { uuid, status }, out);
    }

    /// The same in the words of its executor.
    pub(crate) fn end_with(&mut self, now: Now, key: &TaskKey, update: Update, out: &mut Out) {
        // One of a group may have taken it along already.
        let Some(task) = self.tasks.get_mut(key).filter(|task| task.is_live()) else { return };
        let (executor, group) = (task.spec.executor.clone(), task.group);
        let state = update.status.state;
        task.phase = Phase::Ended;
        self.containers.remove(&task.container);
        self.watches.remove(key);
        self.commands.remove(key);
        if task.silent {
            if task.recorded {
                out.persist(Record::Forgotten(key.clone()));
            }
            self.retire(key);
        } else {
            self.report_update(now, key, update, out);
        }
        if let Some(executor) = executor {
            self.left_executor(now, &executor.key, key, group, state, out);
        }
    }

    pub(crate) fn turned_away(
        &self,
        now: Now,
        framework: &FrameworkSpec,
        task: &TaskSpec,
    ) -> Option<Status> {
        if self.leaving.is_some() {
            let state = dropped_or_lost(framework.partition_aware);
            let status = Status::of_agent(state, Reason::AgentDraining, now.wall);
            return Some(status.with_message("The agent is stopping"));
        }
        if let Some(status) = self.no_room(now, framework) {
            return Some(status);
        }
        if let Some(status) = self.lacks_resources(now, framework, task) {
            return Some(status);
        }
        let problem = task.problem.clone().or_else(|| self.runtimes.refusal(&task.needs))?;
        let status = Status::of_agent(TaskState::TaskError, Reason::TaskInvalid, now.wall);
        Some(status.with_message(problem))
    }

    /// Whether a framework gets DROPPED and GONE, where others get LOST.
    pub(crate) fn is_partition_aware(&self, framework: &FrameworkId) -> bool {
        self.frameworks.get(framework).is_some_and(|framework| framework.partition_aware)
    }

    /// Keeps the description of a framework of which a task is about to be accepted: on record too,
    /// unless it is there with another task.
    pub(crate) fn remember_framework(
        &mut self,
        framework: FrameworkSpec,
        out: &mut Out,
    ) -> Arc<FrameworkSpec> {
        let id = framework.id.clone();
        if let Some(known) = self.frameworks.get(&id) {
            let on_record = || **known == framework && self.tasks_on_record(&id);
            // Without room nothing is written, so nothing new is believed either.
            if self.room == Room::Reserve || on_record() {
                return Arc::clone(known);
            }
        }
        let framework = Arc::new(framework);
        if self.room == Room::Plenty {
            out.persist(Record::Framework(Arc::clone(&framework)));
        }
        self.frameworks.insert(id, Arc::clone(&framework));
        framework
    }
}

/// The state of a task that never ran, in the words that the framework knows.
pub(crate) fn dropped_or_lost(partition_aware: bool) -> TaskState {
    if partition_aware { TaskState::TaskDropped } else { TaskState::TaskLost }
}
