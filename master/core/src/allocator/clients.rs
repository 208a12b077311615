//! Frameworks, and the roles under which they are offered resources.

use std::collections::{BTreeMap, BTreeSet};

use meros_proto::resources::{Quantities, Role};
use meros_proto::time::Mono;
use rand::seq::SliceRandom;

use crate::allocator::Allocator;
use crate::allocator::candidates::NextSample;
use crate::allocator::node::NodeIx;
use crate::allocator::quota::BudgetIx;
use crate::allocator::revivals::{Revivals, SAMPLES, SAMPLES_FOR_ALL};
use crate::arena::{Dense, FrameworkIx};
use crate::constraints::OfferConstraints;
use crate::model::Capabilities;

/// A framework as the allocator sees it.
#[derive(Debug, Default)]
pub(super) struct Framework {
    pub(super) name: String,
    pub(super) capabilities: Capabilities,
    pub(super) constraints: OfferConstraints,
    pub(super) clients: BTreeMap<Role, NodeIx>,
    pub(super) is_active: bool,
}

/// A framework under one role: the unit to which offers are made. Fields that a round reads come
/// first.
#[derive(Debug)]
#[repr(C, align(64))]
pub(super) struct Client {
    pub(super) framework: FrameworkIx,
    pub(super) role: Role,
    pub(super) budget: Option<BudgetIx>,
    pub(super) capabilities: Capabilities,
    /// The framework has offer constraints for this role.
    pub(super) has_constraints: bool,
    /// Overrides the master's `--min_allocatable_resources`.
    pub(super) min_allocatable: Option<Vec<Quantities>>,
    /// The framework is subscribed to the role. If not, it only still has resources under it.
    pub(super) is_subscribed: bool,
    pub(super) is_suppressed: bool,
    revivals: Revivals,
}

/// What the allocator needs of a FrameworkInfo and its SUBSCRIBE call.
#[derive(Debug, Clone)]
pub struct FrameworkOptions {
    /// The framework's id. It decides the order when shares are equal.
    pub name: String,
    pub roles: Vec<Role>,
    /// Roles for which the framework wants no offers.
    pub suppressed: BTreeSet<Role>,
    pub capabilities: Capabilities,
    /// Minimum offer sizes by role, in place of the master's `--min_allocatable_resources`.
    pub min_allocatable: BTreeMap<Role, Vec<Quantities>>,
    pub constraints: OfferConstraints,
}

impl Allocator {
    /// The number of active offer filters by role, as in Mesos's metric
    /// `allocator/mesos/offer_filters/roles/<role>/active`.
    pub(crate) fn filters(&self) -> BTreeMap<Role, usize> {
        let mut filters = BTreeMap::new();
        for (client, count) in self.refusals.filters().filter(|(_, count)| *count > 0) {
            if let Some(client) = self.client(client) {
                *filters.entry(client.role.clone()).or_default() += count;
            }
        }
        filters
    }

    /// Adds or updates a framework.
    pub(super) fn describe_framework(
        &mut self,
        now: Mono,
        framework: FrameworkIx,
        options: FrameworkOptions,
    ) {
        let known = self.frameworks.get_or_default(framework);
        known.name = options.name;
        known.capabilities = options.capabilities;
        known.constraints = options.constraints;
        let FrameworkOptions { roles, suppressed, min_allocatable, .. } = options;
        self.set_roles(now, framework, &roles, &suppressed, &min_allocatable);
    }

