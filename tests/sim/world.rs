//! The whole cluster in one thread: all processes, and the events that affect them.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::clock::Time;
use crate::endpoints::Endpoints;
use crate::faults::Faults;
use crate::invariants::{Violation, convergence};
use crate::kernel::Kernel;
use crate::master_messages::{MasterMessage, SentMessage};
use crate::network::{Arrival, Node, Packet};
use crate::processes::agent::AgentProcess;
use crate::processes::batch::{BatchProcess, BatchSettings};
use crate::processes::jobs::JobsProcess;
use crate::processes::marathon::MarathonProcess;
use crate::processes::master::MasterProcess;
use crate::schedule::{Event, SimulationEvent, Timer};
use crate::seeds::{WITH_GROUPS, WITH_JOBS, WITH_ORDERED, WITH_VOLUMES, has_endpoints};
use crate::volumes::Volumes;
use crate::wire;

/// How many seconds faults are injected.
const FAULT_SECONDS: std::ops::Range<u64> = 240..600;
/// How long the cluster may take to settle after the last fault.
const SETTLE_MAX: Duration = Duration::from_secs(40 * 60);
/// The time between two checks whether it has settled.
const INSPECT_EVERY: Duration = Duration::from_secs(15);
/// How long batch frameworks compete with Marathon after the last fault.
const WIND_DOWN_AFTER: Duration = Duration::from_secs(90);
/// More than any run needs.
const STEPS_MAX: u64 = 1_000_000;

/// The options of a run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RunOptions {
    pub(crate) seed: u64,
    /// The trace is printed.
    pub(crate) shown: bool,
    /// The number of masters; `None`: drawn from the seed.
    pub(crate) masters: Option<u8>,
    /// The number of a master's turns between two full checks of its state.
    pub(crate) look_every: u64,
}

/// See the [module](self).
pub(crate) struct World {
    pub(crate) kernel: Kernel,
    pub(crate) masters: Vec<MasterProcess>,
    pub(crate) agents: Vec<AgentProcess>,
    pub(crate) marathon: MarathonProcess,
    pub(crate) batches: Vec<BatchProcess>,
    pub(crate) jobs: Option<JobsProcess>,
    pub(crate) endpoints: Option<Endpoints>,
    pub(crate) volumes: Option<Volumes>,
    pub(crate) has_groups: bool,
    pub(crate) has_ordered_apps: bool,
    pub(crate) faults: Faults,
    /// Random numbers for users and operators.
    pub(crate) chance: StdRng,
    peace_since: Option<Time>,
    /// The leader at the last check.
    pub(crate) watched: Option<Node>,
    /// Since when the master has been reachable.
    pub(crate) master_awake: Time,
    /// A master that is being replaced.
    pub(crate) replaced: Option<Node>,
    unsettled: String,
    at_rest: u32,
    is_over: bool,
}

impl World {
    /// Creates a cluster of random size with random faults and requests.
    pub(crate) fn new(setting: RunOptions) -> Self {
        let mut world = Self::calm(setting);
        world.kernel.injects_faults = true;
        let faults_end = Duration::from_secs(world.chance.random_range(FAULT_SECONDS));
        world
            .kernel
            .schedule
            .at(Time(0) + faults_end, Event::SimulationEvent(SimulationEvent::StopFaults));
        let first = Duration::from_secs(5);
        world.kernel.schedule.at(Time(0) + first, Event::SimulationEvent(SimulationEvent::Fault));
        world.kernel.schedule.at(Time(0) + first, Event::SimulationEvent(SimulationEvent::User));
        world.take_volume_turn();
        if has_endpoints(setting.seed) {
            world.endpoints = Some(Endpoints::new(&mut world.kernel));
        }
        world
    }

