//! An executor's container: it is prepared, then started.

use std::sync::Arc;

use meros_proto::resources::Resources;
use meros_proto::time::{Mono, Now};

use super::{ExecutorKey, Kind, Stage};
use crate::dispatch::{Agent, Out};
use crate::effect::{Effect, LaunchExecutor};
use crate::exit::Exit;
use crate::record::Record;
use crate::task::{TaskKey, TaskSpec};
use crate::timers::Timer;

impl Agent {
    /// Asks for an executor's container, or first for its preparation.
    pub(super) fn launch_executor(&mut self, key: &ExecutorKey, out: &mut Out) {
        let (resources, tasks) = (self.size_of(key), self.hosted_by(key));
        let (Some(executor), Some(framework), Some(agent)) =
            (self.executors.get_mut(key), self.frameworks.get(&key.framework), self.id.clone())
        else {
            return;
        };
        executor.sized = resources.clone();
        let launch = Box::new(LaunchExecutor {
            tasks,
            container: executor.container.clone(),
            agent,
            executor: Arc::clone(&executor.spec),
            framework: Arc::clone(framework),
            resources,
        });
        out.effect(match executor.stage {
            Stage::Preparing => Effect::PrepareExecutor(launch),
            _ => Effect::LaunchExecutor(launch),
        });
    }

    /// An executor's container can be started.
    pub(super) fn executor_prepared(&mut self, now: Now, key: &ExecutorKey, out: &mut Out) {
        let Some(executor) = self.executors.get_mut(key) else { return };
        match executor.stage {
            Stage::Preparing => {
                executor.stage = Stage::Awaited { by: None };
                out.persist(Record::ExecutorPrepared(key.clone()));
                self.launch_executor(key, out);
            }
            // The kill came too late to interrupt it, and no container's exit will follow.
            Stage::Ending { .. } => {
                let status = self.status_of_left_behind(now, key, Exit::Unknown, None);
                self.executor_ended(now, key, Exit::Unknown, |_, _| status.clone(), out);
            }
            Stage::Awaited { .. } | Stage::Ready => {}
        }
    }

    /// An executor's container runs: a custom one has a while to subscribe, in which nothing of what was
    /// done before its start counts.
    pub(super) fn executor_started(
        &mut self,
        now: Now,
        key: &ExecutorKey,
        pid: u32,
        out: &mut Out,
    ) {
        let Some(executor) = self.executors.get_mut(key) else { return };
        executor.pid = Some(pid);
        match (&executor.stage, executor.spec.kind) {
            // The shutdown overtook the start. One that got SHUTDOWN over its stream still has its grace.
            (Stage::Ending { kill_at: None, .. }, _) => {
                let container = executor.container.clone();
                out.effect(Effect::Kill { container, grace: self.config.shutdown_grace });
            }
            (Stage::Preparing | Stage::Awaited { .. }, Kind::Default) => {
                executor.stage = Stage::Ready;
                self.deliver(now, key, out);
            }
            (Stage::Preparing | Stage::Awaited { .. }, Kind::Custom) => {
                self.expect_subscription(now.mono + self.config.executor_registration, key);
            }
            // It was quicker than the word of its start.
            (Stage::Ready | Stage::Ending { .. }, _) => {}
        }
    }

    /// Gives a custom executor up unless it subscribes in time.
    pub(super) fn expect_subscription(&mut self, by: Mono, key: &ExecutorKey) {
        if let Some(executor) = self.executors.get_mut(key) {
            executor.stage = Stage::Awaited { by: Some(by) };
            self.timers.set(by, Timer::Executor(key.clone()));
        }
    }

    /// The tasks that have containers inside a default executor's.
    pub(super) fn hosted_by(&self, key: &ExecutorKey) -> Vec<Arc<TaskSpec>> {
        let executor = self.executors.get(key).filter(|it| it.spec.kind == Kind::Default);
        let tasks =
            executor.iter().flat_map(|it| &it.tasks).filter_map(|task| self.tasks.get(task));
        tasks.map(|task| Arc::clone(&task.spec)).collect()
    }

    /// What an executor and its tasks occupy together.
    pub(crate) fn size_of(&self, key: &ExecutorKey) -> Resources {
        let Some(executor) = self.executors.get(key) else { return Resources::new() };
        let tasks = executor.tasks.iter().filter_map(|task: &TaskKey| self.tasks.get(task));
        tasks.fold(executor.spec.resources.clone(), |sum, task| sum + &task.spec.resources)
    }
}
