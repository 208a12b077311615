//! Which part of an agent a client may be offered, and if none, the reason.
//!
//! Rounds and the explanation for users ("why does my framework get no offers?") use the same code.

use meros_proto::resources::{Resource, Resources, Role};
use meros_proto::time::Mono;

use crate::allocator::Allocator;
use crate::allocator::agent_resources::{AgentResources, FreeResources};
use crate::allocator::agents::Agent;
use crate::allocator::amounts::Amounts;
use crate::allocator::clients::Client;
use crate::allocator::filters::AgentRefusals;
use crate::allocator::node::NodeIx;
use crate::allocator::quota::{Allowance, QuotaCut};
use crate::arena::{AgentIx, FrameworkIx};
use crate::model::Capabilities;

/// What to offer of an agent.
#[derive(Debug)]
pub(super) enum Portion {
    /// All free resources.
    All,
    /// A part of them.
    Part(AgentResources),
}

/// Why a client isn't offered an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// The framework gets no offers for the role: see `SubscriptionState`. Nothing else prevents
    /// an offer for long.
    Unwanted,
    /// The agent is disconnected, draining, deactivated or not on the whitelist, or its disk is
    /// full.
    Inactive,
    /// The agent has no free resources.
    Full,
    /// What isn't in use is held for tasks that wait, or too little remains beside that.
    Held,
    /// Tasks of the agent are ending one after the other; it is offered in a moment.
    Delayed,
    /// The agent has GPUs, and the framework lacks GPU_RESOURCES.
    Gpus,
    /// The agent is too old for frameworks with several roles, or for nested roles.
    Roles,
    /// The agent is in another region, and the framework lacks REGION_AWARE.
    Region,
    /// The framework's offer constraints exclude the agent.
    Constraints,
    /// The free resources are reserved for other roles, or need a capability that the framework
    /// lacks.
    Reserved,
    /// The free resources are less than the minimum offer size.
    TooLittle,
    /// The role has reached its quota limit.
    Limit,
    /// The free resources are kept for other roles' quota guarantees.
    Headroom,
    /// The framework refused the free resources, and hasn't revived the role since.
    Refused { until: Mono },
}

/// The part of an agent that the clients of a role, or one of them, may be offered.
#[derive(Debug)]
pub(super) enum RolePortion<'a> {
    /// All free resources.
    All(&'a FreeResources),
    /// Less, and whether because of a quota.
    Less(AgentResources, Option<QuotaCut>),
}

impl RolePortion<'_> {
    fn resources(&self) -> &Resources {
        match self {
            Self::All(free) => free,
            Self::Less(resources, _) => resources,
        }
    }

    fn is_empty(&self) -> bool {
        match self {
            Self::All(_) => false,
            Self::Less(resources, _) => resources.is_empty(),
        }
    }

    fn amounts(&self) -> &Amounts {
        match self {
            Self::All(free) => free.amounts(),
            Self::Less(resources, _) => resources.amounts(),
        }
    }

    /// How a quota reduces the portion, if it does.
    pub(super) fn cut(&self) -> Option<QuotaCut> {
        match self {
            Self::All(_) => None,
            Self::Less(_, cut) => *cut,
        }
    }

    fn portion(&self) -> Portion {
        match self {
            Self::All(_) => Portion::All,
            Self::Less(resources, _) => Portion::Part(resources.clone()),
        }
    }
}

impl Allocator {
    /// Whether `amounts` reach the master's minimum offer size.
    pub(super) fn is_enough(&self, amounts: &Amounts) -> bool {
        self.min_allocatable.is_met_by(amounts)
    }

    /// Whether a top-level role and its subroles may be offered enough of an agent for an offer.
    /// All free resources together are enough.
    pub(super) fn could_be_enough(
        &self,
        top_level: &str,
        allowance: Option<Allowance>,
        free: &FreeResources,
    ) -> bool {
        if free.counts_toward_quota() && allowance.is_none() {
            return true;
        }
        let quota_amounts = allowance.as_ref().map_or(free.quota_amounts(), Allowance::amounts);
        if free.counts_toward_quota() || self.is_enough(quota_amounts) {
            return self.is_enough(quota_amounts);
        }
        let is_within = |role: &Role| {
            let below = role.as_str().strip_prefix(top_level);
            below.is_some_and(|below| below.is_empty() || below.starts_with('/'))
        };
        let mut amounts = free.exempt_from_quota(is_within);
        amounts += quota_amounts;
        self.is_enough(&amounts)
    }

    /// Fast path: whether a client may be offered all free resources, which are enough for an
    /// offer. If false, [`Allocator::portion`] decides.
    #[inline]
    pub(super) fn can_take_all(
        &self,
        client: &Client,
        agent: &Agent,
        free: &FreeResources,
    ) -> bool {
        free.counts_toward_quota()
            && !agent.has_restricted
            && client.min_allocatable.is_none()
            && self.quotas.allowance(client.budget, free.quota_amounts()).is_none()
            && self.check_agent(client, agent).is_ok()
    }

