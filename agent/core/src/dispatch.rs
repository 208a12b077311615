//! The agent's state, and where each input goes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use meros_proto::containers::RuntimeKind;
use meros_proto::extension::{KeepVolumes, RunCommand};
use meros_proto::ids::{AgentId, ContainerId, FrameworkId};
use meros_proto::machine::{Core, Outputs};
use meros_proto::resources::Resources;
use meros_proto::time::{Mono, Now};
use meros_proto::v1::task_status::Reason;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::checks::{Command, Watches};
use crate::clients::{OpenRequests, Requests};
use crate::drain::Draining;
use crate::effect::{Effect, Level};
use crate::executors::Executors;
use crate::input::{FromMaster, Input, Room};
use crate::operations::{Ended, Holdings, OperationKey};
use crate::record::Record;
use crate::registration::Link;
use crate::runtimes::Runtimes;
use crate::stop::Leaving;
use crate::task::{FrameworkSpec, Task, TaskKey};
use crate::timers::{Timer, Timers};
use crate::view::{Counters, TaskView};

/// What the core asks for.
pub(crate) type Out = Outputs<Record, Effect>;

/// What an operator may choose of the core's behaviour.
#[derive(Debug, Clone)]
pub struct Config {
    /// From SIGTERM to SIGKILL for tasks that end because their framework or the agent goes.
    pub shutdown_grace: Duration,
    /// From a kill to SIGTERM for tasks that may have clients.
    pub kill_delay: Duration,
    /// How long a custom executor that names no time has to shut down (Mesos
    /// `--executor_shutdown_grace_period`).
    pub executor_grace: Duration,
    /// From its start a custom executor has so long to subscribe (Mesos
    /// `--executor_registration_timeout`).
    pub executor_registration: Duration,
    /// From the start of the agent an executor that outlived the last one has so long to be back (Mesos
    /// `--executor_reregistration_timeout`).
    pub executor_reregistration: Duration,
    /// How long the last updates may wait for their acknowledgements when the agent stops.
    pub farewell: Duration,
    /// Ended tasks that stay visible, the newest ones.
    pub completed_max: usize,
    /// What the agent has, before any operation.
    pub resources: Resources,
    /// The container runtimes that the agent has.
    pub runtimes: BTreeSet<RuntimeKind>,
    /// Why the built-in runtime can't create namespaces, with the remedy.
    pub without_namespaces: Option<String>,
    /// It prepares GPUs for the containers of every runtime.
    pub has_gpus: bool,
    /// The shell answers [`Effect::Conclude`].
    pub concludes: bool,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            shutdown_grace: Duration::from_secs(4),
            kill_delay: Duration::from_secs(1),
            executor_grace: Duration::from_secs(5),
            executor_registration: Duration::from_secs(60),
            executor_reregistration: Duration::from_secs(15),
            farewell: Duration::from_secs(1),
            completed_max: 1_000,
            resources: Resources::new(),
            runtimes: BTreeSet::from([RuntimeKind::Mesos]),
            without_namespaces: None,
            has_gpus: false,
            concludes: false,
        }
    }
}

/// The agent's decisions.
///
/// Drive it as a [`Core`]. After [`Agent::recover`] the first input is [`Input::Start`]; until then
/// no stream to a master may be open.
#[derive(Debug)]
pub struct Agent {
    pub(crate) config: Config,
    pub(crate) id: Option<AgentId>,
    /// The boot in which it last started.
    pub(crate) boot_id: Option<String>,
    pub(crate) room: Room,
    pub(crate) link: Link,
    pub(crate) frameworks: BTreeMap<FrameworkId, Arc<FrameworkSpec>>,
    pub(crate) tasks: BTreeMap<TaskKey, Task>,
    /// Containers of live tasks.
    pub(crate) containers: BTreeMap<ContainerId, TaskKey>,
    /// Why containers were ended for what they used.
    pub(crate) evictions: BTreeMap<ContainerId, crate::limits::Eviction>,
    pub(crate) runtimes: Runtimes,
    pub(crate) executors: Executors,
    /// The looks at tasks that run.
    pub(crate) watches: BTreeMap<TaskKey, Watches>,
    /// The last command that its framework has asked for in each live task.
    pub(crate) commands: BTreeMap<TaskKey, Command>,
    /// How many looks were asked for.
    pub(crate) probes: u64,
    pub(crate) completed: VecDeque<TaskView>,
    pub(crate) holdings: Holdings,
    /// Revocable resources that it lends beside those.
    pub(crate) lent: Resources,
    /// Operations whose end is to be heard yet.
    pub(crate) operations: BTreeMap<OperationKey, Ended>,
    pub(crate) leaving: Option<Leaving>,
    /// As the master said last on this link.
    pub(crate) draining: Option<Draining>,
    pub(crate) open_requests: OpenRequests,
    pub(crate) timers: Timers,
    pub(crate) counters: Counters,
    rng: StdRng,
}