    /// Creates a cluster of random size without faults and requests.
    pub(crate) fn calm(setting: RunOptions) -> Self {
        let mut chance = StdRng::seed_from_u64(setting.seed ^ 0x776f_726c);
        let (agents, batches) = (chance.random_range(2..=5), chance.random_range(1..=2));
        let masters = setting.masters.unwrap_or([1, 3, 3, 3, 3, 3, 5][chance.random_range(0..7)]);
        let first_agent = usize::from(masters);
        let has_volumes = setting.seed >= WITH_VOLUMES;
        let has_jobs = has_volumes || (WITH_JOBS..WITH_GROUPS).contains(&setting.seed);
        let nodes = first_agent + agents + 1 + batches + usize::from(has_jobs);
        let mut kernel = Kernel::new(setting.seed, masters, nodes, setting.shown);
        kernel.truth.look_every = setting.look_every;
        let node = |number: usize| Node(u8::try_from(number).expect("a handful of processes"));
        let agent = |index: usize| {
            let resources = match index % 3 {
                0 => "cpus:4;mem:2048;disk:1000;ports:[31000-31039]",
                1 => "cpus:2;mem:1024;disk:1000;ports:[31000-31019]",
                _ => "cpus:8;mem:4096;disk:1000;ports:[31000-31099]",
            };
            AgentProcess::new(index, node(first_agent + index), resources)
        };
        let agents: Vec<_> = (0..agents).map(agent).collect();
        let marathon = first_agent + agents.len();
        let batches = (0..batches)
            .map(|index| {
                BatchProcess::new(
                    node(marathon + 1 + index),
                    BatchSettings::random(&mut chance, index),
                )
            })
            .collect();
        let reregister = Duration::from_secs([60, 120, 600][chance.random_range(0..3)]);
        let master = |number| MasterProcess::new(Node(number), reregister);
        let mut world = Self {
            jobs: has_jobs.then(|| JobsProcess::new(&kernel, node(nodes - 1))),
            kernel,
            masters: (0..masters).map(master).collect(),
            marathon: MarathonProcess::new(node(marathon), agents.len()),
            agents,
            batches,
            endpoints: None,
            volumes: has_volumes.then(Volumes::default),
            faults: Faults::new(setting.seed),
            chance,
            has_groups: (WITH_GROUPS..WITH_ORDERED).contains(&setting.seed),
            has_ordered_apps: setting.seed >= WITH_ORDERED,
            peace_since: None,
            watched: None,
            master_awake: Time(0),
            replaced: None,
            unsettled: String::new(),
            at_rest: 0,
            is_over: false,
        };
        for number in 0..nodes {
            let at = Time(world.chance.random_range(0..2_000_000_000));
            world.kernel.schedule.at(at, Event::Start { node: node(number) });
        }
        world
    }

