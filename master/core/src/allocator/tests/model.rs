//! A model of the allocation rules, written as simply as possible: it computes everything from
//! lists on each call and caches nothing. It makes no offers, but says to which client an agent
//! must be offered next, and what of it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meros_proto::resources::{Name, Quantities, Resource, Resources, Role, Scalar, Value};
use meros_proto::time::Mono;

use crate::allocator::revivals::{EARLY_REVIVALS_MAX, PAUSE_PER_AGENT};
use crate::allocator::{
    AllocatorInput as Input, FrameworkOptions, Hold, HoldId, NewOffer, ReturnReason, Settings,
    Sorter,
};
use crate::arena::{AgentIx, Dense, FrameworkIx};
use crate::registry::Quota;

pub(super) type Client = (Role, FrameworkIx);

/// For each level of the tree: the share, the number of allocations, and the name. The lowest comes
/// first.
type SortKey = Vec<(f64, u64, String)>;

#[derive(Debug, Default)]
struct Agent {
    total: Resources,
    is_active: bool,
    given: BTreeMap<Client, Resources>,
}

#[derive(Debug)]
struct Refusal {
    agent: AgentIx,
    client: Client,
    resources: Resources,
    until: Mono,
    is_cooldown: bool,
}

#[derive(Debug)]
pub(super) struct Model {
    settings: Settings,
    agents: BTreeMap<AgentIx, Agent>,
    frameworks: BTreeMap<FrameworkIx, FrameworkOptions>,
    active: BTreeSet<FrameworkIx>,
    /// Also roles that a framework has left, since it may still have resources there.
    clients: BTreeSet<Client>,
    suppressed: BTreeSet<Client>,
    refusals: Vec<Refusal>,
    revived: BTreeMap<Client, Mono>,
    revivals: BTreeMap<Client, Mono>,
    early_revivals: BTreeMap<Client, u8>,
    weights: BTreeMap<Role, f64>,
    quotas: BTreeMap<Role, Quota>,
    /// Each with what it has collected, which is also among what its client was given.
    holds: BTreeMap<HoldId, (Hold, Resources)>,
    pub(super) lost_holds: BTreeSet<HoldId>,
    /// The number of allocations by path in the tree.
    allocation_count: BTreeMap<String, u64>,
}

impl Model {
    pub(super) fn new(settings: Settings) -> Self {
        Self {
            settings,
            agents: BTreeMap::new(),
            frameworks: BTreeMap::new(),
            active: BTreeSet::new(),
            clients: BTreeSet::new(),
            suppressed: BTreeSet::new(),
            refusals: Vec::new(),
            revived: BTreeMap::new(),
            revivals: BTreeMap::new(),
            early_revivals: BTreeMap::new(),
            weights: BTreeMap::new(),
            quotas: BTreeMap::new(),
            holds: BTreeMap::new(),
            lost_holds: BTreeSet::new(),
            allocation_count: BTreeMap::new(),
        }
    }

