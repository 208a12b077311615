//! An agent's process: its connection to the master and its launcher, around the real core.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use meros_agent::Host;
use meros_agent_core::checks::{Answer, How, Probe};
use meros_agent_core::effect::Launch;
use meros_agent_core::input::{ContainerEvent, FromMaster, Input, Reply, Room};
use meros_agent_core::view::View;
use meros_agent_core::{Agent, Config, Effect, Record};
use meros_proto::attributes::Attributes;
use meros_proto::containers::RuntimeKind;
use meros_proto::ids::ContainerId;
use meros_proto::machine::{Core, Outputs};
use meros_proto::resources::{Resources, Role};
use meros_proto::time::Timestamp;
use rand::RngExt;

use super::executors::ExecutorStreams;
use super::gate::{Gate, Released};
use super::launcher::{Launcher, LauncherEvent};
use super::leader_search::LeaderSearch;
use crate::disk::Log;
use crate::kernel::Kernel;
use crate::network::{Arrival, ConnId, Node, Packet};
use crate::schedule::Timer;
use crate::volumes::HostVolumes;
use crate::wire::link::{self, ToAgent};

/// Superfluous records at which the log is rewritten. The real agent waits for more.
const SURPLUS_MAX: usize = 120;
const HELLO_WITHIN: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Link {
    /// Waits before the next attempt.
    Down,
    /// Hello was sent.
    Greeting(ConnId),
    Up {
        conn: ConnId,
        session: u64,
    },
}

/// An agent, running or not, and its host.
#[derive(Debug)]
pub(crate) struct AgentProcess {
    pub(crate) node: Node,
    pub(crate) index: usize,
    pub(crate) gate: Option<Gate<Agent>>,
    pub(crate) launcher: Launcher,
    log: Log,
    /// The state as the log has it.
    reader: Option<Agent>,
    surplus: usize,
    pub(crate) host: Host,
    boots: u32,
    link: Link,
    sessions: u64,
    search: Option<LeaderSearch>,
    told_room: Room,
    /// Checks of tasks that are not answered yet.
    looks: BTreeMap<u64, Probe>,
    pub(super) talk: ExecutorStreams,
    /// Containers for which URIs are being fetched.
    fetches: BTreeSet<ContainerId>,
    pub(crate) volumes: HostVolumes,
}

impl AgentProcess {
    pub(crate) fn new(index: usize, node: Node, resources: &str) -> Self {
        Self {
            node,
            index,
            gate: None,
            launcher: Launcher::new(index),
            log: Log::default(),
            reader: None,
            surplus: 0,
            host: host(index, resources),
            boots: 0,
            link: Link::Down,
            sessions: 0,
            search: None,
            told_room: Room::Plenty,
            looks: BTreeMap::new(),
            talk: ExecutorStreams::default(),
            fetches: BTreeSet::new(),
            volumes: HostVolumes::default(),
        }
    }

    pub(crate) fn start(&mut self, kernel: &mut Kernel) {
        let records: Vec<Record> = match self.log.read() {
            Ok(records) => records,
            Err(error) => {
                return kernel.report_violation("what is stored can be read again", error);
            }
        };
        let reader = Agent::recover(Config::default(), [0; 32], records.clone());
        if !records.is_empty() {
            self.log.replace(&reader.records());
        }
        self.reader = Some(reader);
        self.surplus = 0;
        let resources = self.host.resources.clone();
        let config = Config { resources, ..Config::default() };
        let mut core = Agent::recover(config, kernel.chance.random(), records);
        // A job needs an image to have a volume.
        core.add_runtime(RuntimeKind::Docker);
        let mut gate = Gate::new(self.node, core, Record::may_be_late);
        self.launcher.forget_kills(kernel);
        let found = self.launcher.found(kernel);
        self.volumes.users.retain(|id, _| found.iter().any(|it| it.0 == *id));
        if !found.is_empty() {
            kernel.counts.add("agent started and found containers");
        }
        let boot_id = self.host.boot_id.clone();
        gate.feed(kernel, Input::Start { boot_id, found });
        self.gate = Some(gate);
        self.host.incarnation = format!("life-{}", kernel.process(self.node).life);
        self.looks.clear();
        self.fetches.clear();
        self.link = Link::Down;
        self.sessions = 0;
        self.search = Some(LeaderSearch::new(kernel));
        self.told_room = Room::Plenty;
        self.report_disk_space(kernel);
        kernel.after(Duration::from_millis(1), self.node, Timer::LinkRetry);
    }

