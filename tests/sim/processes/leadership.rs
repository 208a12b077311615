//! The leading master: connections of agents, streams and calls of schedulers, around the real
//! core.

use std::collections::BTreeMap;
use std::time::Duration;

use meros_agent_core::task::TaskKey;
use meros_master_core::registry::PriorityClass;
use meros_master_core::registry::State;
use meros_master_core::registry::ops::PriorityClassSet;
use meros_master_core::{
    AgentMessage, AgentOrder, Answer, Call, Config, Effect, Input, LinkRef, MaintenanceOrder,
    Master, ReplyTo, SchedulerCall, Snapshot, StreamRef, Subscribe, WatcherRef,
};
use meros_proto::caller::Caller;
use meros_proto::ids::{AgentId, FrameworkId, MasterId, StreamId};
use meros_proto::machine::{Core, Outputs};
use meros_proto::subscription::Attempt;
use meros_proto::v1;
use meros_services::readiness::Report;
use prost::Message;
use rand::RngExt;
use std::sync::Arc;

use super::gate::{Gate, Released};
use crate::endpoints::News;
use crate::invariants::kills::KillWatch;
use crate::invariants::offers::OfferWatch;
use crate::kernel::Kernel;
use crate::network::{Arrival, ConnId, Header, Node, Packet};
use crate::wire::{link, scheduler};

/// What a connection is used for.
#[derive(Debug, Clone, Copy)]
enum ConnectionUse {
    Link(LinkRef),
    Stream(StreamRef),
    Calls,
}

/// The state of a master while it leads.
#[derive(Debug)]
pub(crate) struct Leadership {
    pub(crate) node: Node,
    pub(crate) term: u64,
    pub(crate) gate: Gate<Master>,
    /// The addresses of all masters.
    masters: Vec<String>,
    numbers: u64,
    conns: BTreeMap<ConnId, ConnectionUse>,
    links: BTreeMap<LinkRef, ConnId>,
    streams: BTreeMap<StreamRef, ConnId>,
    calls: BTreeMap<ReplyTo, (ConnId, u64)>,
    /// Frameworks whose removal an operator has requested, by the number of the request.
    teardowns: BTreeMap<ReplyTo, FrameworkId>,
    /// Orders about agents, likewise.
    orders: BTreeMap<ReplyTo, (AgentId, AgentOrder)>,
    /// Reports of readiness in calls that the core hasn't answered.
    reports: BTreeMap<ReplyTo, (FrameworkId, Report)>,
    /// What waits for the endpoint table. `None` in runs without one.
    pub(crate) news: Option<Vec<News>>,
    offers: OfferWatch,
    kills: KillWatch,
    turns: u64,
    /// The last committed entry that was not reported to the core yet.
    pub(super) untold: Option<u64>,
}

impl Leadership {
    /// Starts to lead in `term`, with the registry as of then.
    pub(crate) fn begin(
        kernel: &mut Kernel,
        (node, term): (Node, u64),
        registry: State,
        masters: Vec<String>,
        agent_reregister_timeout: Duration,
    ) -> Self {
        let id = MasterId::parse(&format!("m{}-{term}", node.0));
        let id = id.expect("a letter, numbers and a dash are an id");
        let config = Config { agent_reregister_timeout, ..Config::new(id) };
        let now = kernel.read_clock(node);
        let core = Master::new(now, config, kernel.chance.random(), registry);
        let mut gate = Gate::without_disk(node, core);
        gate.schedule_turn(kernel);
        Self {
            node,
            term,
            gate,
            masters,
            numbers: 0,
            conns: BTreeMap::new(),
            links: BTreeMap::new(),
            streams: BTreeMap::new(),
            calls: BTreeMap::new(),
            teardowns: BTreeMap::new(),
            orders: BTreeMap::new(),
            reports: BTreeMap::new(),
            news: kernel.truth.endpoints.is_some().then(Vec::new),
            offers: OfferWatch::default(),
            kills: KillWatch::default(),
            turns: 0,
            untold: None,
        }
    }

