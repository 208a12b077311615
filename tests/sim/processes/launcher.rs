//! A host's launcher. It keeps containers, and their results until the agent has recorded them,
//! whether or not an agent is connected.

use std::collections::BTreeMap;
use std::time::Duration;

use meros_agent_core::effect::{Launch, LaunchExecutor};
use meros_agent_core::executors::{ExecutorKey, Kind};
use meros_agent_core::exit::Exit;
use meros_agent_core::input::{ContainerEvent, Found};
use meros_agent_core::task::TaskKey;
use meros_proto::ids::ContainerId;
use meros_proto::v1;
use rand::RngExt;

use super::custom_executor::CustomExecutor;
use crate::kernel::Kernel;
use crate::schedule::{Event, Step};
use crate::wire;

#[derive(Debug)]
struct Container {
    workload: Workload,
    state: State,
    /// How long it runs, and its exit; `None`: it runs until it is killed.
    plan: Option<(Duration, i32)>,
    killed: bool,
    /// The agent's current life has asked for its end.
    asked: bool,
}

/// What runs in a container.
#[derive(Debug)]
enum Workload {
    Task(TaskKey),
    CustomExecutor(Box<CustomExecutor>),
    /// A process that keeps the container of a default executor open. The containers of its tasks
    /// are inside.
    Holder(ExecutorKey),
}

#[derive(Debug)]
enum State {
    Starting,
    Running {
        pid: u32,
    },
    Ended(Found),
    /// Its launcher died: only the agent still follows its process.
    Orphan,
}

/// An event for the agent.
pub(crate) type LauncherEvent = (ContainerId, ContainerEvent);

/// The containers of one host.
#[derive(Debug)]
pub(crate) struct Launcher {
    host: usize,
    /// Counts launchers and boots. Steps of containers under an earlier launcher are void.
    life: u32,
    containers: BTreeMap<ContainerId, Container>,
    pids: u32,
}

impl Launcher {
    pub(crate) fn new(host: usize) -> Self {
        Self { host, life: 1, containers: BTreeMap::new(), pids: 100 }
    }

    fn alive(&self) -> impl Iterator<Item = (&ContainerId, &Container)> {
        let is_alive = |one: &Container| matches!(one.state, State::Running { .. } | State::Orphan);
        self.containers.iter().filter(move |(_, one)| is_alive(one))
    }

    pub(crate) fn is_alive(&self, id: &ContainerId) -> bool {
        self.alive().any(|it| it.0 == id)
    }

    /// Running tasks.
    pub(crate) fn running(&self) -> impl Iterator<Item = TaskKey> {
        self.alive().flat_map(|(_, one)| match &one.workload {
            Workload::Task(key) => vec![key.clone()],
            Workload::CustomExecutor(program) => program.tasks().collect(),
            Workload::Holder(_) => Vec::new(),
        })
    }

    /// Running executors.
    pub(crate) fn executors(&self) -> impl Iterator<Item = &ExecutorKey> {
        self.alive().filter_map(|(_, one)| match &one.workload {
            Workload::Task(_) => None,
            Workload::CustomExecutor(program) => Some(&program.key),
            Workload::Holder(key) => Some(key),
        })
    }

    /// Running custom executors.
    pub(crate) fn programs(&self) -> impl Iterator<Item = &CustomExecutor> {
        self.alive().filter_map(|(_, one)| match &one.workload {
            Workload::CustomExecutor(program) => Some(&**program),
            _ => None,
        })
    }

    /// The executor in this container, while it runs.
    pub(super) fn program(&mut self, id: &ContainerId) -> Option<&mut CustomExecutor> {
        let container = self.containers.get_mut(id)?;
        match (&container.state, &mut container.workload) {
            (State::Running { .. } | State::Orphan, Workload::CustomExecutor(program)) => {
                Some(program)
            }
            _ => None,
        }
    }

