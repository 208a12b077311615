//! Agents in the allocator: their total, free and allocated resources.

use std::collections::BTreeSet;
use std::sync::Arc;

use meros_proto::resources::{Conversion, Resources, Role};
use meros_proto::time::Mono;
use smallvec::SmallVec;

use crate::allocator::agent_resources::{AgentResources, FreeResources, non_empty};
use crate::allocator::amounts::{Amounts, ScalarKinds};
use crate::allocator::node::NodeIx;
use crate::allocator::{Allocator, ReturnReason};
use crate::arena::{AgentIx, FrameworkIx};
use crate::model::AgentSpec;

/// An agent as the allocator sees it. Resources are stored without allocation roles. Fields that a
/// round reads come first.
#[derive(Debug)]
#[repr(C, align(64))]
pub(super) struct Agent {
    /// `None`: nothing is free.
    free: Option<FreeResources>,
    /// Resources allocated on this agent by client, offered ones included.
    allocations: SmallVec<(NodeIx, AgentResources), 2>,
    /// The agent is connected and not deactivated by an operator.
    is_enabled: bool,
    /// There is no whitelist, or it contains the agent's host.
    is_whitelisted: bool,
    /// The agent re-registered with fewer resources than its tasks use: nothing is free until
    /// enough tasks have ended.
    is_overcommitted: bool,
    pub(super) has_gpus: bool,
    /// Some resources are revocable, shared or have refined reservations, so not every framework
    /// can use them.
    pub(super) has_restricted: bool,
    pub(super) multi_role: bool,
    pub(super) hierarchical_role: bool,
    /// The agent is in another region than the master.
    pub(super) is_remote: bool,
    total: Resources,
    pub(super) spec: Option<Arc<AgentSpec>>,
}

impl Agent {
    pub(super) fn new(multi_role: bool, hierarchical_role: bool) -> Self {
        Self {
            free: None,
            allocations: SmallVec::new(),
            is_enabled: false,
            is_whitelisted: true,
            is_overcommitted: false,
            has_gpus: false,
            has_restricted: false,
            multi_role,
            hierarchical_role,
            is_remote: false,
            total: Resources::new(),
            spec: None,
        }
    }

    pub(super) fn free(&self) -> Option<&FreeResources> {
        self.free.as_ref()
    }

    pub(super) fn total(&self) -> &Resources {
        &self.total
    }

    pub(super) fn allocations(&self) -> &[(NodeIx, AgentResources)] {
        &self.allocations
    }

    /// Whether the agent may be offered.
    pub(super) fn is_active(&self) -> bool {
        self.is_enabled && self.is_whitelisted
    }

    /// Whether the agent is active and has free resources.
    pub(super) fn is_open(&self) -> bool {
        self.is_active() && self.free.is_some()
    }

    fn set_total(&mut self, total: Resources, kinds: &ScalarKinds) {
        self.has_gpus = !total.gpus().is_zero();
        self.has_restricted =
            total.iter().any(|one| one.is_revocable() || one.is_shared() || one.is_refined());
        self.total = total;
        self.update_free(kinds);
    }

    /// Converts some of the resources allocated to `client`. Free resources don't change.
    fn convert(&mut self, client: NodeIx, conversion: &Conversion, kinds: &ScalarKinds) {
        let mut total = std::mem::take(&mut self.total);
        let given = self.allocations.iter_mut().find(|(whose, _)| *whose == client);
        let converted = given.is_some_and(|(_, given)| {
            let mut resources = Resources::clone(given);
            let converted = resources.try_convert(conversion);
            *given = AgentResources::new(resources, kinds);
            converted
        }) && total.try_convert(conversion);
        debug_assert!(converted, "only what was offered is converted");
        self.set_total(total, kinds);
    }

    /// Allocates all free resources to `client`.
    fn allocate_all(&mut self, client: NodeIx, kinds: &ScalarKinds) -> Option<AgentResources> {
        let (resources, allocated) = self.free.take()?.into_pair();
        self.add_allocation(client, allocated, kinds);
        Some(resources)
    }