    pub(super) fn handle(&mut self, now: Mono, input: &Input) {
        match input {
            Input::FrameworkDescribed { framework, options } => {
                self.describe(now, *framework, options);
            }
            Input::FrameworkActivated { framework } => drop(self.active.insert(*framework)),
            Input::FrameworkDeactivated { framework } => {
                self.active.remove(framework);
                self.void(|client| client.1 == *framework);
            }
            Input::FrameworkRemoved { framework } => {
                self.void(|client| client.1 == *framework);
                self.active.remove(framework);
                self.frameworks.remove(framework);
                self.clients.retain(|client| client.1 != *framework);
                self.suppressed.retain(|client| client.1 != *framework);
                self.revived.retain(|client, _| client.1 != *framework);
                self.early_revivals.retain(|client, _| client.1 != *framework);
                let places: BTreeSet<_> =
                    self.clients.iter().flat_map(|one| self.path(one)).collect();
                self.allocation_count.retain(|place, _| places.contains(place));
            }
            Input::Revived { framework, role } => self.revive(now, (role.clone(), *framework)),
            Input::OfferUsed { framework, role } => {
                let left = self.early_revivals.entry((role.clone(), *framework)).or_default();
                *left = EARLY_REVIVALS_MAX.min(*left + 1);
            }
            Input::Suppressed { framework, role } => {
                self.suppressed.insert((role.clone(), *framework));
            }
            Input::AgentAdded { agent, total, .. } => {
                let added = Agent { total: total.clone(), ..Agent::default() };
                self.agents.insert(*agent, added);
            }
            Input::AgentChanged { agent, total } => {
                self.agents.get_mut(agent).expect("it is known").total = total.clone();
                self.refusals.retain(|refusal| refusal.agent != *agent);
            }
            Input::AgentResized { agent, total } => {
                self.agents.get_mut(agent).expect("it is known").total = total.clone();
            }
            Input::AgentActivated { agent } => {
                self.agents.get_mut(agent).expect("it is known").is_active = true;
            }
            Input::AgentDeactivated { agent } => {
                self.agents.get_mut(agent).expect("it is known").is_active = false;
            }
            Input::AgentRemoved { agent } => {
                self.agents.remove(agent);
                self.refusals.retain(|refusal| refusal.agent != *agent);
            }
            Input::Converted { framework, role, agent, conversion } => {
                let agent = self.agents.get_mut(agent).expect("it is known");
                let given = agent.given.get_mut(&(role.clone(), *framework));
                let given = given.expect("it was offered something");
                assert!(given.try_convert(conversion) && agent.total.try_convert(conversion));
            }
            Input::Returned { framework, role, agent, resources, reason } => {
                let client = (role.clone(), *framework);
                self.deallocate(now, client, *agent, resources.unallocated(), *reason);
            }
            Input::WeightsSet { weights } => self.weights.extend(weights.clone()),
            Input::QuotasChanged { quotas } => self.quotas = quotas.clone(),
            Input::HoldSet { id, hold } => {
                let held = self.release(*id);
                let kept = held.clone() - &(held - &hold.wanted);
                self.give(hold, &kept);
                self.holds.insert(*id, (Hold::clone(hold), kept));
            }
            Input::HoldReleased { id } => drop(self.release(*id)),
            other => panic!("no history has {other:?}"),
        }
        for (id, (hold, _)) in self.holds.clone() {
            if !self.is_possible(&hold) {
                self.release(id);
                self.lost_holds.insert(id);
            }
        }
    }

    /// Applies what depends on time only.
    pub(super) fn pass(&mut self, now: Mono) {
        self.refusals.retain(|refusal| refusal.until > now);
        let due: Vec<_> = self.revivals.iter().filter(|(_, due)| **due <= now).collect();
        for client in due.into_iter().map(|(client, _)| client.clone()).collect::<Vec<_>>() {
            self.void(|one| *one == client);
            self.revived.insert(client, now);
        }
    }

    /// The clients to which an agent may be offered next, and what of it: one with the DRF sorter,
    /// possibly several with the random one. `only_owed` restricts them to roles with an open
    /// guarantee.
    pub(super) fn next(&self, agent: AgentIx, only_owed: bool) -> Vec<(Client, Resources)> {
        let eligible = self.clients.iter().filter_map(|client| {
            let is_served = !only_owed || self.is_owed_of(client, agent);
            let portion = self.portion(client, agent).filter(|_| is_served)?;
            Some((self.sort_key(client), (client.clone(), portion)))
        });
        let eligible: Vec<_> = eligible.collect();
        let is_first = |own: &SortKey| !eligible.iter().any(|(other, _)| self.precedes(other, own));
        let first = eligible.iter().filter(|(sort_key, _)| is_first(sort_key));
        first.map(|(_, next)| next.clone()).collect()
    }

    /// Whether one comes before the other with the DRF sorter: decided at the level where their
    /// paths differ.
    fn precedes(&self, one: &SortKey, other: &SortKey) -> bool {
        let Some(level) = one.iter().zip(other).position(|(a, b)| a.2 != b.2) else { return false };
        let sorter = match level + 1 == one.len() {
            true => self.settings.framework_sorter,
            false => self.settings.role_sorter,
        };
        sorter == Sorter::Drf && one[level] < other[level]
    }

