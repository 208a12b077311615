//! How an executor ends, and what becomes of its tasks then.

use std::time::Duration;

use meros_proto::spans;
use meros_proto::time::Now;
use meros_proto::v1::TaskState;
use meros_proto::v1::task_status::Reason;

use super::{ExecutorKey, Kind, Stage, talk::ToExecutor};
use crate::containers::{killed_during_launch, launch_failed, over_the_limit};
use crate::disk::over_disk;
use crate::dispatch::{Agent, Out, info, warn};
use crate::effect::Effect;
use crate::exit::Exit;
use crate::input::{ContainerEvent, Overrun};
use crate::oversubscription::PREEMPTED;
use crate::record::Record;
use crate::status::Status;
use crate::task::{Phase, TaskKey, Why};
use crate::timers::Timer;

impl Agent {
    /// Shuts an executor down, and kills it when that takes too long. `why` is the reason for the tasks of
    /// which it reports nothing any more.
    pub(crate) fn shut_down_executor(
        &mut self,
        now: Now,
        key: &ExecutorKey,
        why: Reason,
        out: &mut Out,
    ) {
        let grace = self.grace_of_executor(key);
        let Some(executor) = self.executors.get_mut(key).filter(|one| !one.is_ending()) else {
            return;
        };
        info(out, format!("ending executor {key}"));
        let kill_at = executor.stream.map(|_| now.mono + grace);
        executor.stage = Stage::Ending { why, kill_at };
        out.persist(Record::ExecutorEnding(key.clone()));
        match (executor.spec.kind, kill_at) {
            (Kind::Default, _) => self.end_hosted(now, key, out),
            (Kind::Custom, Some(at)) => {
                self.timers.set(at, Timer::Executor(key.clone()));
                self.tell_executor(key, ToExecutor::Shutdown, out);
            }
            (Kind::Custom, None) => {
                let container = executor.container.clone();
                out.effect(Effect::Kill { container, grace });
            }
        }
    }

    fn grace_of_executor(&self, key: &ExecutorKey) -> Duration {
        let Some(executor) = self.executors.get(key) else { return Duration::ZERO };
        let own = executor.spec.shutdown_grace.unwrap_or(self.config.executor_grace);
        self.grace_at_shutdown(executor.tasks.iter(), own)
    }

    /// Ends the tasks of a default executor, which goes with the last of them. Each has its own grace, and
    /// none more than the executor.
    pub(super) fn end_hosted(&mut self, now: Now, key: &ExecutorKey, out: &mut Out) {
        let Some(executor) = self.executors.get(key) else { return };
        if executor.tasks.is_empty() {
            return self.close(key, out);
        }
        let most = self.grace_of_executor(key);
        let tasks: Vec<TaskKey> = executor.tasks.iter().cloned().collect();
        for key in tasks {
            let Some(task) = self.tasks.get(&key) else { continue };
            let grace = task.spec.kill_grace.min(most);
            match task.phase {
                Phase::Queued => self.end(now, &key, killed_during_launch(now), out),
                _ => self.stop_task(now, &key, Why::Killed, grace, out),
            }
        }
    }

    /// A time at which something was to have happened to an executor.
    pub(crate) fn executor_due(&mut self, now: Now, key: &ExecutorKey, out: &mut Out) {
        let Some(executor) = self.executors.get_mut(key) else { return };
        let container = executor.container.clone();
        match executor.stage {
            Stage::Awaited { by: Some(by) } if by <= now.mono => {
                let why = match executor.unused {
                    true => Reason::ExecutorRegistrationTimeout,
                    false => Reason::ExecutorReregistrationTimeout,
                };
                info(out, format!("executor {key} did not subscribe in time: ending it"));
                self.give_up_executor(key, why, out);
            }
            Stage::Ending { kill_at: Some(at), .. } if at <= now.mono => {
                out.effect(Effect::Kill { container, grace: Duration::ZERO });
            }
            // The timer belongs to a stage that is over.
            Stage::Preparing | Stage::Awaited { .. } | Stage::Ready | Stage::Ending { .. } => {}
        }
    }