    /// The part of an agent's free resources that a client's role may be offered.
    #[inline]
    pub(super) fn portion_for_role<'a>(
        &self,
        client: &Client,
        free: &'a FreeResources,
    ) -> RolePortion<'a> {
        let mut part = match free.portion_for_role(&client.role, &self.kinds) {
            Some(resources) => RolePortion::Less(resources, None),
            None => RolePortion::All(free),
        };
        if let Some((allowance, cut)) = self.quotas.allowance(client.budget, free.quota_amounts()) {
            let rest = allowance.restrict(part.resources(), &self.kinds);
            part = RolePortion::Less(AgentResources::new(rest, &self.kinds), Some(cut));
        }
        part
    }

    /// The portion of an agent that a client may be offered, given its role's portion. The caller
    /// checks whether the client refused all free resources.
    pub(super) fn portion(
        &self,
        at: NodeIx,
        client: &Client,
        agent: &Agent,
        part: &RolePortion<'_>,
        refusals: Option<&AgentRefusals>,
    ) -> Result<Portion, Obstacle> {
        self.check_agent(client, agent)?;
        let is_usable = |one: &Resource| can_use(&client.capabilities, one);
        if agent.has_restricted && !part.resources().iter().all(is_usable) {
            let usable = AgentResources::new(part.resources().filter(is_usable), &self.kinds);
            let usable = RolePortion::Less(usable, part.cut());
            self.check_portion(at, client, &usable, refusals)?;
            return Ok(usable.portion());
        }
        self.check_portion(at, client, part, refusals)?;
        Ok(part.portion())
    }

    /// Whether this portion is enough for an offer and isn't refused.
    fn check_portion(
        &self,
        at: NodeIx,
        client: &Client,
        part: &RolePortion<'_>,
        refusals: Option<&AgentRefusals>,
    ) -> Result<(), Obstacle> {
        let amounts = part.amounts();
        let is_enough = match &client.min_allocatable {
            Some(sets) => sets.is_empty() || sets.iter().any(|set| self.kinds.cover(amounts, set)),
            None => self.is_enough(amounts),
        };
        if !is_enough || part.is_empty() {
            return Err(match part.cut() {
                Some(QuotaCut::Limit) => Obstacle::Limit,
                Some(QuotaCut::Headroom) => Obstacle::Headroom,
                None if part.is_empty() => Obstacle::Reserved,
                None => Obstacle::TooLittle,
            });
        }
        let RolePortion::Less(resources, _) = part else { return Ok(()) };
        match refusals.and_then(|refusals| refusals.refused_until(at, resources)) {
            Some(until) => Err(Obstacle::Refused { until }),
            None => Ok(()),
        }
    }

    /// Whether a client may be offered the agent at all, whatever is free there.
    #[inline]
    pub(super) fn check_agent(&self, client: &Client, agent: &Agent) -> Result<(), Obstacle> {
        let capabilities = &client.capabilities;
        if agent.has_gpus && !capabilities.gpu_resources && self.settings.filter_gpu_resources {
            return Err(Obstacle::Gpus);
        }
        if (capabilities.multi_role && !agent.multi_role)
            || (!agent.hierarchical_role && client.role.as_str().contains('/'))
        {
            return Err(Obstacle::Roles);
        }
        if agent.is_remote && !capabilities.region_aware {
            return Err(Obstacle::Region);
        }
        if client.has_constraints
            && let (Some(spec), Some(framework)) =
                (&agent.spec, self.frameworks.get(client.framework))
            && !framework.constraints.allow(&client.role, spec)
        {
            return Err(Obstacle::Constraints);
        }
        Ok(())
    }

    /// Whether a framework other than `holder` would be offered some of `offered`, if those
    /// resources of the agent were free.
    pub(crate) fn is_wanted(
        &self,
        now: Mono,
        holder: FrameworkIx,
        index: AgentIx,
        offered: &Resources,
    ) -> bool {
        let Some(agent) = self.agents.get(index) else { return false };
        let others = self.frameworks.iter().filter(|(framework, _)| *framework != holder);
        let mut wanting = others
            .flat_map(|(_, framework)| framework.clients.values().copied())
            .filter(|at| self.shares.wants_offers(*at))
            .peekable();
        if wanting.peek().is_none() {
            return false;
        }
        let free = AgentResources::new(offered.unallocated(), &self.kinds);
        let (free, refusals) = (FreeResources::new(free, &self.kinds), self.refusals.of(index));
        wanting.any(|at| {
            let refused_until = refusals.and_then(|refusals| refusals.refused_until(at, &free));
            refused_until.is_none_or(|until| until <= now)
                && self.client(at).is_some_and(|client| {
                    let part = self.portion_for_role(client, &free);
                    self.portion(at, client, agent, &part, refusals).is_ok()
                })
        })
    }

    /// Why a client isn't offered an agent; `None`: it may be the next one.
    pub(super) fn obstacle(&self, at: NodeIx, index: AgentIx) -> Option<Obstacle> {
        let (client, agent) = (self.client(at)?, self.agents.get(index)?);
        if !agent.is_active() {
            return Some(Obstacle::Inactive);
        }
        if let Err(obstacle) = self.check_agent(client, agent) {
            return Some(obstacle);
        }
        let held = self.holds.has_any_of(index).then_some(Obstacle::Held);
        let Some(free) = agent.free() else { return held.or(Some(Obstacle::Full)) };
        let refusals = self.refusals.of(index);
        let part = self.portion_for_role(client, free);
        match self.portion(at, client, agent, &part, refusals) {
            Err(Obstacle::TooLittle) if held.is_some() => held,
            Err(obstacle) => Some(obstacle),
            Ok(Portion::All) => {
                let until = refusals.and_then(|refusals| refusals.refused_until(at, free));
                let delayed = self.candidates.is_delayed(index).then_some(Obstacle::Delayed);
                until.map(|until| Obstacle::Refused { until }).or(delayed)
            }
            Ok(_) => self.candidates.is_delayed(index).then_some(Obstacle::Delayed),
        }
    }
}

/// Whether a framework with these capabilities may be offered `one`.
fn can_use(capabilities: &Capabilities, one: &Resource) -> bool {
    (capabilities.revocable_resources || !one.is_revocable())
        && (capabilities.shared_resources || !one.is_shared())
        && (capabilities.reservation_refinement || !one.is_refined())
}