    /// Running containers that nobody has killed, although the agent has recorded that they are to
    /// end.
    pub(crate) fn find_unkilled(&self, kernel: &Kernel) -> Option<String> {
        let (tasks, executors) = (&kernel.truth.tasks, &kernel.truth.executors);
        self.containers.iter().find_map(|(id, one)| {
            let name = match &one.workload {
                Workload::Task(key) if tasks.is_stopping(key) => format!("task {key}"),
                Workload::CustomExecutor(program) if executors.is_ending(id) => {
                    format!("executor {}", program.key)
                }
                _ => return None,
            };
            (matches!(one.state, State::Running { .. }) && !one.asked).then_some(name)
        })
    }

    /// The agent restarted: it must repeat its kills. An executor whose end it decides only later is
    /// first asked to shut down, so no kill is owed for it.
    pub(crate) fn forget_kills(&mut self, kernel: &Kernel) {
        for (id, one) in &mut self.containers {
            one.asked = matches!(one.workload, Workload::CustomExecutor(_))
                && !kernel.truth.executors.is_ending(id);
        }
    }

    /// Results that were not forgotten yet.
    pub(crate) fn count_results(&self) -> usize {
        let ended = |one: &&Container| matches!(one.state, State::Ended(_));
        self.containers.values().filter(ended).count()
    }

    pub(crate) fn launch(&mut self, kernel: &mut Kernel, launch: &Launch) {
        let info: Option<v1::TaskInfo> = wire::decoded(&launch.task.encoded).ok();
        if let Some((rule, how)) =
            info.and_then(|it| kernel.truth.order.record_launch(&launch.task.key, &it))
        {
            kernel.report_violation(rule, how);
        }
        let plan = plan_of(kernel, &launch.task.encoded);
        self.begin(kernel, &launch.container, Workload::Task(launch.task.key.clone()), plan);
    }

    pub(crate) fn launch_executor(&mut self, kernel: &mut Kernel, launch: &LaunchExecutor) {
        let (key, id) = (launch.executor.key.clone(), &launch.container);
        let plan = chance_of_failure(kernel);
        let workload = match launch.executor.kind {
            Kind::Custom => {
                let program = CustomExecutor::new(kernel, key, self.host, id.clone());
                Workload::CustomExecutor(Box::new(program))
            }
            Kind::Default => {
                kernel.counts.add("a default executor was started");
                Workload::Holder(key)
            }
        };
        self.begin(kernel, id, workload, plan);
    }

    fn begin(
        &mut self,
        kernel: &mut Kernel,
        id: &ContainerId,
        workload: Workload,
        plan: Option<(Duration, i32)>,
    ) {
        let container =
            Container { workload, plan, state: State::Starting, killed: false, asked: false };
        self.containers.insert(id.clone(), container);
        let slow = kernel.injects_faults && kernel.chance.random_bool(0.03);
        let most = if slow { 20_000_000 } else { 80_000 };
        let delay = kernel.micros(2_000..most);
        self.schedule(kernel, id, Step::Started, delay);
    }

    fn schedule(&self, kernel: &mut Kernel, id: &ContainerId, step: Step, after: Duration) {
        let (host, launcher, container) = (self.host, self.life, id.clone());
        let at = kernel.now() + after;
        kernel.schedule.at(at, Event::Container { host, launcher, container, step });
    }

    pub(crate) fn kill(&mut self, kernel: &mut Kernel, id: &ContainerId, grace: Duration) {
        let Some(container) = self.containers.get_mut(id) else { return };
        container.killed = true;
        container.asked = true;
        if matches!(container.state, State::Running { .. }) {
            let stubborn = kernel.chance.random_bool(0.2);
            let soon = kernel.micros(1_000..300_000);
            let after = if stubborn { grace } else { soon.min(grace) };
            self.schedule(kernel, id, Step::Obeys, after);
        }
    }

    pub(crate) fn forget(&mut self, id: &ContainerId) {
        if self.containers.get(id).is_some_and(|one| matches!(one.state, State::Ended(_))) {
            self.containers.remove(id);
        }
    }

