//! Registered agents, and how messages are sent to them.
//!
//! Registration is in [`super::register`], pings and disconnection in [`super::unreachable`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meros_proto::ids::{AgentId, ExecutorId, TaskId};
use meros_proto::resources::Resources;
use meros_proto::time::Timestamp;

use crate::Out;
use crate::agents::checkpoints::LostFrameworks;
use crate::agents::duplicates::{Challenge, Duplicate};
use crate::arena::{AgentIx, Arena, FrameworkIx};
use crate::input::LinkRef;
use crate::model::AgentSpec;
use crate::operations::OperationKey;
use crate::output::{AgentMessage, Effect};
use crate::registry::{State, Unavailability};
use crate::snapshot::AgentView;

/// A registered agent.
#[derive(Debug)]
pub(crate) struct Agent {
    pub(crate) id: AgentId,
    pub(crate) spec: Arc<AgentSpec>,
    /// `None`: the agent is disconnected. It may reconnect until it has missed too many pings.
    pub(crate) link: Option<LinkRef>,
    pub(crate) registered: Timestamp,
    pub(crate) reregistered: Option<Timestamp>,
    pub(crate) tasks: BTreeSet<(FrameworkIx, TaskId)>,
    pub(crate) executors: BTreeSet<(FrameworkIx, ExecutorId)>,
    pub(crate) offers: BTreeSet<u64>,
    pub(crate) used: Resources,
    pub(crate) offered: Resources,
    pub(crate) pings: Pings,
    /// Tasks that the agent didn't report when it registered. They are dropped once it answers a
    /// ping on its link, which proves that the registration wasn't outdated.
    pub(crate) unconfirmed_tasks: BTreeSet<(FrameworkIx, TaskId)>,
    /// Since when the agent has been draining or drained. After a master's restart, since its
    /// re-registration.
    pub(crate) draining_since: Option<Timestamp>,
    /// Planned maintenance of the agent's machine, copied from the registry for offers.
    pub(crate) unavailability: Option<Unavailability>,
    /// Operations that the agent didn't report, likewise.
    pub(crate) unconfirmed_operations: BTreeSet<OperationKey>,
    /// Executors that the agent didn't report, likewise.
    pub(crate) unconfirmed_executors: BTreeSet<(FrameworkIx, ExecutorId)>,
    /// Likewise: it was unreachable, and didn't report all tasks that became unreachable with it.
    pub(crate) has_unconfirmed_return: bool,
    /// That of its last registration.
    pub(crate) boot_id: String,
    pub(crate) duplicate: Option<Duplicate>,
    /// Cached view; `None` after a change.
    view: Option<Arc<AgentView>>,
}

/// State of the pings of an agent.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Pings {
    /// The number of the last ping.
    pub(crate) sequence: u64,
    /// The last ping hasn't been answered yet.
    pub(crate) unanswered: bool,
    /// How many pings in a row the agent missed before the last one.
    pub(crate) missed: u32,
    /// Whether the agent has answered a ping on its current or last link.
    pub(crate) confirmed: bool,
    /// Its host fell silent, and it has answered no ping since. It isn't offered meanwhile.
    pub(crate) is_suspect: bool,
    /// Only other masters have heard it since its last answer.
    pub(crate) is_cut_off: bool,
    /// Another boot has tried to register with its id, and it has answered no ping since.
    pub(crate) challenge: Option<Challenge>,
}

/// All agents that registered with this master. Other admitted agents and unreachable ones are only
/// in the registry.
#[derive(Debug)]
pub(crate) struct Agents {
    all: Arena<AgentIx, Agent>,
    pub(crate) by_id: BTreeMap<AgentId, AgentIx>,
    pub(crate) by_link: BTreeMap<LinkRef, AgentIx>,
    /// Agents without a link.
    disconnected: BTreeSet<AgentIx>,
    /// Draining agents to check in the next round, because a task or operation may have been their
    /// last.
    pub(crate) drain_checks: Vec<AgentIx>,
    pub(crate) lost_frameworks: LostFrameworks,
    /// Registered and awaited agents whose hosts are presumed dead.
    pub(crate) dead_hosts: BTreeSet<AgentId>,
}

impl Agent {
    pub(crate) fn new(id: AgentId, spec: AgentSpec, link: LinkRef, now: Timestamp) -> Self {
        Self {
            id,
            spec: Arc::new(spec),
            link: Some(link),
            registered: now,
            reregistered: None,
            tasks: BTreeSet::new(),
            executors: BTreeSet::new(),
            offers: BTreeSet::new(),
            used: Resources::new(),
            offered: Resources::new(),
            pings: Pings::default(),
            unconfirmed_tasks: BTreeSet::new(),
            draining_since: None,
            unavailability: None,
            unconfirmed_operations: BTreeSet::new(),
            unconfirmed_executors: BTreeSet::new(),
            has_unconfirmed_return: false,
            boot_id: String::new(),
            duplicate: None,
            view: None,
        }
    }

    /// Whether the agent may be offered: it is connected, not deactivated by an operator, and has
    /// free disk space.
    pub(crate) fn is_active(&self, registry: &State) -> bool {
        let activity = registry.activity(&self.id).unwrap_or_default();
        self.link.is_some() && activity.is_active() && !self.spec.disk_full
    }

    /// Whether the cached view is outdated, which would be a bug.
    pub(crate) fn has_stale_view(&self, registry: &State) -> bool {
        self.view.as_ref().is_some_and(|view| **view != view_of(self, registry))
    }
}