    /// The process dies and loses everything that was not on disk.
    pub(crate) fn crash(&mut self, kernel: &mut Kernel) {
        let Some(gate) = self.gate.take() else { return };
        let records = gate.crash(kernel);
        self.stored(kernel, records);
        self.link = Link::Down;
        self.launcher.agent_is_gone(kernel);
    }

    /// The host loses its power, and with it all containers.
    pub(crate) fn power_lost(&mut self, kernel: &mut Kernel) {
        self.crash(kernel);
        self.launcher.power_lost(kernel);
        self.boots += 1;
        self.host.boot_id = format!("boot-{}-{}", self.index, self.boots);
    }

    /// The launcher is killed.
    pub(crate) fn launcher_killed(&mut self, kernel: &mut Kernel) {
        for news in self.launcher.killed(kernel, self.gate.is_some()) {
            self.handle_launcher_event(kernel, news);
        }
    }

    /// Passes an event of the launcher on to the core.
    pub(crate) fn handle_launcher_event(
        &mut self,
        kernel: &mut Kernel,
        (container, event): LauncherEvent,
    ) {
        self.feed(kernel, Input::Container(container, event));
    }

    /// An operator stops the agent for good.
    pub(crate) fn stop(&mut self, kernel: &mut Kernel) {
        self.feed(kernel, Input::Stop);
    }

    pub(crate) fn feed(&mut self, kernel: &mut Kernel, input: Input) {
        if let Some(gate) = &mut self.gate {
            gate.feed(kernel, input);
        }
    }

    /// Tells the core whether the disk has room.
    pub(crate) fn report_disk_space(&mut self, kernel: &mut Kernel) {
        let room = if kernel.process(self.node).disk_full { Room::Reserve } else { Room::Plenty };
        if self.told_room != room {
            self.told_room = room;
            self.feed(kernel, Input::Disk(room));
        }
    }

    pub(crate) fn arrived(&mut self, kernel: &mut Kernel, arrival: Arrival) {
        let Arrival { conn, packet, .. } = arrival;
        match (packet, self.link) {
            (Packet::Link(bytes), Link::Greeting(mine)) if mine == conn => {
                match link::from_master(&bytes) {
                    Ok(ToAgent::Hello) => {
                        self.check_kills_are_repeated(kernel);
                        self.sessions += 1;
                        let session = self.sessions;
                        self.link = Link::Up { conn, session };
                        self.feed(kernel, Input::LinkUp { session });
                    }
                    other => {
                        kernel.report_violation("every message makes sense", format!("{other:?}"));
                    }
                }
            }
            (Packet::NoLink(leader), Link::Greeting(mine)) if mine == conn => {
                kernel.counts.add("an agent was sent to another master");
                let refers = |search: &mut LeaderSearch| search.masters.refer(leader);
                match self.search.as_mut().is_some_and(refers) {
                    true => self.look_for_master(kernel),
                    false => self.retry(kernel),
                }
            }
            (Packet::Link(bytes), Link::Up { conn: mine, session }) if mine == conn => {
                match link::from_master(&bytes) {
                    Ok(ToAgent::Told(message)) => {
                        self.handle_master_message(kernel, conn, session, *message);
                    }
                    Ok(ToAgent::Masters(all)) => {
                        if let Some(search) = &mut self.search {
                            search.masters.say(all);
                        }
                    }
                    Ok(ToAgent::Hello) => {}
                    Err(why) => kernel.report_violation("every message makes sense", why),
                }
            }
            (Packet::Closed | Packet::Refused, _) => self.broke(kernel, conn),
            _ => {}
        }
    }

