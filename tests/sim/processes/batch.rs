//! A second framework. It runs a number of short tasks, comes and goes, and is careless.
//!
//! It stores only its id and the jobs that are done.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meros_proto::ids::{AgentId, FrameworkId, OfferId, OperationId, TaskId};
use meros_proto::resources::{ReservationFormat, Resources, Role};
use meros_proto::task_state::is_terminal;
use meros_proto::v1;
use meros_proto::v1::framework_info::{Capability, capability};
use meros_proto::v1::scheduler::{Call, call};
use meros_sdk::driver::Event;
use rand::RngExt;

use super::driver::Driver;
use super::launch_modes::LaunchMode;
use super::resource_operations::ResourceOperations;
use crate::clock::Time;
use crate::kernel::Kernel;
use crate::network::{Arrival, Node};
use crate::schedule::Timer;

/// How long it waits for unreachable tasks.
const GIVE_UP_AFTER: Duration = Duration::from_secs(300);
/// How often it checks its tasks.
const TICK: Duration = Duration::from_secs(20);

/// The settings of one batch framework.
#[derive(Debug, Clone)]
pub(crate) struct BatchSettings {
    pub(crate) name: String,
    pub(crate) role: String,
    pub(crate) failover_timeout: Duration,
    pub(crate) partition_aware: bool,
    /// The number of tasks to run at a time.
    pub(crate) width: usize,
    /// The longest duration of a task.
    pub(crate) longest: Duration,
}

impl BatchSettings {
    pub(crate) fn random(chance: &mut rand::rngs::StdRng, index: usize) -> Self {
        let failover = [0, 5, 30, 120, 3_600][chance.random_range(0..5)];
        Self {
            name: format!("batch{index}"),
            role: ["*", "dev", "eng"][chance.random_range(0..3)].to_owned(),
            failover_timeout: Duration::from_secs(failover),
            partition_aware: chance.random_bool(0.7),
            width: chance.random_range(1..=10),
            longest: Duration::from_secs(chance.random_range(2..90)),
        }
    }
}

/// A batch framework, running or not.
#[derive(Debug)]
pub(crate) struct BatchProcess {
    pub(crate) node: Node,
    habits: BatchSettings,
    driver: Option<Driver>,
    /// Stored on disk.
    id: Option<FrameworkId>,
    /// Stored on disk, because task ids are never reused.
    started: u64,
    live: BTreeMap<TaskId, Option<AgentId>>,
    killed: BTreeSet<TaskId>,
    /// Since when each task is unreachable.
    unreachable: BTreeMap<TaskId, Time>,
    /// It starts no more tasks.
    pub(crate) winding_down: bool,
    suppressed: bool,
    pub(super) wishes: ResourceOperations,
}

impl BatchProcess {
    pub(crate) fn new(node: Node, habits: BatchSettings) -> Self {
        Self {
            node,
            habits,
            driver: None,
            id: None,
            started: 0,
            live: BTreeMap::new(),
            killed: BTreeSet::new(),
            unreachable: BTreeMap::new(),
            winding_down: false,
            suppressed: false,
            wishes: ResourceOperations::default(),
        }
    }

    pub(crate) fn start(&mut self, kernel: &mut Kernel) {
        self.live.clear();
        self.killed.clear();
        self.unreachable.clear();
        let info = self.info();
        self.driver = Some(Driver::start(kernel, self.node, info));
        kernel.after(TICK, self.node, Timer::Tick);
    }

    pub(crate) fn crash(&mut self) {
        self.driver = None;
    }

    /// The framework's id.
    pub(crate) fn framework(&self) -> Option<&FrameworkId> {
        self.id.as_ref()
    }

    /// A task that it killed and that has not ended.
    pub(crate) fn waits_for(&self) -> Option<&TaskId> {
        self.killed.iter().find(|task| self.live.contains_key(*task))
    }

    /// An operation whose result it has not received.
    pub(crate) fn waits_for_operation(&self) -> Option<&OperationId> {
        self.wishes.first_open()
    }

    /// Tasks that it believes to be running.
    pub(crate) fn live(&self) -> &BTreeMap<TaskId, Option<AgentId>> {
        &self.live
    }

