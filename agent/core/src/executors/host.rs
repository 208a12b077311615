//! The default executor: tasks in containers of their own inside the executor's.
//!
//! They are started, looked at and ended as command tasks are. What is special is the group: all of it
//! runs or none, and one that fails or is killed takes the others with it.

use std::time::Duration;

use meros_proto::time::Now;
use meros_proto::v1::TaskState;
use meros_proto::v1::task_status::Reason;

use super::{ExecutorKey, Kind, Stage};
use crate::containers::killed_during_launch;
use crate::dispatch::{Agent, Out};
use crate::effect::Effect;
use crate::record::Record;
use crate::task::{Phase, TaskKey, Why};

impl Agent {
    /// Starts the tasks of a group.
    pub(super) fn host(&mut self, now: Now, tasks: &[TaskKey], out: &mut Out) {
        for key in tasks {
            let Some(task) = self.tasks.get_mut(key) else { continue };
            task.phase = Phase::first(&task.spec);
            self.containers.insert(task.container.clone(), key.clone());
            self.say_starting(now, key, out);
            self.start_container(key, out);
        }
    }

    /// Says that the tasks of a group run, once all have started.
    pub(crate) fn group_ran(&mut self, now: Now, key: &TaskKey, out: &mut Out) {
        let members = self.group_of(key);
        let phase = |key: &TaskKey| self.tasks.get(key).map(|task| task.phase);
        let is_to_start =
            |phase| matches!(phase, Phase::Queued | Phase::Preparing | Phase::Launching);
        if members.iter().filter_map(phase).any(is_to_start) {
            return;
        }
        for key in members {
            self.say_running(now, &key, out);
        }
    }

    /// The live tasks of a task's group, itself among them.
    pub(crate) fn group_of(&self, key: &TaskKey) -> Vec<TaskKey> {
        let Some(task) = self.tasks.get(key) else { return Vec::new() };
        let executor = task.spec.executor.as_ref().and_then(|one| self.executors.get(&one.key));
        let tasks = executor.iter().flat_map(|executor| &executor.tasks);
        let together = |key: &&TaskKey| self.tasks.get(*key).is_some_and(|t| t.group == task.group);
        tasks.filter(together).cloned().collect()
    }

    /// A task of an executor is over: what that means for its group, and for the executor.
    pub(crate) fn left_executor(
        &mut self,
        now: Now,
        executor: &ExecutorKey,
        key: &TaskKey,
        group: Option<u64>,
        state: TaskState,
        out: &mut Out,
    ) {
        let Some(home) = self.executors.get_mut(executor) else { return };
        home.tasks.remove(key);
        home.queue.retain(|queued| queued != key);
        if home.spec.kind != Kind::Default {
            // One whose first tasks were all killed before they reached it would wait for ever.
            if home.unused && home.tasks.is_empty() {
                self.shut_down_executor(now, executor, Reason::ExecutorTerminated, out);
            }
            return;
        }
        if home.gone.is_some() {
            return self.forget_if_empty(executor, out);
        }
        if home.tasks.is_empty() {
            return self.close(executor, out);
        }
        if group.is_none() || state == TaskState::TaskFinished {
            return;
        }
        let tasks: Vec<TaskKey> = home.tasks.iter().cloned().collect();
        for other in tasks {
            let Some(task) = self.tasks.get(&other).filter(|task| task.group == group) else {
                continue;
            };
            match task.phase {
                Phase::Queued => self.end(now, &other, killed_during_launch(now), out),
                _ => self.stop_task(now, &other, Why::Killed, task.spec.kill_grace, out),
            }
        }
    }

    /// Nothing is left to do in a default executor's container.
    pub(super) fn close(&mut self, key: &ExecutorKey, out: &mut Out) {
        let Some(executor) = self.executors.get_mut(key) else { return };
        if !executor.is_ending() {
            executor.stage = Stage::Ending { why: Reason::ExecutorTerminated, kill_at: None };
            out.persist(Record::ExecutorEnding(key.clone()));
        }
        let container = executor.container.clone();
        out.effect(Effect::Kill { container, grace: Duration::ZERO });
    }
}
