//! What outlived the agent's earlier life is taken up again, and what did not is said to be lost.
//!
//! Once, at [`Input::Start`](crate::Input::Start). For each task that the log leaves live:
//!
//! | its container | becomes |
//! | --- | --- |
//! | runs | a running task, its deadline going on; killed again if that was asked for |
//! | ended | that end, as if it were seen now |
//! | is gone, and was being prepared | prepared again, if the host was not rebooted |
//! | is gone, nothing was said of the task | DROPPED or LOST: it was never started |
//! | is gone, and was not seen running | GONE or LOST, which frameworks don't hold against the task |
//! | is gone | FAILED, as when an executor ends under its tasks |
//! | is gone, and the host was rebooted | GONE or LOST |
//! | can't be asked after yet | what it was, until its runtime reports |

use std::collections::BTreeSet;

use meros_proto::containers::RuntimeKind;
use meros_proto::ids::ContainerId;
use meros_proto::time::Now;
use meros_proto::v1::TaskState;
use meros_proto::v1::task_status::Reason;

use crate::containers::killed_during_launch;
use crate::dispatch::{Agent, Out, info, warn};
use crate::effect::Effect;
use crate::executors::{Executor, Stage};
use crate::input::{ContainerEvent, Found};
use crate::kill::DESTROY_TIMEOUT;
use crate::record::Record;
use crate::run::dropped_or_lost;
use crate::status::Status;
use crate::task::{Phase, Task, TaskKey, Why};
use crate::timers::Timer;

impl Agent {
    /// Takes up what is left of an earlier life, and reports what isn't.
    pub(crate) fn start(
        &mut self,
        now: Now,
        boot_id: String,
        found: Vec<(ContainerId, Found)>,
        out: &mut Out,
    ) {
        let rebooted = self.boot(boot_id, out);
        let live: Vec<(TaskKey, ContainerId)> = self
            .tasks
            .iter()
            .filter(|(_, task)| task.has_container())
            .map(|(key, task)| (key.clone(), task.container.clone()))
            .collect();
        for (key, _) in &live {
            self.go_on_stopping(now, key, out);
        }
        let mut seen = BTreeSet::new();
        let mut executors: BTreeSet<_> =
            self.executors.iter().map(|(key, _)| key.clone()).collect();
        for (container, found) in found {
            if let Some(executor) = self.executors.in_container(&container) {
                executors.remove(&executor);
                self.take_up_executor(now, &executor, found, out);
                continue;
            }
            match self.containers.get(&container).cloned() {
                Some(key) => self.take_up(now, &key, &container, found, out),
                None => self.disown(container.clone(), found, out),
            }
            seen.insert(container);
        }
        let lost = live.iter().filter(|(_, container)| !seen.contains(container));
        for (key, _) in lost {
            if !rebooted && self.prepare_again(key, out) {
                continue;
            }
            let status = self.status_of_lost(now, key, rebooted);
            self.end(now, key, status, out);
        }
        self.lose_executors(now, executors.into_iter().collect(), rebooted, out);
        for key in self.tasks_without_their_executor() {
            // That they were turned away didn't reach the disk any more.
            let status = self.status_of_lost(now, &key, rebooted);
            self.end(now, &key, status, out);
        }
        if !live.is_empty() {
            let (left, running) = (live.len(), self.containers.len());
            info(out, format!("recovered {left} tasks, of which {running} run"));
        }
    }

    fn tasks_without_their_executor(&self) -> Vec<TaskKey> {
        let waits = |task: &Task| {
            let executor = task.spec.executor.as_ref();
            task.is_live() && executor.is_some_and(|one| self.executors.get(&one.key).is_none())
        };
        let waiting = self.tasks.iter().filter(|(_, task)| waits(task));
        waiting.map(|(key, _)| key.clone()).collect()
    }

    /// Writes down which boot this is; whether it is another than before.
    fn boot(&mut self, boot_id: String, out: &mut Out) -> bool {
        if self.boot_id.as_ref() == Some(&boot_id) {
            return false;
        }
        out.persist(Record::Booted(boot_id.clone()));
        self.boot_id.replace(boot_id).is_some()
    }

    /// A kill that was asked for is asked for again once its container is found: by the wall clock,
    /// since no other goes on between two lives.
    fn go_on_stopping(&mut self, now: Now, key: &TaskKey, out: &mut Out) {
        let Some(task) = self.tasks.get_mut(key) else { return };
        if let Phase::Stopping { stop, since, kill_at, .. } = &mut task.phase {
            let left = stop.left(now);
            // A repeated kill counts the grace from SIGTERM, which a task in its delay gets only now.
            let may_be_delayed = task.spec.has_ports || task.spec.kill_delay.is_some();
            *since = match may_be_delayed && left > task.spec.kill_grace {
                true => now.mono,
                false => now.mono - stop.grace.saturating_sub(left),
            };
            *kill_at = now.mono + left;
            self.timers.set(*kill_at + DESTROY_TIMEOUT, Timer::Kill(key.clone()));
        } else if task.silent {
            // The framework's removal was the last that reached the disk.
            self.stop_task(now, key, Why::Killed, self.config.shutdown_grace, out);
        }
    }

