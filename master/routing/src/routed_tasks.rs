//! The tasks at which gateways may have open requests. Their agents delay SIGTERM until they have left this list.
//!
//! ```text
//! serving ──withdrawn──▶ until every gateway has applied that ──▶ while a gateway reports open requests ──▶ gone
//! ```
//!
//! Nothing is stored. A new leader's lists are incomplete until gateways have had time to connect, and agents keep
//! what the last leader has sent until then.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use meros_link::gateway::FinishingInstance;
use meros_proto::link;
use meros_proto::time::Mono;

use crate::followers::GatewayId;

/// The time that a gateway gets to connect again, after it has lost its stream or its leader.
const RECONNECT_TIME: Duration = Duration::from_secs(5);
/// The timeout of a task is at least the default of gateways.
const TIMEOUT_SECONDS_MIN: u32 = 60;
/// Longer timeouts are those of streams, for which no update should wait unasked.
const TIMEOUT_SECONDS_MAX: u32 = 600;

/// What agents have to be sent now.
#[derive(Debug, Default)]
pub struct AgentLists {
    /// By the agent's id.
    pub lists: Vec<(String, link::RoutedTasks)>,
    /// When to ask again, unless something happens before.
    pub ask_at: Option<Mono>,
}

/// What the rest of the routing knows.
pub(crate) struct Knowledge<'a> {
    pub(crate) is_complete: bool,
    pub(crate) has_routes: bool,
    pub(crate) awaited_agents: &'a BTreeSet<String>,
}

#[derive(Default)]
pub(crate) struct RoutedTasks {
    /// By agent, and then by the key of the endpoint.
    tasks: BTreeMap<String, BTreeMap<String, Listed>>,
    /// What some gateway may not have applied yet, by rising number.
    withdrawals: VecDeque<(u64, Withdrawal)>,
    last_withdrawal: u64,
    /// The agents in `withdrawals`.
    settling_agents: BTreeSet<String>,
    gateways: BTreeMap<GatewayId, Gateway>,
    /// The longest default timeout of any gateway so far.
    timeout_seconds: u32,
    /// From when on the gateways of the last leader are taken to be here.
    trusted_from: Option<Mono>,
    changed_agents: BTreeSet<String>,
    /// Agents whose last list was incomplete.
    unsure_agents: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TaskRef {
    pub(crate) agent: String,
    pub(crate) key: String,
}

#[derive(Default)]
struct Listed {
    is_serving: bool,
    /// The withdrawals and gateways that name it.
    references: usize,
    /// The longest of its routes' rules.
    timeout_seconds: u32,
}

enum Withdrawal {
    Task(TaskRef),
    /// The instances that gateways have kept for an agent that this leader awaited.
    Agent(String),
}

#[derive(Default)]
struct Gateway {
    /// The numbers of updates that aren't in effect yet, each with that of the last withdrawal before it.
    sent: VecDeque<(u64, u64)>,
    applied_withdrawal: u64,
    finishing: BTreeSet<TaskRef>,
    /// Set when its stream has ended.
    forget_at: Option<Mono>,
}

impl RoutedTasks {
    /// Gateways may send requests to a task.
    pub(crate) fn serve(&mut self, task: &TaskRef, timeout_seconds: u32) {
        self.change(task, |it| (it.is_serving, it.timeout_seconds) = (true, timeout_seconds));
    }

    /// A task is unhealthy or not ready yet. Its requests may hang, so nothing waits for them.
    pub(crate) fn disregard(&mut self, task: &TaskRef) {
        self.change(task, |listed| listed.is_serving = false);
    }

    /// Gateways are told to remove a task.
    pub(crate) fn withdraw(&mut self, task: TaskRef) {
        let listed = self.tasks.get_mut(&task.agent).and_then(|tasks| tasks.get_mut(&task.key));
        if let Some(listed) = listed.filter(|listed| listed.is_serving) {
            listed.is_serving = false;
            listed.references += 1;
            self.add_withdrawal(Withdrawal::Task(task));
        }
    }

    /// Gateways are told that an awaited agent has reported its tasks, or is lost.
    pub(crate) fn settle_agent(&mut self, agent: &str) {
        if self.settling_agents.insert(agent.to_owned()) {
            self.add_withdrawal(Withdrawal::Agent(agent.to_owned()));
        }
    }

    pub(crate) fn add_agent(&mut self, agent: &str) {
        self.changed_agents.insert(agent.to_owned());
    }

    pub(crate) fn add_gateway(&mut self, id: GatewayId, timeout_seconds: u32) {
        self.gateways.insert(id, Gateway::default());
        if timeout_seconds > self.timeout_seconds.max(TIMEOUT_SECONDS_MIN) {
            self.timeout_seconds = timeout_seconds;
            self.changed_agents.extend(self.tasks.keys().cloned());
        }
    }

    /// An update has all that a gateway hadn't been sent.
    pub(crate) fn note_update(&mut self, id: GatewayId, number: u64) {
        let Some(gateway) = self.gateways.get_mut(&id) else { return };
        let known = gateway.sent.back().map_or(gateway.applied_withdrawal, |sent| sent.1);
        if known < self.last_withdrawal {
            gateway.sent.push_back((number, self.last_withdrawal));
        }
    }