    /// Applies an offer.
    pub(super) fn allocate(&mut self, offer: &NewOffer) {
        let client = (offer.role.clone(), offer.framework);
        self.count_allocation(&client);
        let agent = self.agents.get_mut(&offer.agent).expect("a known agent is offered");
        *agent.given.entry(client).or_default() += &*offer.resources;
    }

    fn count_allocation(&mut self, client: &Client) {
        for place in self.path(client) {
            *self.allocation_count.entry(place).or_default() += 1;
        }
    }

    pub(super) fn agents(&self) -> impl Iterator<Item = AgentIx> {
        self.agents.keys().copied()
    }

    pub(super) fn total(&self, agent: AgentIx) -> &Resources {
        &self.agents[&agent].total
    }

    pub(super) fn clients(&self) -> impl Iterator<Item = &Client> {
        self.clients.iter()
    }

    /// All allocations.
    pub(super) fn given(&self) -> impl Iterator<Item = (AgentIx, &Client, &Resources)> {
        let all = self.agents.iter().flat_map(|(index, agent)| {
            agent.given.iter().map(|(client, given)| (*index, client, given))
        });
        all.filter(|(_, _, given)| !given.is_empty())
    }

    pub(super) fn free(&self, agent: AgentIx) -> Resources {
        let agent = &self.agents[&agent];
        agent.total.clone() - &agent.given.values().sum()
    }

    /// A scalar in the offer just applied that exceeds the role's limit.
    pub(super) fn exceeded_by(&self, offer: &NewOffer) -> Option<Name> {
        let quota = self.quotas.get(&offer.role.top_level())?;
        let consumed = self.consumed(&offer.role.top_level());
        let given = offer.resources.filter(counts_toward_quota).quantities();
        let over = given.iter().find(|(name, _)| {
            quota.limits.get(name).is_some_and(|limit| consumed.get(name) > *limit)
        });
        over.map(|(name, _)| name.clone())
    }
}

/// Events.
impl Model {
    fn describe(&mut self, now: Mono, framework: FrameworkIx, options: &FrameworkOptions) {
        self.frameworks.insert(framework, options.clone());
        self.clients.extend(options.roles.iter().map(|role| (role.clone(), framework)));
        let own: Vec<_> = self.clients.iter().filter(|one| one.1 == framework).cloned().collect();
        for client in own {
            let was_suppressed = self.suppressed.remove(&client);
            if options.suppressed.contains(&client.0) {
                self.suppressed.insert(client.clone());
            }
            if !options.roles.contains(&client.0) {
                self.void(|one| *one == client);
            } else if was_suppressed
                && self.active.contains(&framework)
                && !self.suppressed.contains(&client)
            {
                self.revive(now, client);
            }
        }
    }

    fn revive(&mut self, now: Mono, client: Client) {
        self.suppressed.remove(&client);
        let last = self.revived.get(&client).copied();
        let pending = self.revivals.get(&client).copied();
        let mut due = pending.or(last.map(|last| last + self.settings.interval));
        let own = self.refusals.iter().filter(|refusal| refusal.client == client);
        let agents: BTreeSet<_> = own.map(|refusal| refusal.agent).collect();
        let early = last.map(|last| now.max(last + PAUSE_PER_AGENT * agents.len() as u32));
        if let Some(left @ 1..) = self.early_revivals.get_mut(&client)
            && early < due
        {
            *left -= 1;
            due = early;
        }
        match due.filter(|due| *due > now) {
            Some(due) => drop(self.revivals.insert(client, due)),
            None => {
                self.void(|one| *one == client);
                self.revived.insert(client, now);
            }
        }
    }

    fn void(&mut self, whose: impl Fn(&Client) -> bool) {
        self.refusals.retain(|refusal| !whose(&refusal.client));
        self.revivals.retain(|client, _| !whose(client));
    }

