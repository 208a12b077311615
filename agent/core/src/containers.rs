//! Turns the events of containers into states of their tasks.

use std::time::Duration;

use meros_proto::containers::RuntimeKind;
use meros_proto::ids::ContainerId;
use meros_proto::phrase::NOT_LAUNCHED;
use meros_proto::resources::{Name, Resources};
use meros_proto::time::Now;
use meros_proto::v1::TaskState;
use meros_proto::v1::task_status::Reason;

use crate::disk::over_disk;
use crate::dispatch::{Agent, Out};
use crate::effect::Effect;
use crate::exit::Exit;
use crate::input::{ContainerEvent, Overrun};
use crate::network::Network;
use crate::status::Status;
use crate::stop::Leaving;
use crate::task::{Phase, Stop, Task, TaskKey, Why, passed};
use crate::timers::Timer;

impl Agent {
    /// Takes in what happened to a container.
    ///
    /// Its end is kept by the launcher until it is forgotten here, and may be reported more than once.
    pub(crate) fn observe(
        &mut self,
        now: Now,
        container: &ContainerId,
        event: ContainerEvent,
        out: &mut Out,
    ) {
        let executor = self.executors.in_container(container);
        if executor.is_some() || self.containers.contains_key(container) {
            match event {
                ContainerEvent::LaunchFailed { .. } => self.counters.launch_failures += 1,
                ContainerEvent::Exited { .. } => self.counters.ended += 1,
                _ => {}
            }
        }
        if let Some(executor) = executor {
            return self.observe_executor(now, &executor, event, out);
        }
        match (self.containers.get(container).cloned(), event) {
            (Some(key), ContainerEvent::Prepared) => self.prepared(now, &key, out),
            (Some(key), ContainerEvent::Started { pid }) => self.started(now, &key, pid, out),
            (Some(key), ContainerEvent::Connected { addresses }) => {
                if let Some(task) = self.tasks.get_mut(&key) {
                    task.network = Some(Network::new(&task.spec, addresses));
                }
            }
            (Some(key), ContainerEvent::Attached { networks }) => {
                if let Some(task) = self.tasks.get_mut(&key) {
                    task.network = Some(Network::of_cni(&task.spec, &networks));
                }
            }
            (Some(key), ContainerEvent::Joined { address }) => self.joined(&key, address, out),
            (Some(key), ContainerEvent::ImageCheck(check)) => {
                self.tasks.get_mut(&key).into_iter().for_each(|task| task.adopt_check(&check));
            }
            (Some(key), ContainerEvent::ImageVolumes { paths }) => {
                if let Some(task) = self.tasks.get_mut(&key) {
                    task.image_volumes = Some(paths);
                }
            }
            (Some(key), ContainerEvent::Lost) => {
                let status = self.status_of_lost(now, &key, false);
                self.end(now, &key, status, out);
                out.effect(Effect::Forget(container.clone()));
            }
            // Its task was given up meanwhile.
            (None, ContainerEvent::Prepared) => out.effect(Effect::Forget(container.clone())),
            // Tasks don't change in size.
            (
                None,
                ContainerEvent::Connected { .. }
                | ContainerEvent::Attached { .. }
                | ContainerEvent::Joined { .. }
                | ContainerEvent::ImageCheck(_)
                | ContainerEvent::ImageVolumes { .. }
                | ContainerEvent::Lost,
            )
            | (_, ContainerEvent::UpdateFailed { .. }) => {}
            // Its task was given up before it began.
            (None, ContainerEvent::Started { .. }) => {
                out.effect(Effect::Kill { container: container.clone(), grace: Duration::ZERO });
            }
            (known, ContainerEvent::LaunchFailed { message }) => {
                known.iter().for_each(|key| self.not_launched(now, key, message.clone(), out));
                out.effect(Effect::Forget(container.clone()));
            }
            (known, ContainerEvent::Exited { exit, overrun }) => {
                if let Some(key) = known.as_ref().filter(|key| !self.is_concluding(key)) {
                    self.exited(now, key, exit, overrun, out);
                }
                if !known.is_some_and(|key| self.is_concluding(&key)) {
                    out.effect(Effect::Forget(container.clone()));
                }
            }
            (known, ContainerEvent::Concluded { ending }) => {
                known.iter().for_each(|key| self.concluded(now, key, &ending, out));
                out.effect(Effect::Forget(container.clone()));
            }
        }
    }