    /// Takes a container's next step. Returns an event for the agent, if any.
    pub(crate) fn step(
        &mut self,
        kernel: &mut Kernel,
        life: u32,
        id: &ContainerId,
        step: Step,
    ) -> Option<LauncherEvent> {
        if life != self.life {
            return None;
        }
        let container = self.containers.get(id)?;
        match (step, &container.state) {
            (Step::Started, State::Starting) => Some((id.clone(), self.started(kernel, id)?)),
            (Step::Ends, State::Running { .. }) => {
                let code = container.plan.map_or(0, |(_, code)| code);
                Some((id.clone(), self.ended(kernel, id, Exit::Code(code))?))
            }
            (Step::Obeys, State::Running { .. }) => {
                let exit = if kernel.chance.random_bool(0.7) { 15 } else { 9 };
                Some((id.clone(), self.ended(kernel, id, Exit::Signal(exit))?))
            }
            (Step::Obeys, State::Orphan) => {
                Some((id.clone(), self.ended(kernel, id, Exit::Unknown)?))
            }
            _ => None,
        }
    }

    fn started(&mut self, kernel: &mut Kernel, id: &ContainerId) -> Option<ContainerEvent> {
        let fails = kernel.injects_faults && kernel.chance.random_bool(0.04);
        let container = self.containers.get_mut(id)?;
        if fails {
            let message = "it could not be started".to_owned();
            container.state = State::Ended(Found::LaunchFailed { message: message.clone() });
            kernel.counts.add("a start failed");
            return Some(ContainerEvent::LaunchFailed { message });
        }
        self.pids += 1;
        container.state = State::Running { pid: self.pids };
        let (plan, killed) = (container.plan, container.killed);
        match &mut container.workload {
            Workload::Task(key) => {
                let now = kernel.now();
                let twice = kernel.truth.order.record_start(key);
                if let Some((rule, how)) = kernel.truth.tasks.record_start(now, key).or(twice) {
                    kernel.report_violation(rule, how);
                }
            }
            Workload::CustomExecutor(program) => program.looks_for_agent(kernel),
            Workload::Holder(_) => {}
        }
        if let Some((span, _)) = plan {
            self.schedule(kernel, id, Step::Ends, span);
        }
        if killed {
            self.schedule(kernel, id, Step::Obeys, Duration::from_millis(1));
        }
        Some(ContainerEvent::Started { pid: self.pids })
    }

    fn ended(
        &mut self,
        kernel: &mut Kernel,
        id: &ContainerId,
        exit: Exit,
    ) -> Option<ContainerEvent> {
        let container = self.containers.get_mut(id)?;
        container.state = State::Ended(Found::Exited { exit, overrun: None });
        container.workload.is_gone(kernel, Some(exit));
        if matches!(container.workload, Workload::Holder(_)) && self.has_cgroups() {
            let inside = self.alive().filter(|(inner, _)| inner.parent().as_ref() == Some(id));
            for inner in inside.map(|(inner, _)| inner.clone()).collect::<Vec<_>>() {
                let soon = kernel.micros(0..5_000);
                self.schedule(kernel, &inner, Step::Obeys, soon);
            }
        }
        Some(ContainerEvent::Exited { exit, overrun: None })
    }

    /// Whether everything inside a container ends with it. Without cgroups the agent ensures that.
    fn has_cgroups(&self) -> bool {
        self.host.is_multiple_of(2)
    }

    /// An executor's process exits by itself. Returns an event for the agent, if any.
    pub(super) fn leaves(
        &mut self,
        kernel: &mut Kernel,
        id: &ContainerId,
    ) -> Option<LauncherEvent> {
        let exit = match self.containers.get(id)?.state {
            State::Running { .. } => Exit::Code(0),
            State::Orphan => Exit::Unknown,
            State::Starting | State::Ended(_) => return None,
        };
        Some((id.clone(), self.ended(kernel, id, exit)?))
    }

    /// The agent died: its executors notice.
    pub(super) fn agent_is_gone(&mut self, kernel: &mut Kernel) {
        let ids: Vec<ContainerId> = self.alive().map(|(id, _)| id.clone()).collect();
        for id in ids {
            if let Some(program) = self.program(&id).filter(|program| program.stream.is_some()) {
                program.looks_for_agent(kernel);
            }
        }
    }