    /// Another master leads: no more effects are released.
    pub(crate) fn lose(self, kernel: &mut Kernel) {
        for (conn, number) in self.calls.into_values() {
            let text = "the master is stopping".to_owned();
            let answer = Packet::Answer { number, status: 503, header: Header::Nothing, text };
            kernel.send(conn, self.node, answer);
        }
        for (conn, carries) in self.conns {
            if !matches!(carries, ConnectionUse::Calls) {
                kernel.close(conn, self.node);
            }
        }
    }

    fn number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    /// Sends agents the addresses of all masters.
    pub(crate) fn tell_masters(&mut self, kernel: &mut Kernel, masters: Vec<String>) {
        if self.masters != masters {
            self.masters = masters;
            for conn in self.links.values() {
                let masters = link::masters(self.masters.clone());
                kernel.send(*conn, self.node, Packet::Link(masters));
            }
        }
    }

    pub(crate) fn arrived(&mut self, kernel: &mut Kernel, arrival: Arrival) {
        let Arrival { conn, from, packet, life, .. } = arrival;
        let input = match (packet, self.conns.get(&conn).copied()) {
            (Packet::Knock { hello, .. }, None) => {
                let link = LinkRef(self.number());
                self.conns.insert(conn, ConnectionUse::Link(link));
                self.links.insert(link, conn);
                kernel.truth.log.record_connection(conn, self.term);
                kernel.send(conn, self.node, Packet::Link(link::hello_back()));
                kernel.send(conn, self.node, Packet::Link(link::masters(self.masters.clone())));
                link::from_agent(&hello, link)
            }
            (Packet::Link(bytes), Some(ConnectionUse::Link(link))) => {
                link::from_agent(&bytes, link)
            }
            (Packet::Subscribe { attempt, body }, None) => {
                kernel.subscribes(from, life);
                self.subscribe(kernel, conn, attempt, &body).map(Some)
            }
            (Packet::Call { number, stream_id, body }, _) => {
                self.conns.insert(conn, ConnectionUse::Calls);
                self.call(conn, number, stream_id, &body).map(Some)
            }
            (Packet::Closed | Packet::Refused, _) => Ok(self.closed(conn)),
            // The message is for a connection that this process has closed already.
            _ => Ok(None),
        };
        match input {
            Ok(Some(input)) => self.feed(kernel, input),
            Ok(None) => {}
            Err(why) => kernel.report_violation("every message makes sense", why),
        }
    }

    /// A connection broke.
    pub(crate) fn connection_broke(&mut self, kernel: &mut Kernel, conn: ConnId) {
        if let Some(input) = self.closed(conn) {
            self.feed(kernel, input);
        }
    }

    fn closed(&mut self, conn: ConnId) -> Option<Input> {
        match self.conns.remove(&conn)? {
            ConnectionUse::Link(link) => {
                self.links.remove(&link);
                Some(Input::AgentLinkClosed { link })
            }
            ConnectionUse::Stream(stream) => {
                self.streams.remove(&stream);
                Some(Input::StreamClosed { stream })
            }
            ConnectionUse::Calls => None,
        }
    }

    fn subscribe(
        &mut self,
        kernel: &mut Kernel,
        conn: ConnId,
        attempt: Attempt,
        body: &[u8],
    ) -> Result<Input, String> {
        let (framework_id, framework) = scheduler::subscribe(body)?;
        let stream = StreamRef(self.number());
        self.conns.insert(conn, ConnectionUse::Stream(stream));
        self.streams.insert(stream, conn);
        let stream_id = format!("stream-{}-{}-{}", self.node.0, self.term, stream.0);
        let answer = Packet::Answer {
            number: 0,
            status: 200,
            header: Header::StreamId(stream_id.clone()),
            text: String::new(),
        };
        kernel.send(conn, self.node, answer);
        Ok(Input::Subscribe(Box::new(Subscribe {
            may_claim: false,
            caller: Caller::default(),
            stream,
            stream_id: StreamId::parse(&stream_id).expect("letters, digits and dashes are an id"),
            attempt: Some(attempt),
            framework_id,
            framework,
        })))
    }