    fn handle_master_message(
        &mut self,
        kernel: &mut Kernel,
        conn: ConnId,
        session: u64,
        message: FromMaster,
    ) {
        if let Some((rule, how)) =
            kernel.truth.log.record_message_to_agent(self.index, conn, &message)
        {
            kernel.report_violation(rule, how);
        }
        if let Some(search) = &mut self.search {
            search.registered |= matches!(message, FromMaster::Registered { .. });
            search.refused |= matches!(message, FromMaster::Refused { .. });
        }
        self.feed(kernel, Input::FromMaster { session, message });
    }

    /// By the time of its first connection, a restarted agent must have repeated the kills of its
    /// earlier life.
    fn check_kills_are_repeated(&self, kernel: &mut Kernel) {
        let is_idle = self.gate.as_ref().is_some_and(Gate::is_idle);
        if is_idle
            && self.sessions == 0
            && let Some(key) = self.launcher.find_unkilled(kernel)
        {
            let how = format!("{key} runs on though its end was asked for");
            kernel.report_violation("a kill outlives the agent", how);
        }
    }

    fn broke(&mut self, kernel: &mut Kernel, conn: ConnId) {
        match self.link {
            Link::Greeting(mine) if mine == conn => self.retry(kernel),
            Link::Up { conn: mine, session } if mine == conn => {
                self.feed(kernel, Input::LinkDown { session });
                self.retry(kernel);
            }
            _ => {}
        }
    }

    fn retry(&mut self, kernel: &mut Kernel) {
        self.link = Link::Down;
        let wait = self.search.as_mut().map_or(Duration::ZERO, LeaderSearch::wait);
        kernel.after(wait, self.node, Timer::LinkRetry);
    }

    fn look_for_master(&mut self, kernel: &mut Kernel) {
        let Some(search) = &mut self.search else { return };
        let master = search.next();
        let lost = search.masters.lost().map(str::to_owned);
        let conn = kernel.open(self.node, master, Packet::Knock { hello: link::hello(), lost });
        self.link = Link::Greeting(conn);
        kernel.after(HELLO_WITHIN, self.node, Timer::HelloOverdue(conn));
    }

    pub(crate) fn timer(&mut self, kernel: &mut Kernel, timer: &Timer) {
        match timer {
            Timer::LinkRetry if self.link == Link::Down => self.look_for_master(kernel),
            Timer::HelloOverdue(conn) if self.link == Link::Greeting(*conn) => {
                kernel.close(*conn, self.node);
                self.retry(kernel);
            }
            Timer::Fetched(container) if self.fetches.remove(container) => {
                let event = match kernel.injects_faults && kernel.chance.random_bool(0.1) {
                    true => ContainerEvent::LaunchFailed { message: "not found".to_owned() },
                    false => ContainerEvent::Prepared,
                };
                self.handle_launcher_event(kernel, (container.clone(), event));
            }
            Timer::Probed(probe) => {
                let Some(probe) = self.looks.remove(probe) else { return };
                let answer = check_result(kernel, &probe);
                self.feed(kernel, Input::Checked { probe: probe.id, answer });
            }
            _ => {}
        }
    }

    pub(crate) fn turn(&mut self, kernel: &mut Kernel) {
        let Some(gate) = &mut self.gate else { return };
        let released = gate.turn(kernel);
        if let Some(broken) = gate.core.broken_invariant() {
            kernel.report_violation("an agent's books hold together", broken.to_string());
        }
        self.release(kernel, released);
    }

    pub(crate) fn synced(&mut self, kernel: &mut Kernel) {
        let released = self.gate.as_mut().and_then(Gate::synced);
        self.release(kernel, released);
        let released = self.gate.as_mut().and_then(|gate| gate.go_on(kernel));
        self.release(kernel, released);
        self.report_disk_space(kernel);
    }

