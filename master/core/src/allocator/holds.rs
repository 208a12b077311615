//! Holds: resources of an agent that are collected for one client as they become free, instead of
//! being offered to whichever client is next.
//!
//! This is only the mechanism; [`crate::demand`] decides which holds exist and for how long.
//!
//! ```text
//! set ──▶ collecting ──has all it wants, and is due──▶ offered to its client
//!             ├── released ──▶ free again
//!             └── its agent or client can't have it any more ──▶ lost, free again
//! ```
//! Invariant: what a hold has collected is part of what it wants, and is allocated to its client.
//! So it counts toward the client's share and quota, like an offer.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use meros_proto::resources::{Resources, Role};
use meros_proto::time::Mono;

use crate::allocator::agent_resources::AgentResources;
use crate::allocator::bit_set::BitSet;
use crate::allocator::node::NodeIx;
use crate::allocator::shares::Scope;
use crate::allocator::{Allocator, NewOffer, ReturnReason};
use crate::arena::{AgentIx, FrameworkIx};

/// Identifies a hold. Chosen by the caller, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct HoldId(pub u64);

/// What to collect, and for which client.
#[derive(Debug, Clone, PartialEq)]
pub struct Hold {
    pub framework: FrameworkIx,
    pub role: Role,
    pub agent: AgentIx,
    /// Without allocation roles.
    pub wanted: Resources,
    /// Holds collect in descending order of this, and then the oldest first.
    pub rank: i64,
    /// Whether it is offered once it is complete. If not, it keeps what it has.
    pub is_due: bool,
}

#[derive(Debug, Default)]
pub(super) struct Holds {
    all: BTreeMap<HoldId, (Hold, Resources)>,
    by_agent: BTreeSet<(AgentIx, HoldId)>,
    /// Holds that may get more although nothing became free on their agent: new ones, and those
    /// that a quota stopped.
    retry: BTreeSet<HoldId>,
    lost: Vec<HoldId>,
    /// Agents that were activated or changed, so that other holds may be possible there.
    changed_agents: BitSet<AgentIx>,
}

impl Holds {
    /// Whether holds have collected something on an agent.
    pub(super) fn has_any_of(&self, agent: AgentIx) -> bool {
        self.on(agent).any(|id| self.all.get(&id).is_some_and(|(_, held)| !held.is_empty()))
    }

    fn of(&self, framework: FrameworkIx) -> impl Iterator<Item = HoldId> {
        self.all.iter().filter(move |(_, (hold, _))| hold.framework == framework).map(|(id, _)| *id)
    }

    fn on(&self, agent: AgentIx) -> impl Iterator<Item = HoldId> {
        self.by_agent.range((agent, HoldId(0))..=(agent, HoldId(u64::MAX))).map(|(_, id)| *id)
    }
}

impl Allocator {
    /// Lets holds collect free resources, and returns an offer for each that is complete and due.
    /// Call this before each [`Allocator::round`].
    pub fn fill_holds(&mut self, now: Mono) -> Vec<(HoldId, NewOffer)> {
        if self.holds.all.is_empty() || self.awaits_agents(now) {
            return Vec::new();
        }
        let mut ids = std::mem::take(&mut self.holds.retry);
        ids.extend(self.candidates.agents.iter().flat_map(|agent| self.holds.on(agent)));
        let mut ids = Vec::from_iter(ids);
        ids.sort_by_key(|id| Reverse(self.holds.all.get(id).map(|(hold, _)| hold.rank)));
        ids.into_iter().filter_map(|id| Some((id, self.fill_hold(id)?))).collect()
    }

    /// Holds that ended since the last call because their agent or client can't have them.
    pub fn take_lost_holds(&mut self) -> Vec<HoldId> {
        std::mem::take(&mut self.holds.lost)
    }

    /// Agents that were activated or changed since the last call.
    pub(crate) fn take_changed_agents(&mut self) -> Vec<AgentIx> {
        if self.holds.changed_agents.is_empty() {
            return Vec::new();
        }
        let agents = self.holds.changed_agents.iter().collect();
        self.holds.changed_agents.clear();
        agents
    }

    /// What a hold has collected.
    pub fn held(&self, id: HoldId) -> Option<&Resources> {
        self.holds.all.get(&id).map(|(_, held)| held)
    }

    /// Whether a framework can have a hold on an agent under `role`. An inactive one keeps only those
    /// that aren't due.
    pub(crate) fn may_hold(&self, framework: FrameworkIx, role: &Role, agent: AgentIx) -> bool {
        let client = self.known_client(framework, role).and_then(|at| self.client(at));
        let (Some(client), Some(agent)) = (client, self.agents.get(agent)) else { return false };
        client.is_subscribed && agent.is_active() && self.check_agent(client, agent).is_ok()
    }

    /// The free resources of an agent that quotas keep from `role`.
    pub(crate) fn withheld_from(&self, role: &Role, agent: AgentIx) -> Option<Resources> {
        let free = self.agents.get(agent)?.free()?;
        let budget = self.shares.budget_of(role);
        let (allowance, _) = self.quotas.allowance(budget, free.quota_amounts())?;
        Some(Resources::clone(free) - &allowance.restrict(free, &self.kinds))
    }

    /// Whether another client that wants offers comes before this one.
    pub(crate) fn is_behind_others(&self, framework: FrameworkIx, role: &Role) -> bool {
        let first = self.shares.find_client(Scope::Wanting, |_| true, |_| true);
        first.is_some() && first != self.known_client(framework, role)
    }