impl Agents {
    pub(crate) fn new() -> Self {
        Self {
            all: Arena::new(),
            by_id: BTreeMap::new(),
            by_link: BTreeMap::new(),
            disconnected: BTreeSet::new(),
            drain_checks: Vec::new(),
            lost_frameworks: LostFrameworks::default(),
            dead_hosts: BTreeSet::new(),
        }
    }

    pub(crate) fn get(&self, index: AgentIx) -> Option<&Agent> {
        self.all.get(index)
    }

    /// For changes of anything but pings, also of the agent's entry in the registry: invalidates
    /// the cached view.
    pub(crate) fn get_mut(&mut self, index: AgentIx) -> Option<&mut Agent> {
        let agent = self.all.get_mut(index)?;
        agent.view = None;
        Some(agent)
    }

    pub(crate) fn pings_mut(&mut self, index: AgentIx) -> Option<&mut Pings> {
        Some(&mut self.all.get_mut(index)?.pings)
    }

    /// Sets those parts of the pings that views show.
    pub(crate) fn set_missed_pings(&mut self, index: AgentIx, missed: u32, is_cut_off: bool) {
        let Some(agent) = self.all.get_mut(index) else { return };
        if (agent.pings.missed > 0, agent.pings.is_cut_off) != (missed > 0, is_cut_off) {
            agent.view = None;
        }
        (agent.pings.missed, agent.pings.is_cut_off) = (missed, is_cut_off);
    }

    /// Iterates in the order of registration.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (AgentIx, &Agent)> {
        self.all.iter()
    }

    /// Views of all agents, by id. Only those of changed agents are created anew.
    pub(crate) fn views(&mut self, registry: &State) -> Vec<Arc<AgentView>> {
        let all: Vec<_> = self.by_id.values().copied().collect();
        all.into_iter().filter_map(|index| self.view(index, registry)).collect()
    }

    pub(crate) fn view(&mut self, index: AgentIx, registry: &State) -> Option<Arc<AgentView>> {
        let agent = self.all.get_mut(index)?;
        let view = agent.view.take().unwrap_or_else(|| Arc::new(view_of(agent, registry)));
        agent.view = Some(Arc::clone(&view));
        Some(view)
    }

    /// Checks in the next round whether a draining agent is drained, because one of its tasks or
    /// operations has ended.
    pub(crate) fn queue_drain_check(&mut self, index: AgentIx) {
        if self.all.get(index).is_some_and(|agent| agent.draining_since.is_some()) {
            self.drain_checks.push(index);
        }
    }

    /// Sends a message to the agent if it is connected.
    pub(crate) fn send(&self, index: AgentIx, message: AgentMessage, out: &mut Out) {
        if let Some(link) = self.all.get(index).and_then(|agent| agent.link) {
            out.effect(Effect::ToAgent { link, message });
        }
    }

    /// Finds a connected agent by its id.
    pub(crate) fn connected(&self, id: &AgentId) -> Option<AgentIx> {
        let index = *self.by_id.get(id)?;
        self.all.get(index)?.link.map(|_| index)
    }

    /// Finds the agent that registered on this link.
    pub(crate) fn on_link(&self, link: LinkRef) -> Option<(AgentIx, &Agent)> {
        let index = *self.by_link.get(&link)?;
        Some((index, self.all.get(index)?))
    }

    /// Adds a connected agent.
    pub(crate) fn insert(&mut self, agent: Agent) -> AgentIx {
        let (id, link) = (agent.id.clone(), agent.link);
        let index = self.all.insert(agent);
        self.by_id.insert(id, index);
        self.set_link(index, link);
        index
    }

    pub(crate) fn remove(&mut self, index: AgentIx) -> Option<Box<Agent>> {
        self.set_link(index, None);
        self.disconnected.remove(&index);
        let agent = self.all.remove(index)?;
        self.by_id.remove(&agent.id);
        self.dead_hosts.remove(&agent.id);
        Some(agent)
    }

    /// Sets or removes the agent's link. Returns the previous one.
    pub(crate) fn set_link(&mut self, index: AgentIx, link: Option<LinkRef>) -> Option<LinkRef> {
        let agent = self.get_mut(index)?;
        let before = std::mem::replace(&mut agent.link, link);
        agent.unconfirmed_tasks.clear();
        agent.unconfirmed_operations.clear();
        agent.unconfirmed_executors.clear();
        if let Some(before) = before {
            self.by_link.remove(&before);
        }
        match link {
            Some(link) => {
                self.by_link.insert(link, index);
                self.disconnected.remove(&index);
            }
            None => {
                self.disconnected.insert(index);
            }
        }
        before
    }

    /// Finds a disconnected agent that had the address of `spec`.
    pub(crate) fn disconnected_at(&self, spec: &AgentSpec) -> Option<AgentIx> {
        self.disconnected.iter().copied().find(|index| {
            self.all.get(*index).is_some_and(|agent| {
                agent.spec.pid == spec.pid && agent.spec.hostname == spec.hostname
            })
        })
    }
}

fn view_of(agent: &Agent, registry: &State) -> AgentView {
    AgentView {
        id: agent.id.clone(),
        spec: Arc::clone(&agent.spec),
        connected: agent.link.is_some(),
        has_missed_pings: agent.pings.missed > 0,
        is_cut_off: agent.pings.is_cut_off,
        active: agent.is_active(registry),
        activity: registry.activity(&agent.id).unwrap_or_default(),
        draining_since: agent.draining_since,
        registered: agent.registered,
        reregistered: agent.reregistered,
        used: agent.used.clone(),
        offered: agent.offered.clone(),
        duplicate: agent.duplicate,
    }
}