    fn release(&mut self, kernel: &mut Kernel, released: Option<Released<Agent>>) {
        let Some(Released { records, effects }) = released else { return };
        self.stored(kernel, records);
        for effect in effects {
            if !kernel.survives_effect(self.node) {
                return;
            }
            self.perform(kernel, effect);
        }
    }

    fn stored(&mut self, kernel: &mut Kernel, records: Vec<Record>) {
        self.log.append(&records);
        self.surplus += records.len();
        for record in records {
            if let Some((rule, how)) = kernel.truth.agent_stored(self.index, &record) {
                kernel.report_violation(rule, how);
            }
            if let Record::Admitted(id) = &record {
                self.volumes.agent = Some(id.clone());
            }
            if let Some(reader) = &mut self.reader {
                reader.replay(record);
            }
        }
        if self.surplus > SURPLUS_MAX
            && let Some(reader) = &self.reader
        {
            self.log.replace(&reader.records());
            self.surplus = 0;
            kernel.counts.add("an agent's log was shortened");
        }
    }

    fn perform(&mut self, kernel: &mut Kernel, effect: Effect) {
        const RULE: &str = "no effect leaves before its record";
        match effect {
            Effect::ToMaster { session, message } => {
                if let Some((rule, how)) = kernel.truth.check_agent_message(self.index, &message) {
                    kernel.report_violation(rule, how);
                }
                if let Link::Up { conn, session: up } = self.link
                    && session == up
                {
                    let bytes = link::to_master(&self.host, message);
                    kernel.send(conn, self.node, Packet::Link(bytes));
                }
            }
            Effect::Disconnect { session, .. } => {
                if let Link::Up { conn, session: up } = self.link
                    && session == up
                {
                    kernel.counts.add("agent gave up a silent master");
                    kernel.close(conn, self.node);
                    self.feed(kernel, Input::LinkDown { session });
                    self.retry(kernel);
                }
            }
            Effect::Prepare(launch) if self.volumes.prepare(&launch) => {}
            Effect::Prepare(launch) => self.fetch(kernel, launch.container),
            Effect::PrepareExecutor(launch) => self.fetch(kernel, launch.container),
            Effect::Launch(launch) => self.launch(kernel, &launch),
            Effect::LaunchExecutor(launch) => self.launch_executor(kernel, &launch),
            Effect::UpdateExecutor(_) => {}
            Effect::ToExecutor { stream, event } => self.tell_executor(kernel, stream, event),
            Effect::CloseExecutor { stream } => self.close_executor(kernel, stream),
            Effect::Answer(answer, result) => self.answer(kernel, answer, result),
            Effect::Kill { container, grace } => {
                if let Some(key) = kernel.truth.tasks.is_killed_unrecorded(&container) {
                    kernel
                        .report_violation(RULE, format!("{key} is killed, which is not on record"));
                }
                if let Some((rule, how)) = kernel.truth.executors.check_kill(&container) {
                    kernel.report_violation(rule, how);
                }
                if self.fetches.remove(&container) || self.volumes.interrupt(&container) {
                    let message = "it was stopped".to_owned();
                    let event = ContainerEvent::LaunchFailed { message };
                    self.handle_launcher_event(kernel, (container, event));
                } else {
                    self.launcher.kill(kernel, &container, grace);
                }
            }
            Effect::Check(probe) => {
                let wait = kernel.micros(500..400_000);
                kernel.after(wait, self.node, Timer::Probed(probe.id.number));
                self.looks.insert(probe.id.number, probe);
            }
            Effect::Conclude(_) => unreachable!("its core is not set up to ask for that"),
            Effect::Forget(container) => {
                if let Some(how) = kernel.truth.tasks.may_not_be_forgotten(&container) {
                    kernel.report_violation(RULE, how);
                }
                if let Some((rule, how)) = kernel.truth.executors.check_forget(&container) {
                    kernel.report_violation(rule, how);
                }
                self.launcher.forget(&container);
                self.volumes.users.remove(&container);
            }
            // Its containers join no network, and their images have no volumes.
            Effect::Readiness { .. } | Effect::KeepVolumes { .. } => {}
            Effect::CreateVolume { .. } => kernel.counts.add("a volume was created"),
            Effect::DestroyVolume(_) => kernel.counts.add("a volume was destroyed"),
            Effect::Reply(reply, view) => reply.send(*view),
            Effect::Log(_, text) => {
                let now = kernel.now();
                if kernel.trace.is_shown() {
                    let host = self.index;
                    kernel.trace.note(now, 0, &[], || format!("agent {host}: {text}"));
                }
            }
            Effect::Stopped(outcome) => {
                if let Err(why) = outcome {
                    kernel.report_violation("no agent gives up", why);
                }
                if let Some(key) = self.launcher.running().next() {
                    let how = format!("{key} runs on host {}, whose agent has left", self.index);
                    kernel.report_violation("who leaves leaves nothing behind", how);
                }
                kernel.counts.add("agent was stopped in order");
                kernel.died.push(self.node);
            }
        }
    }