    fn take_up(
        &mut self,
        now: Now,
        key: &TaskKey,
        container: &ContainerId,
        found: Found,
        out: &mut Out,
    ) {
        match found {
            Found::Running { pid } => {
                self.observe(now, container, ContainerEvent::Started { pid }, out);
            }
            Found::LaunchFailed { message } => {
                self.observe(now, container, ContainerEvent::LaunchFailed { message }, out);
            }
            Found::Exited { exit, overrun } => {
                self.ran(now, key, out);
                self.observe(now, container, ContainerEvent::Exited { exit, overrun }, out);
            }
            // Its kill may be what the earlier life didn't come to any more.
            Found::Unknown => {
                let phase = self.tasks.get(key).map(|task| task.phase);
                if let Some(Phase::Stopping { kill_at, .. }) = phase {
                    let (container, grace) = (container.clone(), kill_at.since(now.mono));
                    out.effect(Effect::Kill { container, grace });
                }
            }
        }
    }

    /// The containers that the log leaves to a runtime: asked for, as far as is known, and not ended.
    pub fn expected_containers(&self, runtime: RuntimeKind) -> Vec<ContainerId> {
        let is_expected = |task: &&Task| task.expects_container() && task.runtime() == runtime;
        let tasks = self.tasks.values().filter(is_expected).map(|task| task.container.clone());
        let is_preparing = |executor: &Executor| executor.stage == Stage::Preparing;
        let executors = self.executors.iter().map(|(_, executor)| executor);
        let executors = executors.filter(|one| one.spec.runtime == runtime && !is_preparing(one));
        tasks.chain(executors.map(|executor| executor.container.clone())).collect()
    }

    /// Those of them that were seen running, unless the host was rebooted since. `boot_id` names this boot.
    pub fn running_containers(&self, runtime: RuntimeKind, boot_id: &str) -> Vec<ContainerId> {
        let ran = self.tasks.values().filter(|task| task.has_run()).map(|task| &task.container);
        let ran = BTreeSet::from_iter(ran);
        let mut all = self.expected_containers(runtime);
        all.retain(|it| self.boot_id.as_deref() == Some(boot_id) && ran.contains(it));
        all
    }

    /// Adds a runtime that the configuration lacks, before [`Input::Start`](crate::Input::Start).
    pub fn add_runtime(&mut self, runtime: RuntimeKind) {
        self.runtimes.add(runtime);
    }

    /// A container of no task: its end was recorded in the earlier life, or this work directory has
    /// lost its log.
    fn disown(&mut self, container: ContainerId, found: Found, out: &mut Out) {
        match found {
            Found::Running { pid } => {
                warn(out, format!("container {container} (pid {pid}) is no task's; ending it"));
                out.effect(Effect::Kill { container, grace: self.config.shutdown_grace });
            }
            Found::Exited { .. } | Found::LaunchFailed { .. } => {
                out.effect(Effect::Forget(container));
            }
            // Only containers that the log knows are asked after.
            Found::Unknown => {}
        }
    }

    pub(crate) fn status_of_lost(&self, now: Now, key: &TaskKey, rebooted: bool) -> Status {
        if let Some(status) = self.left_behind(key, now) {
            return status;
        }
        let aware = self.is_partition_aware(&key.framework);
        let task = self.tasks.get(key);
        let ran = task.is_some_and(|task| task.updates.has_said(TaskState::TaskRunning));
        let killed = task.is_some_and(
            |task| matches!(task.phase, Phase::Stopping { stop, .. } if stop.why == Why::Killed),
        );
        if killed && !ran {
            return killed_during_launch(now);
        }
        if task.is_none_or(|task| task.updates.said().is_empty()) {
            // Its start waits for the record of TASK_STARTING.
            return Status::of_agent(dropped_or_lost(aware), Reason::AgentRestarted, now.wall)
                .with_message("The agent restarted before it launched the task");
        }
        if !ran && !rebooted {
            // Its container may have started, so it wasn't dropped.
            let state = if aware { TaskState::TaskGone } else { TaskState::TaskLost };
            return Status::of_agent(state, Reason::AgentRestarted, now.wall)
                .with_message("The agent restarted while it launched the task");
        }
        let (state, message) = match (rebooted, aware) {
            (false, _) => (TaskState::TaskFailed, "The task was gone when the agent restarted"),
            (true, true) => (TaskState::TaskGone, "The host was rebooted under the task"),
            (true, false) => (TaskState::TaskLost, "The host was rebooted under the task"),
        };
        Status::of_agent(state, Reason::ExecutorTerminated, now.wall).with_message(message)
    }
}