    pub(crate) fn report(&mut self, id: GatewayId, applied: u64, open: Vec<FinishingInstance>) {
        let Some(gateway) = self.gateways.get_mut(&id) else { return };
        while let Some(&(_, withdrawal)) = gateway.sent.front().filter(|sent| sent.0 <= applied) {
            gateway.applied_withdrawal = withdrawal;
            gateway.sent.pop_front();
        }
        let new = open.into_iter().map(|it| TaskRef { agent: it.agent_id, key: it.key });
        let new = BTreeSet::from_iter(new);
        let old = std::mem::replace(&mut gateway.finishing, new.clone());
        for task in new.difference(&old) {
            self.change(task, |listed| listed.references += 1);
        }
        old.difference(&new).for_each(|task| self.release(task));
    }

    /// Notes the gateways that have left, releases what nothing refers to, and returns the lists that have changed.
    pub(crate) fn take_lists(
        &mut self,
        now: Mono,
        is_connected: impl Fn(GatewayId) -> bool,
        known: &Knowledge<'_>,
    ) -> AgentLists {
        self.forget_gateways(now, is_connected);
        self.release_applied();
        if known.is_complete {
            let wait = if known.has_routes { RECONNECT_TIME } else { Duration::ZERO };
            self.trusted_from.get_or_insert(now + wait);
        }
        let is_trusted = known.is_complete && self.trusted_from.is_some_and(|from| from <= now);
        let is_sure = |agent: &String| {
            is_trusted
                && !known.awaited_agents.contains(agent)
                && !self.settling_agents.contains(agent)
        };
        let mut changed = std::mem::take(&mut self.changed_agents);
        if is_trusted {
            changed.extend(self.unsure_agents.iter().filter(|agent| is_sure(agent)).cloned());
        }
        let mut lists = Vec::new();
        for agent in changed {
            let list = link::RoutedTasks { tasks: self.list(&agent), complete: is_sure(&agent) };
            match list.complete {
                true => self.unsure_agents.remove(&agent),
                false => self.unsure_agents.insert(agent.clone()),
            };
            if list.complete || !list.tasks.is_empty() {
                lists.push((agent, list));
            }
        }
        let times = self.gateways.values().filter_map(|gateway| gateway.forget_at);
        AgentLists { lists, ask_at: times.chain(self.trusted_from).filter(|at| *at > now).min() }
    }

    fn forget_gateways(&mut self, now: Mono, is_connected: impl Fn(GatewayId) -> bool) {
        let mut finished = Vec::new();
        self.gateways.retain(|id, gateway| {
            let stays =
                is_connected(*id) || now < *gateway.forget_at.get_or_insert(now + RECONNECT_TIME);
            if !stays {
                finished.extend(std::mem::take(&mut gateway.finishing));
            }
            stays
        });
        finished.iter().for_each(|task| self.release(task));
    }

    fn release_applied(&mut self) {
        let applied = self.gateways.values().map(|gateway| gateway.applied_withdrawal).min();
        let count = self.withdrawals.partition_point(|it| it.0 <= applied.unwrap_or(u64::MAX));
        for (_, withdrawal) in Vec::from_iter(self.withdrawals.drain(..count)) {
            match withdrawal {
                Withdrawal::Task(task) => self.release(&task),
                Withdrawal::Agent(agent) => _ = self.settling_agents.remove(&agent),
            }
        }
    }

    fn list(&self, agent: &str) -> Vec<link::RoutedTask> {
        let message = |(key, listed): (&String, &Listed)| {
            let (framework, task) = key.strip_prefix("task/")?.split_once('/')?;
            let timeout_seconds = listed.timeout_seconds.max(self.timeout_seconds);
            Some(link::RoutedTask {
                framework_id: framework.to_owned(),
                task_id: task.to_owned(),
                timeout_seconds: timeout_seconds.clamp(TIMEOUT_SECONDS_MIN, TIMEOUT_SECONDS_MAX),
            })
        };
        self.tasks.get(agent).into_iter().flatten().filter_map(message).collect()
    }

    fn add_withdrawal(&mut self, withdrawal: Withdrawal) {
        self.last_withdrawal += 1;
        self.withdrawals.push_back((self.last_withdrawal, withdrawal));
    }

    fn release(&mut self, task: &TaskRef) {
        self.change(task, |listed| listed.references -= 1);
    }

    fn change(&mut self, task: &TaskRef, change: impl FnOnce(&mut Listed)) {
        let tasks = self.tasks.entry(task.agent.clone()).or_default();
        let listed = tasks.entry(task.key.clone()).or_default();
        let before = listed.shown();
        change(listed);
        let after = listed.shown();
        if after != before {
            self.changed_agents.insert(task.agent.clone());
        }
        if after.is_none() && tasks.remove(&task.key).is_some() && tasks.is_empty() {
            self.tasks.remove(&task.agent);
        }
    }
}

impl Listed {
    /// Its timeout, if its agent is told of it.
    fn shown(&self) -> Option<u32> {
        (self.is_serving || self.references > 0).then_some(self.timeout_seconds)
    }
}