    fn fetch(&mut self, kernel: &mut Kernel, container: ContainerId) {
        kernel.counts.add("something was fetched for a task");
        let wait = kernel.micros(1_000..5_000_000);
        kernel.after(wait, self.node, Timer::Fetched(container.clone()));
        self.fetches.insert(container);
    }

    fn launch(&mut self, kernel: &mut Kernel, launch: &Launch) {
        if !kernel.truth.tasks.is_accepted(&launch.container) {
            let how = format!("{} is started and not on record", launch.task.key);
            kernel.report_violation("no effect leaves before its record", how);
        }
        let twice =
            kernel.truth.tasks.record_launch(self.index, &launch.task.key, &launch.container);
        if let Some(how) = twice {
            kernel.report_violation("no task runs twice", how);
        }
        self.launcher.launch(kernel, launch);
    }

    /// Reads the core's state, bypassing the write-ahead rule: for checks only.
    pub(crate) fn look(&mut self, kernel: &Kernel) -> Option<View> {
        let gate = self.gate.as_mut()?;
        let taken = Arc::new(Mutex::new(None));
        let taker = Arc::clone(&taken);
        let reply = Reply::new(move |view| *taker.lock().expect("nobody panics") = Some(view));
        let mut out = Outputs::default();
        let caller = meros_proto::caller::Caller::default();
        let now = kernel.read_clock(self.node);
        gate.core.handle(now, Input::View { caller, reply }, &mut out);
        for effect in out.effects {
            if let Effect::Reply(reply, view) = effect {
                reply.send(*view);
            }
        }
        taken.lock().expect("nobody panics").take()
    }
}

fn host(index: usize, resources: &str) -> Host {
    let rack = format!("rack:r{}", index % 2);
    let number = u8::try_from(1 + index).expect("a handful of hosts");
    Host {
        number: 1,
        hostname: format!("host{index}"),
        address: ([10, 0, 0, number], 5051).into(),
        resources: Resources::parse(resources, &Role::star()).expect("they are resources"),
        attributes: Attributes::parse(&rack).expect("it is an attribute"),
        domain: None,
        work_dir: PathBuf::new(),
        boot_id: format!("boot-{index}-0"),
        incarnation: String::new(),
        started: Timestamp::default(),
        flags: Arc::new([]),
    }
}

/// The result of a health check: healthy, except while faults are injected.
fn check_result(kernel: &mut Kernel, probe: &Probe) -> Answer {
    let bad = kernel.injects_faults && kernel.chance.random_bool(0.08);
    match (&probe.how, bad) {
        (_, true) if kernel.chance.random_bool(0.3) => Answer::Failed("timed out".to_owned()),
        (How::Command | How::Exec(_), bad) => Answer::Exited(i32::from(bad)),
        (How::Http { .. }, bad) => Answer::Http(if bad { 500 } else { 200 }),
        (How::Tcp { .. }, bad) => Answer::Tcp(!bad),
    }
}