    fn call(
        &mut self,
        conn: ConnId,
        number: u64,
        stream_id: String,
        body: &[u8],
    ) -> Result<Input, String> {
        let (framework, call) = scheduler::call(body)?;
        let reply = ReplyTo(self.number());
        self.calls.insert(reply, (conn, number));
        if self.news.is_some()
            && matches!(call, SchedulerCall::Request | SchedulerCall::Extension(_))
        {
            self.reports.insert(reply, (framework.clone(), scheduler::readiness(body)));
        }
        let stream_id = Some(stream_id);
        let (caller, reply) = (Caller::default(), Some(reply));
        Ok(Input::Call(Box::new(Call { caller, reply, framework, stream_id, call })))
    }

    /// Asks the core for a snapshot and its later changes.
    pub(crate) fn watch(&mut self, kernel: &mut Kernel) {
        self.feed(kernel, Input::Watch { watcher: WatcherRef(0) });
    }

    fn announce(&mut self, kernel: &mut Kernel, item: News) {
        match &mut self.news {
            Some(news) => news.push(item),
            None => kernel.report_violation("only watchers get changes", "there is none"),
        }
    }

    /// An operator removes a framework.
    pub(crate) fn tear_down(&mut self, kernel: &mut Kernel, framework: FrameworkId) {
        let reply = ReplyTo(self.number());
        self.teardowns.insert(reply, framework.clone());
        let caller = Caller::default();
        self.feed(kernel, Input::OperatorTeardown { caller, reply, framework });
    }

    /// An operator gives an order about an agent.
    pub(crate) fn order(&mut self, kernel: &mut Kernel, agent: AgentId, order: AgentOrder) {
        let reply = ReplyTo(self.number());
        self.orders.insert(reply, (agent.clone(), order.clone()));
        let caller = Caller::default();
        self.feed(kernel, Input::OrderAgent { caller, reply, agent, order });
    }

    /// An operator schedules, starts or ends maintenance.
    pub(crate) fn maintain(&mut self, kernel: &mut Kernel, order: MaintenanceOrder) {
        let reply = ReplyTo(self.number());
        kernel.counts.add("operator maintained machines");
        self.feed(kernel, Input::Maintain { caller: Caller::default(), reply, order });
    }

    /// An operator sets a priority class.
    pub(crate) fn set_priority_class(
        &mut self,
        kernel: &mut Kernel,
        name: &str,
        class: PriorityClass,
    ) {
        let (caller, reply) = (Caller::default(), ReplyTo(self.number()));
        let change = PriorityClassSet { name: name.to_owned(), class: Some(class) };
        self.feed(kernel, Input::SetPriorityClass { caller, reply, change });
    }

    fn feed(&mut self, kernel: &mut Kernel, input: Input) {
        let now = kernel.read_clock(self.node).mono;
        self.offers.record_input(now, &input);
        match &input {
            Input::AgentRegister(register) => self.kills.record_registration(register),
            Input::Call(call) => self.asked_to_kill(kernel, call),
            _ => {}
        }
        self.gate.feed(kernel, input);
    }

    fn asked_to_kill(&mut self, kernel: &mut Kernel, call: &Call) {
        let (SchedulerCall::Kill { task, .. }, Some(reply)) = (&call.call, call.reply) else {
            return;
        };
        let known = self.look(kernel);
        let known = known.iter().flat_map(|snapshot| &snapshot.frameworks);
        let mut own = known.filter(|framework| framework.id == call.framework);
        if let Some(known) = own.find_map(|framework| framework.tasks.get(task)) {
            let key = TaskKey { framework: call.framework.clone(), task: task.clone() };
            self.kills.record_kill(reply, key, known.agent.clone());
        }
    }