    fn allocate(&mut self, client: NodeIx, resources: &AgentResources, kinds: &ScalarKinds) {
        self.add_allocation(client, resources.clone(), kinds);
        match self.free.take().and_then(|free| free.without(resources, kinds)) {
            Some(rest) => self.free = rest,
            None => self.update_free(kinds),
        }
    }

    fn add_allocation(&mut self, client: NodeIx, resources: AgentResources, kinds: &ScalarKinds) {
        match self.allocations.iter_mut().find(|(whose, _)| *whose == client) {
            Some((_, given)) => {
                *given = AgentResources::new(Resources::clone(given) + &*resources, kinds);
            }
            None => self.allocations.push((client, resources)),
        }
    }

    /// Frees those of `resources` that `client` really has, and returns them.
    fn deallocate(
        &mut self,
        client: NodeIx,
        resources: &Resources,
        kinds: &ScalarKinds,
    ) -> Option<AgentResources> {
        let at = self.allocations.iter().position(|(whose, _)| *whose == client)?;
        let given = &mut self.allocations[at].1;
        let returned = if **given == *resources {
            self.allocations.swap_remove(at).1
        } else {
            let rest = Resources::clone(given) - resources;
            let returned = Resources::clone(given) - &rest;
            match non_empty(rest, kinds) {
                Some(rest) => *given = rest,
                None => drop(self.allocations.swap_remove(at)),
            }
            non_empty(returned, kinds)?
        };
        match &self.free {
            _ if self.is_overcommitted => self.update_free(kinds),
            None => self.free = Some(FreeResources::new(returned.clone(), kinds)),
            Some(free) => {
                let all = AgentResources::new(Resources::clone(free) + &*returned, kinds);
                self.free = Some(FreeResources::new(all, kinds));
            }
        }
        Some(returned)
    }

    fn allocated(&self) -> Resources {
        self.allocations.iter().map(|(_, resources)| &**resources).sum()
    }

    fn update_free(&mut self, kinds: &ScalarKinds) {
        let allocated = self.allocated();
        self.is_overcommitted = !self.total.contains(&allocated);
        let free = non_empty(self.total.clone() - &allocated, kinds);
        self.free = free.map(|free| FreeResources::new(free, kinds));
    }

    /// Returns the first violated invariant of this agent.
    pub(super) fn broken(&self) -> Option<String> {
        let free = self.free.as_ref().map(|free| Resources::clone(free)).unwrap_or_default();
        let allocated = self.allocated();
        if self.is_overcommitted == self.total.contains(&allocated) {
            return Some(format!("overcommitted: {}, with {allocated}", self.is_overcommitted));
        }
        let sum = allocated.clone() + &free;
        (!self.is_overcommitted && sum != self.total)
            .then(|| format!("{free} free + {allocated} allocated != {}", self.total))
    }
}

/// Adding, changing and removing agents.
impl Allocator {
    pub(super) fn add_agent(&mut self, index: AgentIx, total: Resources, agent: Agent) {
        self.agents.insert_at(index, agent);
        self.resize(index, total);
    }

    pub(super) fn describe_agent(&mut self, index: AgentIx, spec: Arc<AgentSpec>) {
        if let Some(agent) = self.agents.get_mut(index) {
            let region = spec.domain.as_ref().map(|domain| &domain.region);
            agent.is_remote = region.is_some() && region != self.settings.region.as_ref();
            agent.spec = Some(spec);
        }
        self.update_whitelisted(index);
    }

    /// Restricts offers to agents on these hosts; `None`: no restriction.
    pub(super) fn set_whitelist(&mut self, hosts: Option<BTreeSet<String>>) {
        self.whitelist = hosts;
        let agents: Vec<_> = self.agents.iter().map(|(index, _)| index).collect();
        for agent in agents {
            self.update_whitelisted(agent);
            self.add_candidate(agent);
        }
    }

