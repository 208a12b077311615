//! An executor's process is gone. So is the executor, once all is gone that was inside its container.

use meros_proto::time::Now;

use super::{ExecutorKey, Kind, Stage};
use crate::dispatch::{Agent, Out, info};
use crate::effect::{Effect, ToMaster};
use crate::exit::Exit;
use crate::kill::Signals;
use crate::record::Record;
use crate::status::Status;
use crate::task::{TaskKey, Why};

/// What is left to be said of an executor without a process.
#[derive(Debug)]
pub(crate) struct Gone {
    /// To the master.
    exit: Exit,
    /// Of a task whose container is still being ended.
    status: Status,
}

impl Agent {
    /// Ends what is left of an executor's tasks. Those of a default one have containers of their own,
    /// which may outlive its process for a moment: they are over when those are.
    pub(crate) fn executor_ended(
        &mut self,
        now: Now,
        key: &ExecutorKey,
        exit: Exit,
        status: impl Fn(&Self, &TaskKey) -> Status,
        out: &mut Out,
    ) {
        let of_rest = self.status_of_left_behind(now, key, exit, None);
        let Some(executor) = self.executors.get_mut(key) else { return };
        // The process that holds a default executor's container open ends when it is killed.
        let in_order = executor.spec.kind == Kind::Default && executor.is_ending();
        let exit = if in_order { Exit::Code(0) } else { exit };
        let why = of_rest.reason.expect("the agent gives its reasons");
        executor.stage = Stage::Ending { why, kill_at: None };
        let tasks: Vec<TaskKey> = executor.tasks.iter().cloned().collect();
        let first = tasks.first().map(|task| status(self, task));
        let gone = Gone { exit, status: first.unwrap_or(of_rest) };
        if let Some(executor) = self.executors.get_mut(key) {
            executor.gone = Some(gone);
        }
        for task in tasks {
            match self.tasks.get(&task).is_some_and(|task| task.has_container()) {
                true => drop(self.end_container(now, &task, Why::Killed, Signals::default(), out)),
                false => {
                    let status = status(self, &task);
                    self.end(now, &task, status, out);
                }
            }
        }
        self.forget_if_empty(key, out);
    }

    /// The master counts an executor as soon as it sends tasks for a new one. When all of those are
    /// turned away there is none (Mesos: ExitedExecutorMessage).
    pub(super) fn never_was(&self, key: &ExecutorKey, executor_lives: bool, out: &mut Out) {
        if !executor_lives && self.executors.get(key).is_none() {
            self.tell_exit(key, Exit::Unknown, out);
        }
    }

    /// Also over a stream on which the agent has only just introduced itself: it said there that it has
    /// the executor.
    fn tell_exit(&self, key: &ExecutorKey, exit: Exit, out: &mut Out) {
        if let Some(session) = self.link.session() {
            let message = ToMaster::ExecutorExited { executor: key.clone(), exit };
            out.effect(Effect::ToMaster { session, message });
        }
    }

    /// What is said of a task whose container was ended because its executor had no process any more.
    pub(crate) fn left_behind(&self, key: &TaskKey, now: Now) -> Option<Status> {
        let executor = self.tasks.get(key)?.spec.executor.as_ref()?;
        let gone = self.executors.get(&executor.key)?.gone.as_ref()?;
        Some(Status { timestamp: now.wall, ..gone.status.clone() })
    }

    /// Removes an executor that is gone with the last of its tasks, and informs the master.
    pub(super) fn forget_if_empty(&mut self, key: &ExecutorKey, out: &mut Out) {
        let is_over = |one: &super::Executor| one.gone.is_some() && one.tasks.is_empty();
        if !self.executors.get(key).is_some_and(is_over) {
            return;
        }
        let Some(executor) = self.executors.remove(key) else { return };
        if let Some(stream) = executor.stream {
            out.effect(Effect::CloseExecutor { stream });
        }
        out.persist(Record::ExecutorEnded(key.clone()));
        info(out, format!("executor {key} has ended"));
        self.tell_exit(key, executor.gone.map_or(Exit::Unknown, |gone| gone.exit), out);
        out.effect(Effect::Forget(executor.container));
        self.drop_unused_framework(&key.framework);
    }
}
