//! What waits for an executor is handed over once it can take it.

use std::sync::Arc;

use meros_proto::time::Now;

use super::{ExecutorKey, Kind, Stage, talk::ToExecutor};
use crate::dispatch::{Agent, Out};
use crate::effect::{Effect, UpdateExecutor};
use crate::record::Record;
use crate::task::{Phase, TaskKey, TaskSpec};

impl Agent {
    /// Hands an executor its tasks, oldest first, if it is ready for them. Its container gets room for
    /// them, and their volumes, before.
    pub(crate) fn deliver(&mut self, now: Now, key: &ExecutorKey, out: &mut Out) {
        let (resources, tasks) = (self.size_of(key), self.hosted_by(key));
        let (Some(executor), Some(agent)) = (self.executors.get_mut(key), self.id.clone()) else {
            return;
        };
        let (kind, stream) = (executor.spec.kind, executor.stream);
        let is_ready =
            executor.stage == Stage::Ready && (kind == Kind::Default || stream.is_some());
        if !is_ready || executor.queue.is_empty() {
            return;
        }
        if executor.sized != resources {
            let before = std::mem::replace(&mut executor.sized, resources.clone());
            let (container, executor) = (executor.container.clone(), key.clone());
            let update = UpdateExecutor { tasks, container, agent, executor, before, resources };
            out.effect(Effect::UpdateExecutor(Box::new(update)));
        }
        executor.unused = false;
        for tasks in self.take_queue(key) {
            match stream {
                Some(stream) => self.hand_over(stream, &tasks, out),
                None => self.host(now, &tasks, out),
            }
        }
    }

    /// What waits, the tasks of a group together.
    fn take_queue(&mut self, key: &ExecutorKey) -> Vec<Vec<TaskKey>> {
        let Some(executor) = self.executors.get_mut(key) else { return Vec::new() };
        let queue = std::mem::take(&mut executor.queue);
        let group = |key: &TaskKey| self.tasks.get(key).and_then(|task| task.group);
        let together = |a: &TaskKey, b: &TaskKey| group(a).is_some() && group(a) == group(b);
        queue.chunk_by(together).map(<[TaskKey]>::to_vec).collect()
    }

    /// Gives a custom executor a task, or the tasks of a group. From here on it has them: that is on
    /// record, so that no later life of the agent gives them out again.
    fn hand_over(&mut self, stream: u64, keys: &[TaskKey], out: &mut Out) {
        let mut specs: Vec<Arc<TaskSpec>> = Vec::with_capacity(keys.len());
        let mut is_group = false;
        for key in keys {
            let Some(task) = self.tasks.get_mut(key) else { continue };
            task.phase = Phase::Entrusted { kill: None };
            is_group |= task.group.is_some();
            specs.push(Arc::clone(&task.spec));
            out.persist(Record::Entrusted(key.clone()));
        }
        let event = match specs.as_slice() {
            [task] if !is_group => ToExecutor::Launch(Arc::clone(task)),
            _ => ToExecutor::LaunchGroup(specs),
        };
        out.effect(Effect::ToExecutor { stream, event });
    }

    /// Tells an executor something while it hears.
    pub(crate) fn tell_executor(&self, key: &ExecutorKey, event: ToExecutor, out: &mut Out) {
        if let Some(stream) = self.executors.get(key).and_then(|executor| executor.stream) {
            out.effect(Effect::ToExecutor { stream, event });
        }
    }
}