    /// Returns what a starting agent finds. It waits for starts in progress.
    pub(crate) fn found(&mut self, kernel: &mut Kernel) -> Vec<(ContainerId, Found)> {
        let ids: Vec<ContainerId> = self.containers.keys().cloned().collect();
        for id in &ids {
            match self.containers.get(id).map(|one| &one.state) {
                Some(State::Starting) => drop(self.started(kernel, id)),
                // The agent kills what a dead launcher left, and may not know that it did.
                Some(State::Orphan) => {
                    self.ended(kernel, id, Exit::Unknown);
                    if kernel.chance.random_bool(0.5)
                        && let Some(gone) = self.containers.remove(id)
                    {
                        gone.workload.is_gone(kernel, None);
                    }
                }
                _ => {}
            }
        }
        let found = self.containers.iter().map(|(id, one)| {
            let found = match &one.state {
                State::Ended(found) => found.clone(),
                State::Running { pid } => Found::Running { pid: *pid },
                State::Starting | State::Orphan => Found::Running { pid: 1 },
            };
            (id.clone(), found)
        });
        found.collect()
    }

    /// The launcher is killed. The agent ends its containers, as soon as there is one. Returns
    /// events for the agent.
    pub(crate) fn killed(&mut self, kernel: &mut Kernel, agent_is_up: bool) -> Vec<LauncherEvent> {
        self.life += 1;
        let mut news = Vec::new();
        let mut orphans = Vec::new();
        self.containers.retain(|id, container| match container.state {
            State::Starting => {
                let message = "the launcher ended".to_owned();
                if agent_is_up {
                    news.push((id.clone(), ContainerEvent::LaunchFailed { message }));
                }
                false
            }
            // Reported results are about to be forgotten; the others are lost.
            State::Ended(_) => {
                container.workload.is_gone(kernel, None);
                false
            }
            State::Running { .. } | State::Orphan => {
                container.state = State::Orphan;
                orphans.push(id.clone());
                true
            }
        });
        if agent_is_up {
            for id in orphans {
                let after = kernel.micros(10_000..800_000);
                self.schedule(kernel, &id, Step::Obeys, after);
            }
        }
        news
    }

    /// The host loses its power.
    pub(crate) fn power_lost(&mut self, kernel: &mut Kernel) {
        self.life += 1;
        for container in std::mem::take(&mut self.containers).into_values() {
            container.workload.is_gone(kernel, None);
        }
    }
}

impl Workload {
    /// A container's process is gone. Without an `exit` its result is unknown.
    fn is_gone(&self, kernel: &mut Kernel, exit: Option<Exit>) {
        match self {
            Self::Task(key) => {
                kernel.truth.tasks.record_exit(key, exit);
                kernel.truth.order.record_exit(key);
            }
            Self::CustomExecutor(program) => program.is_gone(kernel),
            Self::Holder(_) => {}
        }
    }
}

/// Reads how long a task runs from its command or data, `run MILLIS CODE`. Any other task runs
/// until it fails at random.
pub(super) fn plan_of(kernel: &mut Kernel, task: &[u8]) -> Option<(Duration, i32)> {
    let info: v1::TaskInfo = wire::decoded(task).ok()?;
    let data = info.data.map(|data| String::from_utf8_lossy(&data).into_owned());
    let command = info.command.and_then(|command| command.value).or(data)?;
    let mut words = command.split(' ');
    if words.next() == Some("run") {
        let millis = words.next()?.parse().ok()?;
        let code = words.next()?.parse().ok()?;
        return Some((Duration::from_millis(millis), code));
    }
    chance_of_failure(kernel)
}

fn chance_of_failure(kernel: &mut Kernel) -> Option<(Duration, i32)> {
    let fails = kernel.injects_faults && kernel.chance.random_bool(0.15);
    fails.then(|| (kernel.micros(1_000..120_000_000), 1))
}
