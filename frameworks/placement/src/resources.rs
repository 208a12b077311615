//! Selects the resources of an offer that a task takes.

use std::collections::BTreeSet;

use meros_proto::resources::{Name, Resource, Resources, Scalar, Value};
use rand::rngs::StdRng;

use crate::ports::{self, HostPort};

/// The label that marks a reservation as made for one instance.
pub const INSTANCE_LABEL: &str = "marathon_task_id";

/// The resources that a task needs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ResourceNeeds {
    /// Amounts above zero.
    pub scalars: Vec<(Name, Scalar)>,
    /// The host ports, in order.
    pub ports: Vec<HostPort>,
    /// The roles whose reservations it accepts; `*` for unreserved resources.
    pub roles: BTreeSet<String>,
}

/// The resources and ports that a launch takes.
#[derive(Debug, PartialEq)]
pub struct TakenResources {
    /// The resources.
    pub resources: Resources,
    /// The host ports, in the order of those of the app's ports that have one.
    pub ports: Vec<u16>,
}

/// What an offer lacks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Shortage {
    /// It would suffice with the resources of roles that the task doesn't accept.
    Role,
    /// It has too little of this.
    Resource(Name),
}

impl ResourceNeeds {
    /// Selects resources of `free`.
    ///
    /// # Errors
    /// All that is missing: the role, the scalars in their order, the ports.
    pub fn take(
        &self,
        free: &Resources,
        rng: &mut StdRng,
    ) -> Result<TakenResources, Vec<Shortage>> {
        let usable =
            |resource: &Resource| is_usable(resource) && self.roles.contains(role_of(resource));
        match self.take_of(&free.filter(usable), rng) {
            Err(missing) if self.take_of(&free.filter(is_usable), rng).is_ok() => {
                Err([vec![Shortage::Role], missing].concat())
            }
            result => result,
        }
    }

    /// All that [`ResourceNeeds::take`] would miss in `free`.
    pub fn shortages(&self, free: &Resources) -> Vec<Shortage> {
        // Which ports are drawn doesn't change whether there are enough.
        self.take(free, &mut rand::SeedableRng::seed_from_u64(0)).err().unwrap_or_default()
    }

    /// A quick check that leaves ports out: whether `resources` have enough of each scalar.
    pub fn could_fit(&self, resources: &Resources) -> bool {
        self.has_scalars(resources, |role| self.roles.contains(role))
    }

    /// The same for an agent's total, of which anything unreserved may have been reserved since.
    pub fn could_ever_fit(&self, total: &Resources) -> bool {
        self.has_scalars(total, |role| role == "*" || self.roles.contains(role))
    }

    fn has_scalars(&self, resources: &Resources, accepts: impl Fn(&str) -> bool) -> bool {
        self.scalars.iter().all(|(name, amount)| {
            let named = resources.iter().filter(|it| it.name() == name && is_usable(it));
            let usable = named.filter(|it| accepts(role_of(it)));
            usable.filter_map(Resource::as_scalar).fold(*amount, Scalar::saturating_sub).is_zero()
        })
    }

    /// What is needed in addition to these amounts and ports. `None`: nothing.
    pub fn beyond(mut self, scalars: &[(Name, Scalar)], ports: &[u16]) -> Option<Self> {
        self.scalars.retain_mut(|(name, amount)| {
            let held = scalars.iter().find(|(other, _)| other == name);
            *amount = amount.saturating_sub(held.map_or(Scalar::ZERO, |(_, held)| *held));
            !amount.is_zero()
        });
        let is_spare = |port: &&u16| !self.ports.contains(&HostPort::Fixed(**port));
        let mut spare = ports.iter().filter(is_spare).collect::<BTreeSet<_>>();
        self.ports.retain(|port| match port {
            HostPort::None => false,
            HostPort::Any => spare.pop_first().is_none(),
            HostPort::Fixed(port) => !ports.contains(port),
        });
        (!self.scalars.is_empty() || !self.ports.is_empty()).then_some(self)
    }

    /// The same in addition to the few resources of one task.
    pub fn beyond_resources(self, held: &Resources) -> Option<Self> {
        let held = held.filter(is_usable);
        let amount = |name: &Name| {
            let named = held.iter().filter(|it| it.name() == name);
            named.filter_map(Resource::as_scalar).sum()
        };
        let scalars = Vec::from_iter(self.scalars.iter().map(|it| (it.0.clone(), amount(&it.0))));
        let ports = Vec::from_iter(held.ports().numbers().filter_map(|it| it.try_into().ok()));
        self.beyond(&scalars, &ports)
    }

    fn take_of(
        &self,
        usable: &Resources,
        rng: &mut StdRng,
    ) -> Result<TakenResources, Vec<Shortage>> {
        let mut resources = Resources::new();
        let mut missing = Vec::new();
        for (name, amount) in &self.scalars {
            match take_scalar(usable, name, *amount) {
                Some(parts) => resources += parts,
                None => missing.push(Shortage::Resource(name.clone())),
            }
        }
        match ports::take(usable, &self.ports, rng) {
            Some((parts, ports)) if missing.is_empty() => {
                resources += parts;
                return Ok(TakenResources { resources, ports });
            }
            Some(_) => {}
            None => missing.push(Shortage::Resource(Name::Ports)),
        }
        Err(missing)
    }
}

/// The part of `taken` that has these amounts and ports, to divide it among tasks.
pub fn select(taken: &Resources, scalars: &[(Name, Scalar)], ports: &[u16]) -> Resources {
    let mut part = Resources::new();
    scalars
        .iter()
        .filter_map(|(name, amount)| take_scalar(taken, name, *amount))
        .for_each(|found| part += found);
    let fixed: Vec<_> = ports.iter().copied().map(HostPort::Fixed).collect();
    // Fixed ports leave nothing to chance.
    part +=
        ports::take(taken, &fixed, &mut rand::SeedableRng::seed_from_u64(0)).unwrap_or_default().0;
    part
}

/// Takes `amount` of a scalar, of reserved resources first: others can't use those.
fn take_scalar(usable: &Resources, name: &Name, amount: Scalar) -> Option<Resources> {
    let mut parts = Resources::new();
    let mut left = amount;
    for resource in reserved_first(usable, name) {
        let Some(there) = resource.as_scalar() else { continue };
        let part = there.min(left);
        parts.add(resource.clone().with_value(Value::Scalar(part)));
        left -= part;
        if left.is_zero() {
            return Some(parts);
        }
    }
    None
}

/// The entries of a resource, the reserved ones first.
pub(super) fn reserved_first<'a>(
    usable: &'a Resources,
    name: &'a Name,
) -> impl Iterator<Item = &'a Resource> {
    let named = || usable.iter().filter(move |resource| resource.name() == name);
    named()
        .filter(|resource| !resource.is_unreserved())
        .chain(named().filter(|resource| resource.is_unreserved()))
}

/// The role in the sense of `acceptedResourceRoles`.
fn role_of(resource: &Resource) -> &str {
    resource.reserved_role().map_or("*", |role| role.as_str())
}

/// Whether an ordinary launch may have it at all: nothing that may be taken back, that is shared,
/// that holds data or is a disk of its own, or that is reserved for one instance.
fn is_usable(resource: &Resource) -> bool {
    let for_an_instance = resource
        .reservations()
        .iter()
        .any(|reservation| reservation.labels.iter().any(|(key, _)| key == INSTANCE_LABEL));
    !resource.is_revocable()
        && !resource.is_shared()
        && resource.disk().is_none()
        && !for_an_instance
}