    /// Lets the core take a turn. `registry` is what this master has applied.
    pub(crate) fn turn(&mut self, kernel: &mut Kernel, registry: &State) {
        let released = self.gate.turn(kernel);
        self.turns += 1;
        if self.turns.is_multiple_of(kernel.truth.look_every) {
            self.check(kernel);
        }
        self.release(kernel, registry, released);
    }

    /// Checks the core's whole state.
    pub(crate) fn check(&self, kernel: &mut Kernel) {
        if let Some(broken) = self.gate.core.broken_invariant() {
            kernel.report_violation(
                "free, offered and used add up in the master's books",
                broken.to_string(),
            );
        }
    }

    /// The pending operations are committed.
    pub(crate) fn committed(&mut self, kernel: &mut Kernel, registry: &State) {
        let released = self.gate.synced();
        self.release(kernel, registry, released);
        self.go_on(kernel, registry);
    }

    /// Releases effects that had to wait.
    pub(crate) fn go_on(&mut self, kernel: &mut Kernel, registry: &State) {
        let released = self.gate.go_on(kernel);
        self.release(kernel, registry, released);
    }

    fn release(
        &mut self,
        kernel: &mut Kernel,
        registry: &State,
        released: Option<Released<Master>>,
    ) {
        let Some(Released { records, effects }) = released else { return };
        let mut registered = Vec::new();
        for effect in effects {
            if !kernel.survives_effect(self.node) {
                return;
            }
            if let Effect::ToAgent { link, message: AgentMessage::Registered { .. } } = &effect {
                registered.push(*link);
            }
            self.perform(kernel, registry, effect);
        }
        records.iter().for_each(|op| self.kills.record_operation(op));
        for link in registered {
            if let Some((rule, how)) = self.kills.check_reminders(link) {
                kernel.report_violation(rule, how);
            }
        }
    }

    fn hang_up(&mut self, kernel: &mut Kernel, conn: Option<ConnId>) {
        if let Some(conn) = conn {
            kernel.close(conn, self.node);
            self.connection_broke(kernel, conn);
        }
    }

    fn perform(&mut self, kernel: &mut Kernel, registry: &State, effect: Effect) {
        if !matches!(effect, Effect::Notice(_))
            && let Some((rule, how)) =
                kernel.truth.log.check_leader_is_current(kernel.now(), self.term)
        {
            kernel.report_violation(rule, how);
        }
        match effect {
            Effect::Reply { to, answer } => self.answer(kernel, registry, to, &answer),
            Effect::Event { stream, event } => {
                let now = kernel.read_clock(self.node).mono;
                if let Some(how) = self.offers.check_event(now, &event) {
                    kernel.report_violation("an agent is offered twice an interval at most", how);
                }
                if let Some(conn) = self.streams.get(&stream) {
                    kernel.send(*conn, self.node, Packet::Event(scheduler::event(event)));
                }
            }
            Effect::CloseStream { stream } => {
                self.hang_up(kernel, self.streams.get(&stream).copied());
            }
            Effect::ToAgent { link, message } => {
                depends_on_its_record(kernel, registry, &message);
                self.kills.record_message_to_agent(link, &message);
                if let Some(conn) = self.links.get(&link) {
                    kernel.send(*conn, self.node, Packet::Link(link::to_agent(message)));
                }
            }
            Effect::CloseLink { link } => self.hang_up(kernel, self.links.get(&link).copied()),
            Effect::Abort { reason } => kernel.report_violation("no master gives up", reason),
            Effect::Watching { snapshot, .. } => self.announce(kernel, News::Snapshot(snapshot)),
            Effect::Changed(change) => self.announce(kernel, News::Change(change)),
            Effect::Notice(notice) => {
                let now = kernel.now();
                if kernel.trace.is_shown() {
                    kernel.trace.note(now, 0, &[], || format!("master: {notice}"));
                }
                kernel.counts.count_notice(&notice);
            }
        }
    }