impl Agent {
    /// An agent that has never run. `seed` must differ from every other start's.
    pub fn new(config: Config, seed: [u8; 32]) -> Self {
        Self {
            holdings: Holdings::new(config.resources.clone()),
            lent: Resources::new(),
            operations: BTreeMap::new(),
            runtimes: Runtimes::new(&config.runtimes, config.without_namespaces.clone())
                .with_gpus(config.has_gpus),
            config,
            id: None,
            boot_id: None,
            room: Room::Plenty,
            link: Link::Down,
            frameworks: BTreeMap::new(),
            tasks: BTreeMap::new(),
            containers: BTreeMap::new(),
            evictions: BTreeMap::new(),
            executors: Executors::default(),
            watches: BTreeMap::new(),
            commands: BTreeMap::new(),
            probes: 0,
            completed: VecDeque::new(),
            leaving: None,
            draining: None,
            open_requests: OpenRequests::default(),
            timers: Timers::default(),
            counters: Counters::default(),
            rng: StdRng::from_seed(seed),
        }
    }

    fn hear(&mut self, now: Now, message: FromMaster, out: &mut Out) {
        match message {
            FromMaster::Registered { agent, master, silence, removed } => {
                self.registered(now, agent, master, silence, out);
                for framework in removed {
                    self.shut_down_framework(now, framework, out);
                }
            }
            FromMaster::Refused { reason, is_final } => self.refused(now, reason, is_final, out),
            FromMaster::Shutdown { reason } => self.leave(now, Leaving::sent_away(reason), out),
            FromMaster::Drain { max_grace, for_good } => {
                self.drain(now, None, max_grace, for_good, out);
            }
            FromMaster::DrainFramework { framework, max_grace, for_good } => {
                self.drain(now, Some(&framework), max_grace, for_good, out);
            }
            FromMaster::Run { framework, task } => self.run(now, framework, task, out),
            FromMaster::RunInExecutor(order) => self.run_in_executor(now, *order, out),
            FromMaster::ShutdownExecutor(key) => {
                self.shut_down_executor(now, &key, Reason::ExecutorTerminated, out);
            }
            FromMaster::ExecutorMessage { executor, data } => {
                let request = RunCommand::of_message(&executor.executor, &data);
                let order = KeepVolumes::of_message(&executor.executor, &data);
                match (request, order.zip(self.id.clone())) {
                    (Some(request), _) if self.executors.get(&executor).is_none() => {
                        self.run_command(executor, request, out);
                    }
                    (_, Some((order, agent))) => {
                        let framework = executor.framework;
                        out.effect(Effect::KeepVolumes { agent, framework, order });
                    }
                    _ => self.pass_message(&executor, data, out),
                }
            }
            FromMaster::Kill { task, grace } => self.kill(now, &task, grace, out),
            FromMaster::RoutedTasks { tasks, is_complete } => {
                self.set_routed_tasks(now, tasks, is_complete, out);
            }
            FromMaster::Preempt { task } => self.preempt_task(now, &task, out),
            FromMaster::Acknowledge { task, uuid } => self.acknowledge(now, &task, &uuid, out),
            FromMaster::Apply(operation) => self.apply(now, operation, out),
            FromMaster::AcknowledgeOperation { operation, uuid } => {
                self.acknowledge_operation(&operation, &uuid, out);
            }
            FromMaster::Ping { sequence } => self.pong(sequence, out),
            FromMaster::UpdateFramework(framework) => {
                self.resend_updates(now, &framework.id, out);
                self.update_framework(framework, out);
            }
            FromMaster::ShutdownFramework(id) => self.shut_down_framework(now, id, out),
        }
    }

    /// 16 bytes that name one update.
    pub(crate) fn fresh_uuid(&mut self) -> [u8; 16] {
        let mut bytes = [0; 16];
        self.rng.fill_bytes(&mut bytes);
        // Version 4, variant 1: what a UUID parser at the other end may insist on.
        bytes[6] = bytes[6] & 0x0f | 0x40;
        bytes[8] = bytes[8] & 0x3f | 0x80;
        bytes
    }

    /// A container id that was never used: a UUID's text.
    pub(crate) fn fresh_container(&mut self) -> ContainerId {
        let mut text = String::with_capacity(36);
        for (index, byte) in self.fresh_uuid().iter().enumerate() {
            if matches!(index, 4 | 6 | 8 | 10) {
                text.push('-');
            }
            text.push_str(&format!("{byte:02x}"));
        }
        ContainerId::parse(&text).expect("hexadecimal digits and dashes make an id")
    }