    fn info(&self) -> v1::FrameworkInfo {
        let mut capabilities =
            vec![capability::Type::MultiRole, capability::Type::TaskKillingState];
        if self.habits.partition_aware {
            capabilities.push(capability::Type::PartitionAware);
        }
        v1::FrameworkInfo {
            user: Some("batch".to_owned()),
            name: Some(self.habits.name.clone()),
            id: self.id.as_ref().map(FrameworkId::to_proto),
            failover_timeout: Some(self.habits.failover_timeout.as_secs_f64()),
            checkpoint: Some(true),
            roles: vec![self.habits.role.clone()],
            capabilities: capabilities
                .into_iter()
                .map(|kind| Capability { r#type: Some(kind.into()) })
                .collect(),
            ..v1::FrameworkInfo::default()
        }
    }

    pub(crate) fn arrived(&mut self, kernel: &mut Kernel, arrival: Arrival) {
        let Some(driver) = &mut self.driver else { return };
        let events = driver.arrived(kernel, arrival);
        self.hear(kernel, events);
    }

    pub(crate) fn timer(&mut self, kernel: &mut Kernel, timer: &Timer) {
        if *timer == Timer::Tick {
            return self.tick(kernel);
        }
        let Some(driver) = &mut self.driver else { return };
        let events = driver.timer(kernel, timer);
        self.hear(kernel, events);
    }

    fn tick(&mut self, kernel: &mut Kernel) {
        kernel.after(TICK, self.node, Timer::Tick);
        self.give_up_unreachable(kernel.now());
        let tasks = self.live.iter().map(|(task, agent)| (task.clone(), agent.clone())).collect();
        self.reconcile(kernel, tasks);
        // A kill may have been lost.
        let again: Vec<_> = self.killed.iter().cloned().collect();
        for task in again {
            let agent = self.live.get(&task).cloned().flatten();
            self.kill(kernel, &task, agent.as_ref());
        }
        let open = self.wishes.open();
        if !open.operations.is_empty() {
            let call = Call { reconcile_operations: Some(open), ..Call::default() };
            self.send(kernel, call::Type::ReconcileOperations, call);
        }
        // Also when it starts no more tasks, since it must return its reservations.
        if self.suppressed && (self.winding_down || self.live.len() < self.habits.width) {
            self.suppressed = false;
            self.send(kernel, call::Type::Revive, Call::default());
        }
    }

    /// Gives up unreachable tasks: an agent that left for good without being heard stays
    /// unreachable.
    fn give_up_unreachable(&mut self, now: Time) {
        let over = |since: &Time| now.since(*since) > GIVE_UP_AFTER;
        let given_up: Vec<TaskId> = self
            .unreachable
            .iter()
            .filter(|(_, since)| over(since))
            .map(|(task, _)| task.clone())
            .collect();
        for task in given_up {
            self.unreachable.remove(&task);
            self.live.remove(&task);
            self.killed.remove(&task);
        }
    }

    /// Kills one of its tasks.
    pub(crate) fn kill_one(&mut self, kernel: &mut Kernel) {
        let nth = kernel.chance.random_range(0..self.live.len().max(1));
        let Some((task, agent)) = self.live.iter().nth(nth) else { return };
        let (task, agent) = (task.clone(), agent.clone());
        self.kill(kernel, &task, agent.as_ref());
        kernel.counts.add("batch task was killed");
    }

    fn kill(&mut self, kernel: &mut Kernel, task: &TaskId, agent: Option<&AgentId>) {
        let body = call::Kill {
            task_id: Some(task.to_proto()),
            agent_id: agent.map(AgentId::to_proto),
            kill_policy: None,
        };
        self.send(kernel, call::Type::Kill, Call { kill: Some(body), ..Call::default() });
        self.killed.insert(task.clone());
    }

    /// Tears itself down with all its tasks.
    pub(crate) fn tear_down(&mut self, kernel: &mut Kernel) {
        self.send(kernel, call::Type::Teardown, Call::default());
        kernel.counts.add("framework tore itself down");
    }

    fn send(&mut self, kernel: &mut Kernel, kind: call::Type, call: Call) -> bool {
        let call = Call { r#type: Some(kind.into()), ..call };
        self.driver.as_mut().is_some_and(|driver| driver.send(kernel, call))
    }

    fn hear(&mut self, kernel: &mut Kernel, events: Vec<Event>) {
        let mut superseded = false;
        for event in events {
            match event {
                Event::Subscribed(subscribed) => {
                    if subscribed.again || self.id.is_some() {
                        kernel.counts.add("framework failed over");
                    }
                    self.id = Some(subscribed.framework_id);
                    self.suppressed = false;
                    // Updates sent while nobody listened are repeated, or found by reconciliation.
                    self.reconcile(kernel, Vec::new());
                    let known = self.live.clone().into_iter().collect();
                    self.reconcile(kernel, known);
                }
                Event::Offers(offers) => self.offered(kernel, &offers),
                Event::Update(update) => self.updated(kernel, &update.status),
                Event::OperationUpdate(update) => {
                    if let Some(body) = self.wishes.heard(kernel, &update.status) {
                        let call =
                            Call { acknowledge_operation_status: Some(body), ..Call::default() };
                        self.send(kernel, call::Type::AcknowledgeOperationStatus, call);
                    }
                }
                Event::CallFailed(failed) => {
                    let operations =
                        failed.call.accept.into_iter().flat_map(|body| body.operations);
                    for task in operations.flat_map(launched_by) {
                        if let Ok(id) = TaskId::from_proto(task.task_id.as_ref()) {
                            kernel.counts.add("a launch came to nothing");
                            self.live.entry(id).or_default();
                        }
                    }
                }
                Event::Error { message } if message.contains("failed over") => {
                    kernel.superseded(self.node);
                    superseded = true;
                }
                Event::Error { .. } | Event::Removed { .. } => {
                    kernel.counts.add("framework was sent away");
                }
                _ => {}
            }
        }
        if self.driver.as_ref().is_some_and(Driver::is_ended) {
            // Otherwise its id can't be used again, and it returns as another framework.
            self.id = self.id.take().filter(|_| superseded);
            kernel.died.push(self.node);
        }
    }

    fn reconcile(&mut self, kernel: &mut Kernel, tasks: Vec<(TaskId, Option<AgentId>)>) {
        let one = |(task, agent): (TaskId, Option<AgentId>)| call::reconcile::Task {
            task_id: Some(task.to_proto()),
            agent_id: agent.map(|agent| agent.to_proto()),
        };
        let tasks = tasks.into_iter().map(one).collect();
        let body = Some(call::Reconcile { tasks });
        self.send(kernel, call::Type::Reconcile, Call { reconcile: body, ..Call::default() });
    }

    fn offered(&mut self, kernel: &mut Kernel, offers: &[v1::Offer]) {
        for offer in offers {
            let Some(id) = offer.id.as_ref().and_then(|id| OfferId::try_from(id).ok()) else {
                continue;
            };
            let Ok(mut free) = Resources::from_protos(&offer.resources) else { continue };
            let role = Role::parse(&self.habits.role).expect("its role is one");
            let name = &self.habits.name;
            let mut operations =
                self.wishes.operations(kernel, name, &role, self.winding_down, &mut free);
            let way = LaunchMode::random(kernel);
            if let Some(free) = way.beside_executor(&role, &free) {
                let tasks = self.tasks_for(kernel, offer, free, way);
                if !tasks.is_empty() {
                    operations.push(way.launch(&role, tasks));
                }
            }
            if self.winding_down {
                self.end_executors(kernel, offer);
            }
            let refuse = kernel.chance.random_range(0..4_000);
            let filters = Some(v1::Filters { refuse_seconds: Some(f64::from(refuse) / 100.0) });
            if operations.is_empty() {
                let body = call::Decline { offer_ids: vec![id.to_proto()], filters };
                let call = Call { decline: Some(body), ..Call::default() };
                self.send(kernel, call::Type::Decline, call);
                continue;
            }
            let body = call::Accept { offer_ids: vec![id.to_proto()], operations, filters };
            self.send(kernel, call::Type::Accept, Call { accept: Some(body), ..Call::default() });
        }
        if self.live.len() >= self.habits.width && !self.suppressed && !self.winding_down {
            self.suppressed = true;
            self.send(kernel, call::Type::Suppress, Call::default());
        }
    }

    /// Shuts down its executors on the agent of an offer.
    fn end_executors(&mut self, kernel: &mut Kernel, offer: &v1::Offer) {
        for executor in &offer.executor_ids {
            let shutdown = Some(call::Shutdown {
                executor_id: Some(executor.clone()),
                agent_id: offer.agent_id.clone(),
            });
            self.send(kernel, call::Type::Shutdown, Call { shutdown, ..Call::default() });
        }
    }

    /// Creates as many tasks as it wants and the offer has room for.
    fn tasks_for(
        &mut self,
        kernel: &mut Kernel,
        offer: &v1::Offer,
        mut free: Resources,
        way: LaunchMode,
    ) -> Vec<v1::TaskInfo> {
        let mut tasks = Vec::new();
        let role = Role::parse(&self.habits.role).expect("its role is one");
        while !self.winding_down && self.live.len() < self.habits.width {
            let cpus = kernel.chance.random_range(1..=10);
            let wanted = format!("cpus:{}.{};mem:32", cpus / 10, cpus % 10);
            let wanted = Resources::parse(&wanted, &Role::star()).expect("they are resources");
            let mut wanted = wanted.allocated_to(&role);
            if way == LaunchMode::Commands
                && let Some(volume) = free.persistent_volumes().iter().next()
                && kernel.chance.random_bool(0.7)
            {
                wanted.add(volume.clone());
                kernel.counts.add("a task used a volume");
            }
            let Some(rest) = free.checked_sub(&wanted) else { break };
            free = rest;
            self.started += 1;
            let id = format!("{}-{}", self.habits.name, self.started);
            let id = TaskId::parse(&id).expect("letters, digits and dashes are an id");
            let agent = offer.agent_id.as_ref().and_then(|id| AgentId::try_from(id).ok());
            self.live.insert(id.clone(), agent);
            tasks.push(self.task(kernel, &id, offer, &wanted));
        }
        tasks
    }

    fn task(
        &self,
        kernel: &mut Kernel,
        id: &TaskId,
        offer: &v1::Offer,
        resources: &Resources,
    ) -> v1::TaskInfo {
        let longest = u64::try_from(self.habits.longest.as_millis()).unwrap_or(u64::MAX);
        let millis = kernel.chance.random_range(1..=longest);
        let code = i32::from(kernel.chance.random_bool(0.1));
        let uri =
            || v1::command_info::Uri { value: Some("http://h/a".to_owned()), ..Default::default() };
        let uris = if kernel.chance.random_bool(0.1) { vec![uri()] } else { Vec::new() };
        v1::TaskInfo {
            name: Some(id.to_string()),
            task_id: Some(id.to_proto()),
            agent_id: offer.agent_id.clone(),
            resources: resources.to_protos(ReservationFormat::Refined),
            command: Some(v1::CommandInfo {
                value: Some(format!("run {millis} {code}")),
                uris,
                ..v1::CommandInfo::default()
            }),
            ..v1::TaskInfo::default()
        }
    }

    fn updated(&mut self, kernel: &mut Kernel, status: &v1::TaskStatus) {
        let Ok(task) = TaskId::from_proto(status.task_id.as_ref()) else { return };
        let Some(framework) = self.id.clone() else { return };
        if let Some((rule, how)) =
            kernel.truth.tasks.record_received_update(&framework, &task, status)
        {
            kernel.report_violation(rule, how);
        }
        let agent = status.agent_id.as_ref().and_then(|id| AgentId::try_from(id).ok());
        let state = status.state();
        if state == v1::TaskState::TaskUnreachable {
            self.unreachable.entry(task.clone()).or_insert(kernel.now());
        } else {
            self.unreachable.remove(&task);
        }
        if is_terminal(state) || matches!(state, v1::TaskState::TaskUnknown) {
            self.live.remove(&task);
            self.killed.remove(&task);
        } else if self.live.contains_key(&task) || state != v1::TaskState::TaskUnreachable {
            self.live.insert(task.clone(), agent);
        }
        if let Some(uuid) = status.uuid.clone().filter(|uuid| !uuid.is_empty()) {
            let body = call::Acknowledge {
                agent_id: status.agent_id.clone(),
                task_id: status.task_id.clone(),
                uuid: Some(uuid),
            };
            let call = Call { acknowledge: Some(body), ..Call::default() };
            self.send(kernel, call::Type::Acknowledge, call);
        }
    }
}

fn launched_by(operation: v1::offer::Operation) -> Vec<v1::TaskInfo> {
    let group = operation.launch_group.and_then(|launch| launch.task_group);
    let mut tasks = operation.launch.unwrap_or_default().task_infos;
    tasks.extend(group.unwrap_or_default().tasks);
    tasks
}