    /// Sets the roles of a framework. Roles that are no longer suppressed are revived; refusals for
    /// roles that it left are cleared. All agents are considered again for the framework, since its
    /// capabilities or constraints may have changed.
    fn set_roles(
        &mut self,
        now: Mono,
        framework: FrameworkIx,
        roles: &[Role],
        suppressed: &BTreeSet<Role>,
        min_allocatable: &BTreeMap<Role, Vec<Quantities>>,
    ) {
        for role in roles {
            self.client_of(framework, role);
        }
        let Some(known) = self.frameworks.get(framework) else { return };
        let (is_active, capabilities) = (known.is_active, known.capabilities);
        let constraints = known.constraints.clone();
        for (role, index) in self.clients_of(framework) {
            let min_allocatable = min_allocatable.get(&role).cloned();
            let Some(client) = self.client_mut(index) else { continue };
            let has_own_minimum = min_allocatable.is_some();
            client.min_allocatable = min_allocatable;
            client.capabilities = capabilities;
            client.has_constraints = constraints.apply_to(&role);
            let was_suppressed = client.is_suppressed;
            client.is_subscribed = roles.contains(&role);
            client.is_suppressed = suppressed.contains(&role);
            let (is_subscribed, is_suppressed) = (client.is_subscribed, client.is_suppressed);
            self.shares.set_own_minimum(index, has_own_minimum);
            self.update_wanting(index);
            if !is_subscribed {
                self.clear_refusals(index);
            } else if is_active && was_suppressed && !is_suppressed {
                self.revive(now, framework, &role);
            } else {
                self.candidates.add_client(index);
            }
        }
    }

    /// Call this when the framework connects or disconnects. Disconnecting clears its refusals.
    pub(super) fn set_active(&mut self, framework: FrameworkIx, active: bool) {
        let Some(known) = self.frameworks.get_mut(framework) else { return };
        known.is_active = active;
        for (_, client) in self.clients_of(framework) {
            if !active {
                self.clear_refusals(client);
            }
            self.update_wanting(client);
        }
    }

    pub(super) fn remove_framework(&mut self, framework: FrameworkIx) {
        for (_, client) in self.clients_of(framework) {
            self.clear_refusals(client);
            self.candidates.forget_client(client);
            self.shares.remove_client(client);
            self.clients[client.at()] = None;
        }
        self.frameworks.remove(framework);
    }

    /// Unsuppresses the role at once, and clears its refusals when [`Revivals`] allows it.
    pub(super) fn revive(&mut self, now: Mono, framework: FrameworkIx, role: &Role) {
        let Some(index) = self.known_client(framework, role) else { return };
        let (interval, agents) = (self.settings.interval, self.refusals.agents_of(index));
        let Some(client) = self.client_mut(index) else { return };
        client.is_suppressed = false;
        let pending = client.revivals.pending();
        let due = client.revivals.request(now, interval, agents);
        let has_begun = self.note_wanting(index);
        if let Some(pending) = pending {
            self.revivals.remove(&(pending, index));
        }
        if due > now {
            self.revivals.insert((due, index));
            if has_begun {
                self.offer_sample(now, index, 0);
            }
        } else {
            self.apply_revival(now, index);
        }
    }

    pub(super) fn note_offer_used(&mut self, framework: FrameworkIx, role: &Role) {
        let Some(index) = self.known_client(framework, role) else { return };
        self.candidates.earn_sample(index);
        if let Some(client) = self.client_mut(index) {
            client.revivals.earn();
        }
    }

    /// Applies delayed revivals that are due.
    pub(super) fn apply_due_revivals(&mut self, now: Mono) {
        while let Some(&(due, client)) = self.revivals.first().filter(|(due, _)| *due <= now) {
            self.revivals.remove(&(due, client));
            self.apply_revival(now, client);
        }
    }

    pub(super) fn suppress(&mut self, framework: FrameworkIx, role: &Role) {
        let Some(index) = self.known_client(framework, role) else { return };
        if let Some(client) = self.client_mut(index) {
            client.is_suppressed = true;
        }
        self.candidates.cancel_rest(index);
        self.update_wanting(index);
    }