    /// Moves a task whose terminal status was acknowledged, or doesn't have to be, to the completed ones.
    pub(crate) fn retire(&mut self, key: &TaskKey) {
        let Some(task) = self.tasks.remove(key) else { return };
        self.open_requests.forget(key);
        self.completed.push_back(TaskView::of(&task));
        while self.completed.len() > self.config.completed_max {
            let Some(oldest) = self.completed.pop_front() else { break };
            self.drop_unused_framework(&oldest.spec.key.framework);
        }
    }

    pub(crate) fn drop_unused_framework(&mut self, id: &FrameworkId) {
        let mut used = self.tasks.keys().chain(self.completed.iter().map(|task| &task.spec.key));
        if !self.executors.work_for(id) && !used.any(|key| key.framework == *id) {
            self.frameworks.remove(id);
        }
    }
}

impl Core for Agent {
    type Input = Input;
    type Record = Record;
    type Effect = Effect;

    fn handle(&mut self, now: Now, input: Input, out: &mut Out) {
        match input {
            Input::Start { boot_id, found } => self.start(now, boot_id, found, out),
            Input::LinkUp { session } => self.link_up(session, out),
            Input::LinkDown { session } => self.link_down(session),
            Input::FromMaster { session, message } => {
                // What an abandoned stream still brings is said again over the new one; what comes
                // after the farewell would be written into the log of an agent that is no more.
                if self.link.session() == Some(session) && !self.has_left() {
                    self.link.heard(now.mono);
                    self.hear(now, message, out);
                }
            }
            Input::Container(container, event) => self.observe(now, &container, event, out),
            Input::Checked { probe, answer } => self.checked(now, probe, answer, out),
            Input::Executor(said) => self.hear_executor(now, *said, out),
            Input::ExecutorStreamClosed { stream } => self.executor_hung_up(stream),
            Input::Capabilities { runtime, capabilities } => {
                self.runtimes.update(runtime, capabilities);
            }
            Input::Availability { runtime, is_available } => {
                if self.runtimes.set_available(runtime, is_available) {
                    self.tell_use(out);
                }
            }
            Input::DockerInventory(entries) => self.set_docker_inventory(entries, out),
            Input::CsiDrivers(entries) => self.set_csi_drivers(entries, out),
            Input::DiskLow(is_low) => self.set_disk_low(is_low, out),
            Input::NetworkOutage(entry) => self.set_network_outage(entry, out),
            Input::LauncherLost { reason } => self.launcher_lost(now, reason, out),
            Input::Disk(room) => self.room_changed(room, out),
            Input::Lend(revocable) => self.lend(revocable, out),
            Input::Preempt { why } => self.preempt(now, &why, out),
            Input::OverDisk { container, used_bytes } => {
                self.over_disk(now, &container, used_bytes, out);
            }
            Input::OverLimit(container, eviction) => self.over_limit(now, container, eviction, out),
            Input::Evict(containers) => self.evict(now, &containers, Requests::Ignore, out),
            Input::EvictForMove(containers) => self.evict(now, &containers, Requests::Await, out),
            Input::Stop => self.stop(now, out),
            Input::StopForHost => self.leave(now, Leaving::with_host(), out),
            Input::CleanUp => self.leave(now, Leaving::cleaning_up(), out),
            Input::View { caller: _, reply } => {
                out.effect(Effect::Reply(reply, Box::new(self.view())));
            }
        }
    }

    fn round(&mut self, now: Now, out: &mut Out) {
        while let Some((due, timer)) = self.timers.take_due(now.mono) {
            match timer {
                Timer::Retry(key) => self.retry(now, due, &key, out),
                Timer::RetryOperation(key) => self.retry_operation(now, due, &key, out),
                Timer::Completion(key) => self.ran_too_long(now, &key, out),
                Timer::Kill(key) => self.kill_due(due, &key, out),
                Timer::Check(key, purpose) => self.check_due(now, &key, purpose, out),
                Timer::Executor(key) => self.executor_due(now, &key, out),
                Timer::Silence => self.check_silence(now, out),
                // The check below looks at the time itself.
                Timer::Farewell => {}
            }
        }
        self.leave_when_done(now, out);
    }

    fn deadline(&self) -> Option<Mono> {
        self.timers.next()
    }
}

/// An entry for the log: the core writes none itself.
pub(crate) fn info(out: &mut Out, message: String) {
    out.effect(Effect::Log(Level::Info, message));
}

/// See [`info`].
pub(crate) fn warn(out: &mut Out, message: String) {
    out.effect(Effect::Log(Level::Warn, message));
}