    /// Runs until the cluster has settled or an invariant is violated.
    pub(crate) fn run(&mut self) -> Result<(), Violation> {
        let mut steps = 0;
        while let Some(event) = self.kernel.schedule.next() {
            if steps == STEPS_MAX {
                let how = format!("{event:?} comes again and again");
                self.kernel.report_violation("the world doesn't go round in circles", how);
            }
            self.step(event);
            while let Some(node) = self.kernel.died.pop() {
                self.restart_later(node);
            }
            steps += 1;
            if let Some(broken) = self.kernel.broken.take() {
                return Err(broken);
            }
            if self.is_over {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Runs for `span`.
    pub(crate) fn run_for(&mut self, span: Duration) -> Result<(), Violation> {
        let until = self.kernel.now() + span;
        while let Some(event) = self.kernel.schedule.next_before(until) {
            self.step(event);
            while let Some(node) = self.kernel.died.pop() {
                self.restart_later(node);
            }
            if let Some(broken) = self.kernel.broken.take() {
                return Err(broken);
            }
        }
        Ok(())
    }

    fn step(&mut self, event: Event) {
        match event {
            Event::Packet { conn, side } => {
                let Kernel { network, schedule, nodes, .. } = &mut self.kernel;
                let is_up = |node: Node| {
                    let one = &nodes[usize::from(node.0)];
                    (one.up, one.host_up)
                };
                if let Some(arrival) = network.arrive(schedule, conn, side, is_up) {
                    self.arrived(arrival);
                }
            }
            Event::Told { conn, side } => {
                if let Some(node) = self.kernel.network.notify_end(conn, side) {
                    let packet = Packet::Closed;
                    let from = node;
                    self.arrived(Arrival { conn, node, from, packet, life: 0 });
                }
            }
            Event::Of { node, life, timer } => {
                let is = self.kernel.process(node);
                if !is.up || is.life != life {
                    return;
                }
                let event = Event::Of { node, life, timer };
                if let Some(Event::Of { timer, .. }) = self.kernel.hold_back(node, event) {
                    self.timer(node, &timer);
                }
            }
            Event::Arrived(arrival) => self.arrived(*arrival),
            Event::SentMessage(posted) => self.deliver_master_message(posted),
            Event::Container { host, launcher, container, step } => {
                let agent = &mut self.agents[host];
                if let Some(news) =
                    agent.launcher.step(&mut self.kernel, launcher, &container, step)
                {
                    agent.handle_launcher_event(&mut self.kernel, news);
                }
            }
            Event::CustomExecutor { host, container, act } => {
                self.agents[host].handle_executor_input(&mut self.kernel, &container, act);
            }
            Event::Start { node } => self.start(node),
            Event::Resume { node, life } => {
                if self.kernel.process(node).life == life && self.kernel.process(node).paused {
                    self.kernel.resume(node);
                    self.mark_reachable(node);
                }
            }
            Event::SimulationEvent(story) => self.handle_simulation_event(&story),
        }
    }

    /// A message between masters arrives or is lost.
    fn deliver_master_message(&mut self, posted: Box<SentMessage>) {
        let (from, to) = (posted.from, posted.to);
        let arrives = self.kernel.process(to).up && !self.kernel.network.is_blocked(from, to);
        posted.note(&mut self.kernel, arrives);
        if !arrives {
            // Sometimes the sender notices that the stream is broken.
            if let MasterMessage::Raft(message) = &posted.letter
                && self.kernel.chance.random_bool(0.3)
            {
                self.masters[usize::from(from.0)].member.lost(message);
            }
            return;
        }
        if let Some(Event::SentMessage(posted)) =
            self.kernel.hold_back(to, Event::SentMessage(posted))
        {
            let SentMessage { from, to, letter } = *posted;
            self.masters[usize::from(to.0)].hear(&mut self.kernel, from, letter);
        }
    }

    fn arrived(&mut self, arrival: Arrival) {
        let node = arrival.node;
        if !self.kernel.process(node).up {
            return;
        }
        let event = Event::Arrived(Box::new(arrival));
        let Some(Event::Arrived(arrival)) = self.kernel.hold_back(node, event) else { return };
        wire::note(&mut self.kernel, &arrival);
        let role = self.role(node);
        let kernel = &mut self.kernel;
        match role {
            Role::Master(index) => self.masters[index].arrived(kernel, *arrival),
            Role::Agent(index) => self.agents[index].arrived(kernel, *arrival),
            Role::Marathon => self.marathon.arrived(kernel, *arrival),
            Role::Jobs => self.jobs.as_mut().expect("it has a node").arrived(kernel, *arrival),
            Role::Batch(index) => self.batches[index].arrived(kernel, *arrival),
        }
    }

    fn timer(&mut self, node: Node, timer: &Timer) {
        if let Timer::LogTick(number) = timer {
            if !self.kernel.is_log_tick(*number) {
                return;
            }
            if self.masters_rest() {
                return self.kernel.log_sleeps();
            }
        }
        let role = self.role(node);
        let kernel = &mut self.kernel;
        match (timer, role) {
            (Timer::Turn, Role::Master(index)) => self.masters[index].turn(kernel),
            (Timer::Turn, Role::Agent(index)) => self.agents[index].turn(kernel),
            (Timer::Turn, Role::Marathon) => self.marathon.turn(kernel),
            (Timer::Wake(number), Role::Master(index)) => {
                let master = &mut self.masters[index];
                let gate = master.leads.as_mut().map(|leads| &mut leads.gate);
                if let Some(gate) = gate.filter(|gate| gate.is_deadline(*number)) {
                    gate.deadline_passed();
                    master.turn(kernel);
                }
            }
            (Timer::Wake(number), Role::Agent(index)) => {
                let agent = &mut self.agents[index];
                if let Some(gate) = agent.gate.as_mut().filter(|g| g.is_deadline(*number)) {
                    gate.deadline_passed();
                    agent.turn(kernel);
                }
            }
            (Timer::Wake(number), Role::Marathon) => {
                if let Some(gate) = self.marathon.gate.as_mut().filter(|g| g.is_deadline(*number)) {
                    gate.deadline_passed();
                    self.marathon.turn(kernel);
                }
            }
            (Timer::Synced, Role::Marathon) => self.marathon.synced(kernel),
            (Timer::Synced, Role::Agent(index)) => self.agents[index].synced(kernel),
            (timer, Role::Agent(index)) => self.agents[index].timer(kernel, timer),
            (timer, Role::Jobs) => self.jobs.iter_mut().for_each(|jobs| jobs.timer(kernel, timer)),
            (timer, Role::Marathon) => self.marathon.timer(kernel, timer),
            (timer, Role::Batch(index)) => self.batches[index].timer(kernel, timer),
            (timer, Role::Master(index)) => self.masters[index].timer(kernel, timer),
        }
    }

    pub(crate) fn role(&self, node: Node) -> Role {
        let number = usize::from(node.0);
        let (masters, agents) = (self.masters.len(), self.agents.len());
        match number.checked_sub(masters) {
            None => Role::Master(number),
            Some(number) if number < agents => Role::Agent(number),
            Some(number) if number == agents => Role::Marathon,
            Some(number) if number > agents + self.batches.len() => Role::Jobs,
            Some(number) => Role::Batch(number - agents - 1),
        }
    }

    fn start(&mut self, node: Node) {
        if self.kernel.process(node).up {
            return;
        }
        // Its supervisor retries until there is room. An agent has reserved space.
        if self.kernel.process(node).disk_full && !matches!(self.role(node), Role::Agent(_)) {
            return self.restart_later(node);
        }
        let now = self.kernel.now();
        let process = self.kernel.process_mut(node);
        process.up = true;
        process.host_up = true;
        process.life += 1;
        process.paused = false;
        self.mark_reachable(node);
        self.kernel
            .trace
            .note(now, 1 + u64::from(node.0), b"start", || format!("process {} starts", node.0));
        let role = self.role(node);
        let kernel = &mut self.kernel;
        match role {
            Role::Master(index) => self.masters[index].start(kernel),
            Role::Agent(index) => self.agents[index].start(kernel),
            Role::Marathon => self.marathon.start(kernel),
            Role::Jobs => self.jobs.iter_mut().for_each(|jobs| jobs.start(kernel)),
            Role::Batch(index) => self.batches[index].start(kernel),
        }
    }

    /// Ends a process.
    pub(crate) fn kill(&mut self, node: Node, power_lost: bool) {
        if !self.kernel.process(node).up && !power_lost {
            return;
        }
        let now = self.kernel.now();
        self.kernel.trace.note(now, 1 + u64::from(node.0), b"end", || {
            format!("process {} ends, power lost: {power_lost}", node.0)
        });
        let role = self.role(node);
        let kernel = &mut self.kernel;
        kernel.wake_log();
        match role {
            Role::Master(index) => self.masters[index].crash(kernel),
            Role::Agent(index) if power_lost => self.agents[index].power_lost(kernel),
            Role::Agent(index) => self.agents[index].crash(kernel),
            Role::Marathon => self.marathon.crash(kernel),
            Role::Jobs => self.jobs.iter_mut().for_each(|jobs| jobs.crash(kernel)),
            Role::Batch(index) => self.batches[index].crash(),
        }
        let process = self.kernel.process_mut(node);
        process.up = false;
        process.host_up = !power_lost;
        process.dies_after = None;
        let Kernel { network, schedule, .. } = &mut self.kernel;
        network.process_gone(schedule, node, !power_lost);
        // Events that waited for a paused process are void.
        self.kernel.resume(node);
    }

    /// Messages of this process can arrive from now on.
    pub(crate) fn mark_reachable(&mut self, node: Node) {
        self.kernel.process_mut(node).silent_since = None;
        if matches!(self.role(node), Role::Master(_)) {
            self.master_awake = self.kernel.now();
        }
    }

    /// Ends a process and schedules its restart.
    pub(crate) fn restart_later(&mut self, node: Node) {
        self.kill(node, false);
        let wait = match self.chance.random_range(0..10) {
            0..6 => Duration::from_millis(self.chance.random_range(20..3_000)),
            6..9 => Duration::from_secs(self.chance.random_range(3..40)),
            _ => Duration::from_secs(self.chance.random_range(40..150)),
        };
        let at = self.kernel.now() + wait;
        self.kernel.schedule.at(at, Event::Start { node });
    }

    fn handle_simulation_event(&mut self, story: &SimulationEvent) {
        match story {
            SimulationEvent::Fault if self.kernel.injects_faults => self.inject_fault(),
            SimulationEvent::User if self.kernel.injects_faults => self.make_request(),
            SimulationEvent::Fault | SimulationEvent::User => {}
            SimulationEvent::Endpoints => self.take_endpoint_turn(),
            SimulationEvent::Volumes => self.take_volume_turn(),
            SimulationEvent::StopFaults => self.stop_faults(),
            SimulationEvent::Inspect => self.inspect(),
            SimulationEvent::WindDown => {
                self.batches.iter_mut().for_each(|batch| batch.winding_down = true);
            }
            other => self.end_fault(other),
        }
    }

    /// Stops injecting faults.
    fn stop_faults(&mut self) {
        let now = self.kernel.now();
        self.kernel.injects_faults = false;
        self.peace_since = Some(now);
        self.end_all_faults();
        self.kernel
            .schedule
            .at(now + WIND_DOWN_AFTER, Event::SimulationEvent(SimulationEvent::WindDown));
        self.kernel
            .schedule
            .at(now + INSPECT_EVERY, Event::SimulationEvent(SimulationEvent::Inspect));
    }

    /// Checks whether the cluster has settled. Two successive checks must succeed.
    fn inspect(&mut self) {
        let now = self.kernel.now();
        for leads in self.masters.iter().filter_map(|master| master.leads.as_ref()) {
            leads.check(&mut self.kernel);
        }
        self.undo_orders();
        self.resume_deployments();
        self.send_stopped_again();
        self.wipe_lost_volumes();
        self.repair_ordered_apps();
        match convergence::find_unsettled(self) {
            None => self.at_rest += 1,
            Some(unsettled) => {
                self.at_rest = 0;
                self.unsettled = unsettled;
            }
        }
        if self.at_rest >= 2 {
            self.is_over = true;
            return;
        }
        let peace = self.peace_since.map_or(Duration::ZERO, |since| now.since(since));
        if peace > SETTLE_MAX {
            let unsettled = std::mem::take(&mut self.unsettled);
            return self.kernel.report_violation("when faults stop, all comes to rest", unsettled);
        }
        self.kernel
            .schedule
            .at(now + INSPECT_EVERY, Event::SimulationEvent(SimulationEvent::Inspect));
    }
}

/// The role of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Master(usize),
    Agent(usize),
    Marathon,
    Batch(usize),
    Jobs,
}