    /// The built-in runtime can't start or watch anything any more: its tasks are as good as ended. So is the
    /// agent, since only the next one gets a new launcher. That one takes up the tasks of other runtimes.
    pub(crate) fn launcher_lost(&mut self, now: Now, reason: String, out: &mut Out) {
        let is_builtin =
            |key: &&TaskKey| self.tasks.get(*key).map(Task::runtime) == Some(RuntimeKind::Mesos);
        let live: Vec<TaskKey> = self.containers.values().filter(is_builtin).cloned().collect();
        for key in live {
            let failed = TaskState::TaskFailed;
            let status = Status::of_agent(failed, Reason::ExecutorTerminated, now.wall)
                .with_message(format!("The agent's launcher is gone: {reason}"));
            self.end(now, &key, status, out);
        }
        let executors = self.executors.iter();
        let executors = executors.filter(|(_, it)| it.spec.runtime == RuntimeKind::Mesos);
        let executors: Vec<_> = executors.map(|(key, _)| key.clone()).collect();
        for key in executors {
            let exited = ContainerEvent::Exited { exit: Exit::Unknown, overrun: None };
            self.observe_executor(now, &key, exited, out);
        }
        let reason = format!("the launcher process is gone: {reason}");
        self.leave(now, Leaving::without_launcher(reason), out);
    }

    /// A container runs: since now, or since an earlier life of the agent.
    fn started(&mut self, now: Now, key: &TaskKey, started: u32, out: &mut Out) {
        let Some(task) = self.tasks.get_mut(key) else { return };
        match &mut task.phase {
            Phase::Preparing | Phase::Launching => {
                let since = task.updates.running_since();
                let gone = since.map_or(Duration::ZERO, |since| passed(since, now));
                let limit = task.spec.max_completion;
                let complete_by = limit.map(|limit| now.mono + limit.saturating_sub(gone));
                task.phase = Phase::Running { pid: started, complete_by };
                if let Some(by) = complete_by {
                    self.timers.set(by, Timer::Completion(key.clone()));
                }
                self.ran(now, key, out);
                self.begin_checks(now, key);
            }
            // Reported again during the delay before SIGTERM.
            Phase::Stopping { since, .. } if *since > now.mono => {}
            // The kill overtook the start, or is as old as the agent's earlier life: it is said
            // again, in case it found nothing to kill.
            Phase::Stopping { pid, kill_at, .. } => {
                *pid = Some(started);
                let grace = kill_at.since(now.mono);
                out.effect(Effect::Kill { container: task.container.clone(), grace });
                self.announce_kill(now, key, out);
            }
            // Doubled, or after the end: nothing to learn from it.
            Phase::Queued | Phase::Entrusted { .. } | Phase::Running { .. } | Phase::Ended => {}
        }
    }

    /// A task runs or ran. One of a group is not said to before all of them are.
    pub(crate) fn ran(&mut self, now: Now, key: &TaskKey, out: &mut Out) {
        match self.tasks.get(key).and_then(|task| task.group) {
            Some(_) => self.group_ran(now, key, out),
            None => self.say_running(now, key, out),
        }
    }

    /// Says that a task runs, unless it was said or its end is asked for already.
    pub(crate) fn say_running(&mut self, now: Now, key: &TaskKey, out: &mut Out) {
        let Some(task) = self.tasks.get_mut(key) else { return };
        if let Phase::Stopping { .. } | Phase::Ended = task.phase {
            return;
        }
        if !task.updates.has_said(TaskState::TaskRunning) {
            let running = Status::of_executor(TaskState::TaskRunning, now.wall);
            // A task is checked while it waits for its group, and unchanged results aren't reported again.
            let last = task.updates.latest();
            let (healthy, check) = last.map_or((None, None), |it| (it.healthy, it.check));
            // Only this tells the framework and the load balancers that there is a check to wait for.
            let healthy = healthy.or(task.has_image_check().then_some(false));
            self.report(now, key, Status { healthy, check, ..running }, out);
        }
    }

    fn not_launched(&mut self, now: Now, key: &TaskKey, message: String, out: &mut Out) {
        let Some(task) = self.tasks.get(key) else { return };
        let status = match task.phase {
            Phase::Stopping { stop: Stop { why: Why::Preempted, .. }, .. } => {
                self.preempted(now, key)
            }
            Phase::Stopping { .. } => killed_during_launch(now),
            _ => launch_failed(now, &message),
        };
        self.end(now, key, status, out);
    }