    /// Updates whether the whitelist contains the agent's host.
    fn update_whitelisted(&mut self, index: AgentIx) {
        let spec = self.agents.get(index).and_then(|agent| agent.spec.as_ref());
        let is_whitelisted = match (&self.whitelist, spec) {
            (Some(hosts), Some(spec)) => hosts.contains(&*spec.hostname),
            _ => true,
        };
        self.update_agent(index, |agent, _| agent.is_whitelisted = is_whitelisted);
    }

    pub(super) fn change_agent(&mut self, index: AgentIx, total: Resources) {
        self.resize(index, total);
        self.clear_agent_refusals(index);
    }

    /// Keeps the refusals: resources beyond what was refused pass them anyway.
    pub(super) fn resize_agent(&mut self, index: AgentIx, total: Resources) {
        self.resize(index, total);
        self.add_candidate(index);
    }

    pub(super) fn clear_agent_refusals(&mut self, index: AgentIx) {
        self.refusals.clear_agent(index);
        self.add_candidate(index);
    }

    pub(super) fn activate_agent(&mut self, index: AgentIx) {
        self.update_agent(index, |agent, _| agent.is_enabled = true);
        self.add_candidate(index);
    }

    pub(super) fn deactivate_agent(&mut self, index: AgentIx) {
        self.update_agent(index, |agent, _| agent.is_enabled = false);
        self.candidates.forget_agent(index);
        self.withheld.remove(index);
    }

    pub(super) fn remove_agent(&mut self, index: AgentIx) {
        self.refusals.clear_agent(index);
        self.deactivate_agent(index);
        let Some(agent) = self.agents.remove(index) else { return };
        self.count_total(&agent.total, Sign::Less);
        for (client, resources) in &agent.allocations {
            self.shares.deallocate(*client, resources.amounts());
            self.quotas.release(self.budget_of(*client), resources.quota_amounts());
        }
    }

    fn resize(&mut self, index: AgentIx, total: Resources) {
        self.kinds.intern_all(&total);
        let Some(agent) = self.agents.get(index) else { return };
        let before = agent.total.clone();
        self.count_total(&before, Sign::Less);
        self.count_total(&total, Sign::More);
        self.update_agent(index, |agent, kinds| agent.set_total(total, kinds));
    }

    /// Adds an agent's total to the cluster's, or subtracts it, and updates quota consumption by
    /// its reservations.
    fn count_total(&mut self, total: &Resources, sign: Sign) {
        let amounts = self.kinds.sum(total);
        match sign {
            Sign::More => self.shares.grow(&amounts),
            Sign::Less => self.shares.shrink(&amounts),
        }
        self.count_reserved(total, sign);
    }

    /// Counts reserved resources as consumed by their role, or no longer.
    fn count_reserved(&mut self, total: &Resources, sign: Sign) {
        for (budget, amounts) in self.reserved_in(total) {
            match sign {
                Sign::More => self.quotas.consume(Some(budget), &amounts),
                Sign::Less => self.quotas.release(Some(budget), &amounts),
            }
        }
    }
}

#[derive(Debug, Clone, Copy)]
enum Sign {
    More,
    Less,
}

/// Allocating and freeing resources.
impl Allocator {
    pub(super) fn claim(
        &mut self,
        framework: FrameworkIx,
        role: &Role,
        agent: AgentIx,
        resources: &Resources,
    ) {
        let client = self.client_of(framework, role);
        let resources = AgentResources::new(resources.unallocated(), &self.kinds);
        self.allocate(client, agent, resources);
    }

    /// Allocates `resources` to `client`.
    pub(super) fn allocate(
        &mut self,
        client: NodeIx,
        index: AgentIx,
        resources: AgentResources,
    ) -> Option<AgentResources> {
        self.update_agent(index, |agent, kinds| agent.allocate(client, &resources, kinds))?;
        self.count_allocated(client, resources.amounts(), resources.quota_amounts());
        Some(resources)
    }

    /// Allocates all free resources of an active agent to `client`.
    pub(super) fn allocate_all(
        &mut self,
        client: NodeIx,
        index: AgentIx,
    ) -> Option<AgentResources> {
        let budget = self.budget_of(client);
        let agent = self.agents.get_mut(index)?;
        let free = agent.free.as_ref()?;
        self.quotas.remove_headroom(free.quota_amounts());
        self.quotas.consume(budget, free.quota_amounts());
        let next = self.shares.allocate(client, free.amounts());
        let resources = agent.allocate_all(client, &self.kinds);
        self.open.remove(index);
        self.prefetch_client(next);
        resources
    }