    /// Adds or replaces a hold. A replaced one keeps what it still wants.
    pub(super) fn set_hold(&mut self, now: Mono, id: HoldId, hold: Hold) {
        let mut kept = Resources::new();
        if let Some((old, held)) = self.holds.all.get_mut(&id)
            && (old.framework, &old.role, old.agent) == (hold.framework, &hold.role, hold.agent)
        {
            kept = common(held, &hold.wanted);
            *held -= &kept;
        }
        self.release_hold(now, id);
        self.holds.by_agent.insert((hold.agent, id));
        self.holds.all.insert(id, (hold, kept));
        self.holds.retry.insert(id);
        self.check_holds(now, vec![id]);
    }

    pub(super) fn release_hold(&mut self, now: Mono, id: HoldId) {
        let Some((hold, held)) = self.remove_hold(id) else { return };
        if !held.is_empty() {
            let Hold { framework, role, agent, .. } = hold;
            self.deallocate(now, framework, &role, agent, &held, ReturnReason::Rescinded);
        }
    }

    /// Call this after an agent's total, description or activity has changed.
    pub(super) fn check_holds_on(&mut self, now: Mono, agent: AgentIx) {
        self.holds.changed_agents.insert(agent);
        self.check_holds(now, self.holds.on(agent).collect());
    }

    /// Call this after a framework's options or activity have changed.
    pub(super) fn check_holds_of(&mut self, now: Mono, framework: FrameworkIx) {
        self.check_holds(now, self.holds.of(framework).collect());
    }

    /// Call this before a framework is removed.
    pub(super) fn lose_holds_of(&mut self, now: Mono, framework: FrameworkIx) {
        for id in Vec::from_iter(self.holds.of(framework)) {
            self.release_hold(now, id);
            self.holds.lost.push(id);
        }
    }

    fn check_holds(&mut self, now: Mono, ids: Vec<HoldId>) {
        for id in ids {
            if self.holds.all.get(&id).is_some_and(|(hold, _)| !self.is_possible(hold)) {
                self.release_hold(now, id);
                self.holds.lost.push(id);
            }
        }
    }

    fn is_possible(&self, hold: &Hold) -> bool {
        self.may_hold(hold.framework, &hold.role, hold.agent)
            && self.frameworks.get(hold.framework).is_some_and(|it| it.is_active || !hold.is_due)
            && self.agents.get(hold.agent).is_some_and(|it| it.total().contains(&hold.wanted))
    }

    fn remove_hold(&mut self, id: HoldId) -> Option<(Hold, Resources)> {
        let (hold, held) = self.holds.all.remove(&id)?;
        self.holds.by_agent.remove(&(hold.agent, id));
        self.holds.retry.remove(&id);
        Some((hold, held))
    }

    fn fill_hold(&mut self, id: HoldId) -> Option<NewOffer> {
        let (hold, held) = self.holds.all.get(&id)?;
        let (client, agent) = (self.known_client(hold.framework, &hold.role)?, hold.agent);
        let missing = hold.wanted.clone() - held;
        let collected = self.collect(id, client, agent, &missing);
        let (hold, held) = self.holds.all.get_mut(&id)?;
        *held += collected;
        if !hold.is_due || *held != hold.wanted {
            return None;
        }
        let (Hold { framework, role, .. }, held) = self.remove_hold(id)?;
        Some(NewOffer { framework, agent, role, resources: AgentResources::new(held, &self.kinds) })
    }

    /// Allocates as much of `missing` as is free and within quotas.
    fn collect(
        &mut self,
        id: HoldId,
        client: NodeIx,
        agent: AgentIx,
        missing: &Resources,
    ) -> Resources {
        let free = self.free(agent).map(|free| common(missing, free)).unwrap_or_default();
        let mut part = AgentResources::new(free, &self.kinds);
        let budget = self.budget_of(client);
        if let Some((allowance, _)) = self.quotas.allowance(budget, part.quota_amounts()) {
            part = AgentResources::new(allowance.restrict(&part, &self.kinds), &self.kinds);
            self.holds.retry.insert(id);
        }
        if !part.is_empty() {
            self.allocate(client, agent, part.clone());
        }
        Resources::clone(&part)
    }

    /// Returns the first violated invariant of holds.
    pub(super) fn broken_hold(&self) -> Option<String> {
        let mut sums: BTreeMap<(AgentIx, Option<NodeIx>), Resources> = BTreeMap::new();
        for (id, (hold, held)) in &self.holds.all {
            let is_listed = self.holds.by_agent.contains(&(hold.agent, *id));
            if !is_listed || !hold.wanted.contains(held) || !self.is_possible(hold) {
                return Some(format!("{id:?} has {held}, and is {hold:?}"));
            }
            let client = self.known_client(hold.framework, &hold.role);
            *sums.entry((hold.agent, client)).or_default() += held;
        }
        let is_allocated = |agent, client, held: &Resources| {
            let given = self.agents.get(agent).map_or(&[][..], |agent| agent.allocations());
            held.is_empty() || given.iter().any(|it| Some(it.0) == client && it.1.contains(held))
        };
        let wrong =
            sums.iter().find(|((agent, client), held)| !is_allocated(*agent, *client, held));
        wrong.map(|((agent, _), held)| format!("{agent:?}: {held} is held, but not allocated"))
    }
}

/// What is in both.
pub(crate) fn common(one: &Resources, other: &Resources) -> Resources {
    one.clone() - &(one.clone() - other)
}
