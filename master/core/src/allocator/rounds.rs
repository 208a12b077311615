//! The allocation round: offers agents to clients in the order of their shares.
//!
//! Memory layout: a large round waits for memory more than it computes. What it reads of an agent
//! and of a role or framework fits into two cache lines each, and every role caches which of its
//! descendants is next.

use std::cell::Cell;

use meros_proto::resources::Role;
use meros_proto::time::{Mono, Now};
use rand::seq::SliceRandom;

use crate::allocator::eligibility::{Portion, RolePortion};
use crate::allocator::node::NodeIx;
use crate::allocator::shares::{Scope, TopLevelRole};
use crate::allocator::{Allocator, NewOffer, Recovery};
use crate::arena::AgentIx;

/// How many agents are prefetched at a time.
const PREFETCHED: usize = 32;

/// Passes of a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Only roles with open guarantees.
    Guarantees,
    /// All roles, by dominant share.
    FairShares,
}

impl Allocator {
    /// Makes all offers that are possible. Considers only what changed since the last round, so an
    /// idle cluster costs nothing. Agents are visited in random order, as in Mesos, so that the
    /// first ones aren't always filled first.
    ///
    /// Returns whether there was anything to consider.
    pub fn round(&mut self, now: Now, out: &mut Vec<NewOffer>) -> bool {
        self.refusals.expire(now.mono, &mut self.candidates.pairs);
        self.apply_due_revivals(now.mono);
        self.offer_due_samples(now.mono);
        self.candidates.release(now.mono);
        self.reconsider_withheld(now.mono);
        if self.candidates.is_empty() || self.awaits_agents(now.mono) {
            return false;
        }
        self.shares.refresh();
        self.candidates.pairs.sort_unstable();
        let agents = self.agents_to_visit();
        // Usually everything new concerns all clients. Then no clients need to be picked.
        if !agents.iter().all(|agent| self.is_for_all_clients(*agent)) {
            for client in &self.candidates.clients {
                self.shares.pick(*client);
            }
        }
        for chunk in agents.chunks(PREFETCHED) {
            if !self.quotas.has_open_guarantees() {
                break;
            }
            self.prefetch(chunk);
            chunk.iter().for_each(|agent| self.visit_agent(*agent, Stage::Guarantees, out));
        }
        for chunk in agents.chunks(PREFETCHED) {
            self.prefetch(chunk);
            chunk.iter().for_each(|agent| self.visit_agent(*agent, Stage::FairShares, out));
        }
        self.shares.unpick_to(0);
        self.candidates.clear();
        self.queue = agents;
        true
    }

    /// All open agents if a client is new, else only those that changed.
    fn agents_to_visit(&mut self) -> Vec<AgentIx> {
        let mut agents = std::mem::take(&mut self.queue);
        agents.clear();
        if self.candidates.clients.iter().any(|client| self.shares.wants_offers(*client)) {
            agents.extend(self.open.iter());
        } else {
            agents.extend(self.candidates.agents.iter());
            let pairs = self.candidates.pairs.chunk_by(|a, b| a.0 == b.0).map(|pairs| pairs[0].0);
            agents.extend(pairs.filter(|agent| !self.candidates.agents.contains(*agent)));
        }
        agents.shuffle(&mut self.rng);
        agents
    }

    /// Prefetches the data of these agents. Overlapping the cache misses of many agents takes
    /// hardly longer than one miss.
    fn prefetch(&self, agents: &[AgentIx]) {
        for agent in agents.iter().filter_map(|agent| self.agents.get(*agent)) {
            let quota_amounts = agent.free().map(|free| free.quota_amounts().get(0));
            std::hint::black_box((quota_amounts, agent.allocations().len()));
        }
    }

    /// Prefetches the data of a client that will be considered soon.
    #[inline]
    pub(super) fn prefetch_client(&self, at: NodeIx) {
        std::hint::black_box(self.client(at).map(|client| client.framework));
        self.shares.prefetch(at);
    }

    /// Offers an agent to all clients if it changed, else to the clients for which it is new.
    fn visit_agent(&mut self, agent: AgentIx, stage: Stage, out: &mut Vec<NewOffer>) {
        if !self.open.contains(agent) || self.candidates.is_delayed(agent) {
            return;
        }
        if self.is_for_all_clients(agent) {
            if stage == Stage::FairShares {
                self.withheld.remove(agent);
            }
            return self.offer_agent(agent, Scope::Wanting, stage, out);
        }
        let everywhere = self.shares.picks();
        let pairs = &self.candidates.pairs;
        let begin = pairs.partition_point(|(other, _)| *other < agent);
        for (_, client) in pairs[begin..].iter().take_while(|(other, _)| *other == agent) {
            self.shares.pick(*client);
        }
        self.offer_agent(agent, Scope::Picked, stage, out);
        self.shares.unpick_to(everywhere);
    }