    fn exited(
        &mut self,
        now: Now,
        key: &TaskKey,
        exit: Exit,
        overrun: Option<Overrun>,
        out: &mut Out,
    ) {
        if exit.is_success() {
            // It may be through before the others of its group have begun.
            self.say_running(now, key, out);
        }
        if let Some(status) = self.left_behind(key, now) {
            // It may have been through before its executor was gone.
            let status = match self.tasks.get(key).filter(|_| exit.is_success()) {
                Some(task) => by_itself(now, task, exit),
                None => status,
            };
            return self.end(now, key, status, out);
        }
        let Some(task) = self.tasks.get(key) else { return };
        let status = match (task.phase, overrun) {
            // Those of an executor have no container of their own.
            (Phase::Ended | Phase::Queued | Phase::Entrusted { .. }, _) => return,
            (_, Some(overrun)) => over_the_limit(now, &task.spec.resources, overrun),
            (Phase::Stopping { stop: Stop { why: Why::Preempted, .. }, .. }, None) => {
                self.preempted(now, key)
            }
            (Phase::Stopping { stop: Stop { why: Why::OverDisk, .. }, .. }, None) => {
                over_disk(now, &task.spec.resources)
            }
            (Phase::Stopping { .. }, None) if !task.has_run() => killed_during_launch(now),
            // As Mesos's Docker executor has it. But a job that a reboot interrupts hasn't succeeded.
            (Phase::Stopping { stop: Stop { why: Why::Killed, .. }, .. }, None)
                if is_docker(task) && exit.is_success() && !self.is_host_stopping() =>
            {
                by_itself(now, task, exit)
            }
            (
                Phase::Stopping {
                    stop: Stop { why: Why::Killed | Why::Drained { .. }, .. }, ..
                },
                None,
            ) => Status::of_executor(TaskState::TaskKilled, now.wall)
                .with_message(exit_text(task, exit)),
            (Phase::Stopping { stop: Stop { why: Why::TooLong, .. }, .. }, None) => {
                Status::of_executor(TaskState::TaskFailed, now.wall)
                    .with_reason(Reason::MaxCompletionTimeReached)
                    .with_message(exit_text(task, exit))
            }
            (Phase::Stopping { stop: Stop { why: Why::Unhealthy, .. }, .. }, None) => {
                let killed = Status::of_executor(TaskState::TaskKilled, now.wall);
                let mut said = task.updates.said().iter().rev().map(|update| &update.status);
                let failure = said.find(|it| it.healthy == Some(false));
                let message = match failure.and_then(|it| it.message.as_ref()) {
                    Some(why) => format!("{}. It was unhealthy: {why}", exit_text(task, exit)),
                    None => exit_text(task, exit),
                };
                Status { healthy: Some(false), ..killed.with_message(message) }
            }
            (Phase::Preparing | Phase::Launching | Phase::Running { .. }, None) => {
                by_itself(now, task, exit)
            }
        };
        self.conclude(now, key, status, out);
    }
}

fn by_itself(now: Now, task: &Task, exit: Exit) -> Status {
    let text = exit_text(task, exit);
    if exit == Exit::Unknown {
        let (failed, reason) = (TaskState::TaskFailed, Reason::ExecutorTerminated);
        return Status::of_agent(failed, reason, now.wall).with_message(text);
    }
    let finished = exit.is_success();
    let state = if finished { TaskState::TaskFinished } else { TaskState::TaskFailed };
    Status::of_executor(state, now.wall).with_message(text)
}

fn is_docker(task: &Task) -> bool {
    task.runtime() == RuntimeKind::Docker
}

/// `Command exited with status 0`, and of a Docker container `Container exited with status 0`.
fn exit_text(task: &Task, exit: Exit) -> String {
    let text = exit.to_string();
    if is_docker(task) { text.replacen("Command", "Container", 1) } else { text }
}

pub(crate) fn launch_failed(now: Now, message: &str) -> Status {
    Status::of_agent(TaskState::TaskFailed, Reason::ContainerLaunchFailed, now.wall)
        .with_message(format!("{NOT_LAUNCHED}: {message}"))
}

pub(crate) fn killed_during_launch(now: Now) -> Status {
    let killed = TaskState::TaskKilled;
    Status::of_agent(killed, Reason::TaskKilledDuringLaunch, now.wall)
        .with_message("Task was killed before it was launched")
}

pub(crate) fn over_the_limit(now: Now, resources: &Resources, overrun: Overrun) -> Status {
    let Overrun::Memory { peak_bytes } = overrun;
    let asked = resources.named(&Name::Mem);
    let requested = asked.mem();
    let message = match peak_bytes {
        Some(peak) => format!(
            "Memory limit exceeded: Requested: {requested}MB Maximum Used: {}MB",
            peak.div_ceil(1 << 20)
        ),
        None => format!("Memory limit exceeded: Requested: {requested}MB"),
    };
    let reason = Reason::ContainerLimitationMemory;
    let status = Status::of_agent(TaskState::TaskFailed, reason, now.wall).with_message(message);
    Status { limitation: Some(asked), ..status }
}