    /// Kills an executor that is of no use any more, without SHUTDOWN.
    pub(crate) fn give_up_executor(&mut self, key: &ExecutorKey, why: Reason, out: &mut Out) {
        let Some(executor) = self.executors.get_mut(key).filter(|one| !one.is_ending()) else {
            return;
        };
        executor.stage = Stage::Ending { why, kill_at: None };
        out.persist(Record::ExecutorEnding(key.clone()));
        let container = executor.container.clone();
        out.effect(Effect::Kill { container, grace: Duration::ZERO });
    }

    /// Something happened to an executor's container.
    pub(crate) fn observe_executor(
        &mut self,
        now: Now,
        key: &ExecutorKey,
        event: ContainerEvent,
        out: &mut Out,
    ) {
        let Some(executor) = self.executors.get_mut(key) else { return };
        match event {
            ContainerEvent::Prepared => self.executor_prepared(now, key, out),
            // Executors are reached by no address: they call the agent.
            ContainerEvent::Connected { .. }
            | ContainerEvent::Attached { .. }
            | ContainerEvent::Concluded { .. }
            | ContainerEvent::ImageCheck(_)
            | ContainerEvent::ImageVolumes { .. } => {}
            ContainerEvent::Joined { address } => executor.address = Some(address),
            ContainerEvent::Started { pid } => self.executor_started(now, key, pid, out),
            ContainerEvent::UpdateFailed { message } => {
                warn(out, format!("executor {key} can't have what its tasks need: {message}"));
                self.give_up_executor(key, Reason::ContainerUpdateFailed, out);
            }
            ContainerEvent::Lost => {
                let lost = |agent: &Self, task: &_| agent.status_of_lost(now, task, false);
                self.executor_ended(now, key, Exit::Unknown, lost, out);
            }
            ContainerEvent::LaunchFailed { message } => {
                let status = match executor.is_ending() {
                    true => self.status_of_left_behind(now, key, Exit::Unknown, None),
                    false => launch_failed(now, &message),
                };
                self.executor_ended(now, key, Exit::Unknown, |_, _| status.clone(), out);
            }
            ContainerEvent::Exited { exit, overrun } => {
                let status = self.status_of_left_behind(now, key, exit, overrun);
                self.executor_ended(now, key, exit, |_, _| status.clone(), out);
            }
        }
    }

    /// What is said of the tasks that an executor took with it.
    pub(super) fn status_of_left_behind(
        &self,
        now: Now,
        key: &ExecutorKey,
        exit: Exit,
        overrun: Option<Overrun>,
    ) -> Status {
        if let Some(overrun) = overrun {
            return over_the_limit(now, &self.size_of(key), overrun);
        }
        let reason = match self.executors.get(key).map(|executor| &executor.stage) {
            Some(Stage::Ending { why, .. }) => *why,
            _ => Reason::ExecutorTerminated,
        };
        if reason == Reason::ContainerLimitationDisk {
            return over_disk(now, &self.size_of(key));
        }
        let aware = self.is_partition_aware(&key.framework);
        let (state, message) = match reason {
            Reason::ExecutorRegistrationTimeout => {
                let patience = spans::text(self.config.executor_registration);
                (TaskState::TaskFailed, format!("Executor did not register within {patience}"))
            }
            Reason::ExecutorReregistrationTimeout => {
                let patience = spans::text(self.config.executor_reregistration);
                (TaskState::TaskFailed, format!("Executor did not reregister within {patience}"))
            }
            Reason::ContainerUpdateFailed => {
                let state = if aware { TaskState::TaskGone } else { TaskState::TaskLost };
                (state, "Failed to update resources for container".to_owned())
            }
            Reason::ContainerPreempted => {
                let state = if aware { TaskState::TaskGone } else { TaskState::TaskLost };
                (state, PREEMPTED.to_owned())
            }
            _ => (TaskState::TaskFailed, format!("Abnormal executor termination: {exit}")),
        };
        Status::of_agent(state, reason, now.wall).with_message(message)
    }
}