    /// Whether an agent is considered for all clients: it changed, or a quota withheld it from
    /// some, which may now come before those for which it is new.
    fn is_for_all_clients(&self, agent: AgentIx) -> bool {
        self.candidates.agents.contains(agent) || self.withheld.contains(agent)
    }

    /// Offers an agent until no client wants the rest. Usually that is one offer; reservations and
    /// quotas can split the agent.
    fn offer_agent(&mut self, agent: AgentIx, scope: Scope, stage: Stage, out: &mut Vec<NewOffer>) {
        loop {
            let (choose_client, is_cut) = self.choose_client(agent, scope, stage);
            let Some((at, portion)) = choose_client else {
                if is_cut {
                    self.withheld.insert(agent);
                }
                return;
            };
            let given = match portion {
                Portion::All => self.allocate_all(at, agent),
                Portion::Part(resources) => self.allocate(at, agent, resources),
            };
            self.shares.draw_next_turn(at);
            let (Some(client), Some(resources)) = (self.client(at), given) else { return };
            let (framework, role) = (client.framework, client.role.clone());
            out.push(NewOffer { framework, agent, role, resources });
            if !self.open.contains(agent) {
                return;
            }
        }
    }

    /// Returns the client to which the agent is offered, and its portion. Also returns whether a
    /// quota withheld something.
    fn choose_client(
        &mut self,
        index: AgentIx,
        scope: Scope,
        stage: Stage,
    ) -> (Option<(NodeIx, Portion)>, bool) {
        let Some(agent) = self.agents.get(index) else { return (None, false) };
        let Some(free) = agent.free() else { return (None, false) };
        self.refusals.prepare(index, free);
        let refusals = self.refusals.of(index);
        let is_cut = Cell::new(false);
        let is_enough = self.is_enough(free.amounts());
        let counts_toward_quota = is_enough && free.counts_toward_quota();
        // Skip a role with all its clients if they couldn't get enough for an offer.
        let enter = |role: TopLevelRole<'_>| match stage {
            Stage::Guarantees => {
                self.quotas.would_fill_guarantee(role.budget, free.quota_amounts())
            }
            Stage::FairShares if role.has_own_minimum => true,
            Stage::FairShares if counts_toward_quota && self.quotas.is_exhausted(role.budget) => {
                is_cut.set(true);
                false
            }
            Stage::FairShares => {
                let cut = self.quotas.allowance(role.budget, free.quota_amounts());
                is_cut.set(is_cut.get() || cut.is_some());
                is_enough
                    && self.could_be_enough(role.name, cut.map(|(allowance, _)| allowance), free)
            }
        };
        // Clients of the same role come in a row, so their portion is computed once.
        let mut part: Option<(&Role, RolePortion<'_>)> = None;
        let mut portion = Portion::All;
        let found = self.shares.find_client(scope, enter, |at| {
            if refusals.is_some_and(|refusals| refusals.has_refused_all(at)) {
                return false;
            }
            let Some(client) = self.client(at) else { return false };
            if is_enough && self.can_take_all(client, agent, free) {
                return true;
            }
            if part.as_ref().is_none_or(|(role, _)| **role != client.role) {
                part = Some((&client.role, self.portion_for_role(client, free)));
            }
            let Some((_, part)) = &part else { return false };
            is_cut.set(is_cut.get() || part.cut().is_some());
            let fitting = self.portion(at, client, agent, part, refusals);
            fitting.map(|fitting| portion = fitting).is_ok()
        });
        (found.map(|at| (at, portion)), is_cut.get())
    }

    /// Reconsiders agents of which quotas withheld something, once more is available. At most once
    /// per allocation interval, since this may be all agents after every task that ends.
    fn reconsider_withheld(&mut self, now: Mono) {
        if self.withheld.is_empty() {
            self.quotas.has_grown = false;
        } else if self.next_reconsideration().is_some_and(|due| due <= now) {
            self.quotas.has_grown = false;
            self.reconsidered = now;
            for agent in self.withheld.iter() {
                self.candidates.add_agent(agent);
            }
            self.withheld.clear();
        }
    }

    /// When [`Allocator::reconsider_withheld`] is due.
    pub(super) fn next_reconsideration(&self) -> Option<Mono> {
        let is_due = self.quotas.has_grown && !self.withheld.is_empty();
        is_due.then(|| self.reconsidered + self.settings.interval)
    }

    /// Whether, after the master's start, too few agents have re-registered to apply quotas.
    pub(super) fn awaits_agents(&mut self, now: Mono) -> bool {
        let waits = |recovery: &Recovery| {
            recovery.until > now
                && self.agents.iter().take(recovery.agents).count() < recovery.agents
        };
        self.recovery = self.recovery.take().filter(waits);
        self.recovery.is_some()
    }
}
