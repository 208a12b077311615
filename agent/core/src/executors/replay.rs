//! Executors in the agent's log: how its records are read, and which ones it is shortened to.

use std::sync::Arc;

use meros_proto::ids::ContainerId;
use meros_proto::v1::task_status::Reason;

use super::{Executor, ExecutorKey, ExecutorSpec, Kind, Stage};
use crate::dispatch::Agent;
use crate::record::Record;
use crate::task::{Phase, Task, TaskKey, TaskSpec};

impl Agent {
    /// The executors that are there, and those of them that are to end. Their tasks follow.
    pub(crate) fn records_of_executors(&self) -> Vec<Record> {
        let mut records = Vec::new();
        for (key, executor) in self.executors.iter() {
            let container = executor.container.clone();
            records.push(Record::Executor { executor: Arc::clone(&executor.spec), container });
            match executor.stage {
                Stage::Ending { .. } => records.push(Record::ExecutorEnding(key.clone())),
                Stage::Awaited { .. } | Stage::Ready if executor.spec.needs_preparation => {
                    records.push(Record::ExecutorPrepared(key.clone()));
                }
                Stage::Preparing | Stage::Awaited { .. } | Stage::Ready => {}
            }
        }
        records
    }

    /// That a task was accepted; of a group, with the first of its tasks that are left.
    pub(crate) fn tell_accepted(&self, key: &TaskKey, task: &Task, records: &mut Vec<Record>) {
        let of = |task: &Task| (Arc::clone(&task.spec), task.container.clone());
        if task.group.is_none() {
            let (task, container) = of(task);
            return records.push(Record::Accepted { task, container });
        }
        let together = || {
            let tasks = self.tasks.iter();
            tasks.filter(|(_, other)| other.recorded && other.group == task.group)
        };
        if together().next().is_some_and(|(first, _)| first == key) {
            records.push(Record::AcceptedGroup(together().map(|(_, task)| of(task)).collect()));
        }
    }

    pub(crate) fn replay_executor(&mut self, spec: Arc<ExecutorSpec>, container: ContainerId) {
        self.executors.insert(Executor::new(spec, container));
    }

    pub(crate) fn replay_executor_prepared(&mut self, key: &ExecutorKey) {
        if let Some(executor) = self.executors.get_mut(key).filter(|one| !one.is_ending()) {
            executor.stage = Stage::Awaited { by: None };
        }
    }

    pub(crate) fn replay_ending(&mut self, key: &ExecutorKey) {
        if let Some(executor) = self.executors.get_mut(key) {
            executor.stage = Stage::Ending { why: Reason::ExecutorTerminated, kill_at: None };
        }
    }

    pub(crate) fn replay_accepted(
        &mut self,
        tasks: Vec<(Arc<TaskSpec>, ContainerId)>,
        group: Option<u64>,
    ) {
        for (spec, container) in tasks {
            self.place(spec, container, group);
        }
    }

    /// An executor has a task, as far as it didn't before.
    pub(crate) fn replay_given(&mut self, key: &TaskKey) {
        let Some(task) = self.tasks.get_mut(key) else { return };
        if !matches!(task.phase, Phase::Queued) {
            return;
        }
        let Some(executor) = &task.spec.executor else { return };
        task.phase = match executor.kind {
            Kind::Custom => Phase::Entrusted { kill: None },
            Kind::Default => Phase::first(&task.spec),
        };
        if let Some(executor) = self.executors.get_mut(&executor.key) {
            executor.queue.retain(|queued| queued != key);
        }
    }

    /// A task is over.
    pub(crate) fn replay_left_executor(&mut self, key: &TaskKey) {
        let Some(executor) = self.tasks.get(key).and_then(|task| task.spec.executor.clone()) else {
            return;
        };
        if let Some(executor) = self.executors.get_mut(&executor.key) {
            executor.tasks.remove(key);
            executor.queue.retain(|queued| queued != key);
        }
    }
}