    fn deallocate(
        &mut self,
        now: Mono,
        client: Client,
        index: AgentIx,
        resources: Resources,
        reason: ReturnReason,
    ) {
        let agent = self.agents.get_mut(&index).expect("it is known");
        let given = agent.given.get_mut(&client).expect("it was given something");
        assert!(given.try_subtract(&resources), "only what was given comes back");
        match reason {
            ReturnReason::Rescinded => {}
            ReturnReason::TaskEnded => {
                self.refusals.retain(|refusal| refusal.agent != index || !refusal.is_cooldown);
            }
            ReturnReason::Declined { refuse_for } => self.refusals.push(Refusal {
                agent: index,
                client,
                resources,
                until: now + refuse_for.max(self.settings.interval),
                is_cooldown: refuse_for == Duration::ZERO,
            }),
        }
    }
}

/// Holds.
impl Model {
    /// Lets every hold collect, and returns the offers of the complete ones.
    pub(super) fn fill_holds(&mut self) -> Vec<(HoldId, Resources)> {
        let mut order: Vec<_> = self.holds.clone().into_iter().collect();
        order.sort_by_key(|(id, (hold, _))| (std::cmp::Reverse(hold.rank), *id));
        let mut complete = Vec::new();
        for (id, (hold, held)) in order {
            let missing = hold.wanted.clone() - &held;
            let free = missing.clone() - &(missing - &self.free(hold.agent));
            let part: Resources = free.iter().map(|one| self.allowed(&hold.role, one)).collect();
            if !part.is_empty() {
                self.count_allocation(&(hold.role.clone(), hold.framework));
                self.give(&hold, &part);
            }
            let held = held + part;
            self.holds.remove(&id);
            match hold.is_due && held == hold.wanted {
                true => complete.push((id, held)),
                false => drop(self.holds.insert(id, (hold, held))),
            }
        }
        complete
    }

    pub(super) fn holds(&self) -> &BTreeMap<HoldId, (Hold, Resources)> {
        &self.holds
    }

    fn is_possible(&self, hold: &Hold) -> bool {
        let (agent, options) = (self.agents.get(&hold.agent), self.frameworks.get(&hold.framework));
        let (Some(agent), Some(options)) = (agent, options) else { return false };
        agent.is_active
            && agent.total.contains(&hold.wanted)
            && (self.active.contains(&hold.framework) || !hold.is_due)
            && options.roles.contains(&hold.role)
            && (options.capabilities.gpu_resources || agent.total.gpus().is_zero())
    }

    fn give(&mut self, hold: &Hold, resources: &Resources) {
        let agent = self.agents.get_mut(&hold.agent).expect("it is known");
        *agent.given.entry((hold.role.clone(), hold.framework)).or_default() += resources;
    }

    /// Returns what the hold had.
    fn release(&mut self, id: HoldId) -> Resources {
        let Some((hold, held)) = self.holds.remove(&id) else { return Resources::new() };
        if let Some(agent) = self.agents.get_mut(&hold.agent) {
            *agent.given.entry((hold.role, hold.framework)).or_default() -= &held;
        }
        held
    }
}

/// Rules.
impl Model {
    /// What a client may be offered of an agent now.
    fn portion(&self, client: &Client, index: AgentIx) -> Option<Resources> {
        let (role, framework) = client;
        let (agent, options) = (&self.agents[&index], self.frameworks.get(framework)?);
        let capabilities = &options.capabilities;
        let wants = self.active.contains(framework)
            && options.roles.contains(role)
            && !self.suppressed.contains(client);
        let gpus_are_fine = capabilities.gpu_resources || agent.total.gpus().is_zero();
        if !wants || !agent.is_active || !gpus_are_fine {
            return None;
        }
        let may_have = |one: &Resource| {
            one.is_allocatable_to(role)
                && (capabilities.revocable_resources || !one.is_revocable())
                && (capabilities.reservation_refinement || one.reservations().len() < 2)
        };
        let allowed = |one: &Resource| self.allowed(role, one);
        let portion: Resources =
            self.free(index).iter().filter(|one| may_have(one)).map(allowed).collect();
        let sets = options.min_allocatable.get(role).unwrap_or(&self.settings.min_allocatable);
        let holds = |set: &Quantities| portion.quantities().contains(set);
        let is_refused = self.refusals.iter().any(|refusal| {
            refusal.agent == index
                && refusal.client == *client
                && refusal.resources.contains(&portion)
        });
        let is_enough = sets.is_empty() || sets.iter().any(holds);
        (!portion.is_empty() && is_enough && !is_refused).then_some(portion)
    }