    fn answer(&mut self, kernel: &mut Kernel, registry: &State, to: ReplyTo, answer: &Answer) {
        if let Some(framework) = self.teardowns.remove(&to) {
            if matches!(answer, Answer::Done) {
                kernel.counts.add("operator tore a framework down");
                if !registry.is_removed(&framework) {
                    let how = format!("the removal of {framework} was answered and is not stored");
                    kernel.report_violation("what was answered as stored is stored", how);
                }
            }
            return;
        }
        if let Some((agent, order)) = self.orders.remove(&to) {
            if matches!(answer, Answer::Done) {
                kernel.counts.add(match order {
                    AgentOrder::Deactivate => "operator deactivated an agent",
                    AgentOrder::Reactivate => "operator reactivated an agent",
                    AgentOrder::Drain(_) => "operator drained an agent",
                    AgentOrder::CancelDrain => "operator cancelled a drain",
                    AgentOrder::Label(_) => "operator labelled an agent",
                    AgentOrder::MarkGone => "operator marked an agent gone",
                });
                let truth = &mut kernel.truth;
                if let Some((rule, how)) = truth.operators.record_order(registry, &agent, &order) {
                    kernel.report_violation(rule, how);
                }
            }
            return;
        }
        if let Some((framework, report)) = self.reports.remove(&to)
            && matches!(answer, Answer::Accepted)
        {
            self.announce(kernel, News::Report(framework, report));
        }
        self.kills.record_answer(to, matches!(answer, Answer::Accepted));
        let Some((conn, number)) = self.calls.remove(&to) else { return };
        let (status, text) = match answer {
            Answer::Accepted => (202, String::new()),
            Answer::Done
            | Answer::View(_)
            | Answer::Agent(_)
            | Answer::Maintenance(_)
            | Answer::Explanation(_)
            | Answer::PriorityClasses(_) => (200, String::new()),
            Answer::Refused(refusal) => (refusal.status(), refusal.to_string()),
        };
        kernel.send(
            conn,
            self.node,
            Packet::Answer { number, status, header: Header::Nothing, text },
        );
    }

    /// Reads the core's state, bypassing the write-ahead rule: for checks only.
    pub(crate) fn look(&mut self, kernel: &Kernel) -> Option<Arc<Snapshot>> {
        let mut out = Outputs::default();
        let now = kernel.read_clock(self.node);
        self.gate.core.handle(now, Input::View { reply: ReplyTo(0) }, &mut out);
        out.effects.into_iter().find_map(|effect| match effect {
            Effect::Reply { answer: Answer::View(snapshot), .. } => Some(snapshot),
            _ => None,
        })
    }
}

fn depends_on_its_record(kernel: &mut Kernel, registry: &State, message: &AgentMessage) {
    const RULE: &str = "no effect leaves before its record";
    match message {
        AgentMessage::Registered { agent, .. } if !registry.admitted().contains_key(agent) => {
            kernel.report_violation(
                RULE,
                format!("agent {agent} is taken in, which is not on record"),
            );
        }
        AgentMessage::ShutdownFramework { framework } if !registry.is_removed(framework) => {
            let how = format!("framework {framework} is ended, which is not on record");
            kernel.report_violation(RULE, how);
        }
        AgentMessage::RunTask { task, .. } => {
            let agent = v1::TaskInfo::decode(task.clone()).ok().and_then(|task| task.agent_id);
            let agent = agent.and_then(|agent| AgentId::try_from(&agent).ok());
            let breach =
                agent.and_then(|agent| kernel.truth.operators.check_launch(registry, &agent));
            if let Some((rule, how)) = breach {
                kernel.report_violation(rule, how);
            }
        }
        _ => {}
    }
}