    /// Returns the client of a framework and role. Creates it if needed, since a framework may have
    /// resources under a role that it left.
    pub(super) fn client_of(&mut self, framework: FrameworkIx, role: &Role) -> NodeIx {
        if let Some(client) = self.known_client(framework, role) {
            return client;
        }
        let known = self.frameworks.get_or_default(framework);
        let index = self.shares.add_client(role, &known.name);
        known.clients.insert(role.clone(), index);
        let client = Client {
            framework,
            role: role.clone(),
            budget: self.shares.budget_of(role),
            capabilities: known.capabilities,
            has_constraints: false,
            min_allocatable: None,
            is_subscribed: false,
            is_suppressed: false,
            revivals: Revivals::default(),
        };
        if self.clients.len() <= index.at() {
            self.clients.resize_with(index.at() + 1, || None);
        }
        self.clients[index.at()] = Some(client);
        index
    }

    pub(super) fn client(&self, index: NodeIx) -> Option<&Client> {
        self.clients.get(index.at())?.as_ref()
    }

    pub(super) fn client_mut(&mut self, index: NodeIx) -> Option<&mut Client> {
        self.clients.get_mut(index.at())?.as_mut()
    }

    /// The quota that applies to a client.
    pub(super) fn budget_of(&self, client: NodeIx) -> Option<BudgetIx> {
        self.client(client)?.budget
    }

    pub(super) fn known_client(&self, framework: FrameworkIx, role: &Role) -> Option<NodeIx> {
        self.frameworks.get(framework)?.clients.get(role).copied()
    }

    fn clients_of(&self, framework: FrameworkIx) -> Vec<(Role, NodeIx)> {
        let clients = self.frameworks.get(framework).map(|known| &known.clients);
        let clients = clients.into_iter().flatten();
        clients.map(|(role, client)| (role.clone(), *client)).collect()
    }

    /// Updates in the tree of shares whether a client wants offers. A client that starts to want
    /// them is offered all agents.
    fn update_wanting(&mut self, index: NodeIx) {
        if self.note_wanting(index) {
            self.candidates.add_client(index);
        }
    }

    /// The same without offers. Returns whether it has begun to want them.
    fn note_wanting(&mut self, index: NodeIx) -> bool {
        let Some(client) = self.client(index) else { return false };
        let is_active =
            self.frameworks.get(client.framework).is_some_and(|framework| framework.is_active);
        let wanting = is_active && client.is_subscribed && !client.is_suppressed;
        self.shares.set_wanting(index, wanting) && wanting
    }

    fn apply_revival(&mut self, now: Mono, index: NodeIx) {
        self.clear_refusals(index);
        let Some(client) = self.client_mut(index) else { return };
        client.revivals.applied(now);
        self.offer_sample(now, index, 0);
    }

    pub(super) fn offer_due_samples(&mut self, now: Mono) {
        while let Some((index, next)) = self.candidates.take_sampled(now) {
            if next.is_earned || next.number < SAMPLES_FOR_ALL {
                self.offer_sample(now, index, next.number);
            } else {
                self.candidates.add_client(index);
            }
        }
    }

    /// After the last sample, all agents are offered.
    fn offer_sample(&mut self, now: Mono, index: NodeIx, number: usize) {
        let is_worthwhile = |it: &&(usize, _)| self.open.iter().nth(2 * it.0).is_some();
        let Some(&(size, pause)) = SAMPLES.get(number).filter(is_worthwhile) else {
            return self.candidates.add_client(index);
        };
        let mut agents = Vec::from_iter(self.open.iter());
        let (sample, _) = agents.partial_shuffle(&mut self.rng, size);
        let next = NextSample { due: now + pause, number: number + 1, is_earned: false };
        self.candidates.add_sample(index, sample, next);
    }

    fn clear_refusals(&mut self, client: NodeIx) {
        self.refusals.clear_client(client);
        // A pending revival has nothing left to clear.
        if let Some(due) = self.client_mut(client).and_then(|client| client.revivals.cancel()) {
            self.revivals.remove(&(due, client));
        }
    }
}