    /// The part of a free resource that quotas allow a role.
    fn allowed(&self, role: &Role, one: &Resource) -> Resource {
        match one.as_scalar() {
            Some(amount) if counts_toward_quota(one) => {
                let amount = amount.min(self.allowance(role, one.name()));
                one.clone().with_value(Value::Scalar(amount))
            }
            _ => one.clone(),
        }
    }

    /// How much of a scalar a role may be allocated in all, beside reservations.
    fn allowance(&self, role: &Role, name: &Name) -> Scalar {
        let top = role.top_level();
        let required = self.quotas.keys().map(|role| self.open(role, name)).sum();
        let active = self.agents.iter().filter(|(_, agent)| agent.is_active);
        let common = active.map(|(index, _)| self.free(*index).filter(counts_toward_quota));
        let free: Scalar = common.map(|free| free.quantities().get(name)).sum();
        let spared = free.saturating_sub(required) + self.open(&top, name);
        match self.quotas.get(&top).and_then(|quota| quota.limits.get(name)) {
            Some(limit) => spared.min(limit.saturating_sub(self.consumed(&top).get(name))),
            None => spared,
        }
    }

    /// The open guarantee of a top-level role.
    fn open(&self, top: &Role, name: &Name) -> Scalar {
        let Some(quota) = self.quotas.get(top) else { return Scalar::ZERO };
        quota.guarantees.get(name).saturating_sub(self.consumed(top).get(name))
    }

    fn is_owed_of(&self, client: &Client, agent: AgentIx) -> bool {
        let free = self.free(agent).filter(counts_toward_quota).quantities();
        free.iter().any(|(name, _)| !self.open(&client.0.top_level(), name).is_zero())
    }

    fn consumed(&self, top: &Role) -> Quantities {
        let totals = self.agents.values().map(|agent| agent.total.reserved_within(top));
        let given = self.given().filter(|(_, client, _)| client.0.is_within(top));
        let given = given.map(|(_, _, given)| given.filter(counts_toward_quota));
        totals.chain(given).sum::<Resources>().non_revocable().quantities()
    }

    fn sort_key(&self, client: &Client) -> SortKey {
        let place = |place: String| {
            let times = self.allocation_count.get(&place).copied().unwrap_or(0);
            (self.share(&place), times, place)
        };
        self.path(client).into_iter().map(place).collect()
    }

    /// The paths above a client, and its own: `eng`, `eng/web`, `eng/web/.`, `eng/web/./7`.
    fn path(&self, client: &Client) -> Vec<String> {
        let name = self.frameworks.get(&client.1).map_or("", |options| &options.name);
        let whole = format!("{}/./{name}", client.0);
        let ends = whole.match_indices('/').map(|(end, _)| end).chain([whole.len()]);
        ends.map(|end| whole[..end].to_owned()).collect()
    }

    fn share(&self, place: &str) -> f64 {
        let totals: Resources = self.agents.values().map(|agent| &agent.total).sum();
        let under = |client: &Client| self.path(client).iter().any(|one| one == place);
        let given = self.given().filter(|(_, client, _)| under(client));
        let given = given.map(|(_, _, given)| given.quantities());
        let given = given.fold(Quantities::new(), |mut sum, one| {
            sum += &one;
            sum
        });
        let (weight, total) = (self.weights.get(place), totals.quantities());
        let shares = given.iter().map(|(name, amount)| {
            amount.as_millis() as f64 * (1.0 / total.get(name).as_millis() as f64)
        });
        shares.fold(0.0, f64::max) / weight.copied().unwrap_or(1.0)
    }
}

/// Whether the resource counts toward quotas.
fn counts_toward_quota(one: &Resource) -> bool {
    one.is_unreserved() && !one.is_revocable()
}

/// The name of a framework in a history.
pub(super) fn name_of(framework: FrameworkIx) -> String {
    format!("{:06}", framework.at())
}