    fn count_allocated(&mut self, client: NodeIx, amounts: &Amounts, quota_amounts: &Amounts) {
        self.shares.allocate(client, amounts);
        self.quotas.consume(self.budget_of(client), quota_amounts);
    }

    /// Converts resources of a client, as reserving does. Amounts don't change, and so neither do
    /// shares.
    pub(super) fn convert(
        &mut self,
        framework: FrameworkIx,
        role: &Role,
        index: AgentIx,
        conversion: &Conversion,
    ) {
        let Some(client) = self.known_client(framework, role) else { return };
        let budget = self.budget_of(client);
        let quota_amounts = |allocator: &Self| allocator.quota_amounts_of(client, index);
        let (before, total) =
            (quota_amounts(self), self.agents.get(index).map(|one| one.total.clone()));
        self.count_reserved(&total.unwrap_or_default(), Sign::Less);
        self.update_agent(index, |agent, kinds| agent.convert(client, conversion, kinds));
        let total = self.agents.get(index).map(|one| one.total.clone());
        self.count_reserved(&total.unwrap_or_default(), Sign::More);
        self.quotas.release(budget, &before);
        self.quotas.consume(budget, &quota_amounts(self));
    }

    /// Amounts that a client has on an agent and that count toward its quota.
    fn quota_amounts_of(&self, client: NodeIx, index: AgentIx) -> Amounts {
        let given = self.agents.get(index).map_or(&[][..], Agent::allocations);
        let given = given.iter().find(|(whose, _)| *whose == client);
        given.map(|(_, resources)| resources.quota_amounts().clone()).unwrap_or_default()
    }

    pub(super) fn deallocate(
        &mut self,
        now: Mono,
        framework: FrameworkIx,
        role: &Role,
        index: AgentIx,
        resources: &Resources,
        reason: ReturnReason,
    ) {
        let Some(client) = self.known_client(framework, role) else { return };
        let resources = resources.unallocated();
        let returned =
            self.update_agent(index, |agent, kinds| agent.deallocate(client, &resources, kinds));
        let Some(returned) = returned.flatten() else { return };
        self.shares.deallocate(client, returned.amounts());
        self.quotas.release(self.budget_of(client), returned.quota_amounts());
        match reason {
            ReturnReason::Rescinded => {}
            ReturnReason::Declined { refuse_for } => {
                let interval = self.settings.interval;
                self.refusals.add(now, index, client, returned, refuse_for, interval);
            }
            ReturnReason::TaskEnded => {
                self.refusals.end_cooldowns(index);
                let (quiet, longest) =
                    (self.settings.release_quiet, self.settings.release_held_max);
                self.candidates.delay_release(now, index, quiet, longest);
            }
        }
        self.add_candidate(index);
    }

    /// Changes an agent, and updates quota headroom and the set of open agents accordingly.
    fn update_agent<R>(
        &mut self,
        index: AgentIx,
        change: impl FnOnce(&mut Agent, &ScalarKinds) -> R,
    ) -> Option<R> {
        let agent = self.agents.get_mut(index)?;
        if let Some(free) = agent.free.as_ref().filter(|_| agent.is_active()) {
            self.quotas.remove_headroom(free.quota_amounts());
        }
        let result = change(agent, &self.kinds);
        if let Some(free) = agent.free.as_ref().filter(|_| agent.is_active()) {
            self.quotas.add_headroom(free.quota_amounts());
        }
        match agent.is_open() {
            true => self.open.insert(index),
            false => self.open.remove(index),
        }
        Some(result)
    }

    /// Lets the next round offer the agent, which may have more free resources than before.
    fn add_candidate(&mut self, index: AgentIx) {
        if self.open.contains(index) {
            self.candidates.add_agent(index);
            self.quotas.has_grown = true;
        }
    }
}
