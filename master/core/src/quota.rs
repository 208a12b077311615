//! Quotas of top-level roles, set by operators and stored in the registry.
//!
//! This module validates, stores and shows quotas, and rescinds offers that violate them; the
//! allocator enforces them.

use std::collections::BTreeMap;
use std::time::Duration;

use meros_proto::resources::{Name, Quantities, Resource, Resources, Role, Scalar};
use meros_proto::time::Now;

use crate::allocator::AllocatorInput;
use crate::input::ReplyTo;
use crate::namespaces::NamespaceChanges;
use crate::output::{Answer, Effect, Refusal};
use crate::registry::ops::{QuotaRemoved, QuotasSet};
use crate::registry::{Op, Quota, Rejected};
use crate::{Master, Out};

/// How long a new leader waits for agents if no quota has a guarantee. Living agents are back by then. A role may
/// exceed its limit by what a later one runs, which is the lesser harm: the agent of the last leader's host may be
/// gone for good, and with it the share that is awaited.
const WAIT_FOR_LIMITS: Duration = Duration::from_secs(5);

/// Operator calls for quotas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QuotaOrder {
    /// UPDATE_QUOTA: sets these quotas; others stay.
    Update {
        /// A quota without guarantees and limits is removed.
        quotas: BTreeMap<Role, Quota>,
        /// Skip the checks against the cluster's capacity and current consumption.
        force: bool,
    },
    /// SET_QUOTA (deprecated in Mesos): for a role without a quota.
    Set {
        role: Role,
        /// The guarantee, which is also the limit.
        guarantee: Quantities,
        /// Skip the check against the cluster's capacity.
        force: bool,
    },
    /// REMOVE_QUOTA (deprecated in Mesos): for a role with a quota.
    Remove { role: Role },
}

/// Appended to errors that `force` would avoid.
const FORCE: &str = "(use 'force' flag to bypass this check)";

impl Master {
    /// Sets or removes quotas, all or none.
    pub(crate) fn order_quota(
        &mut self,
        now: Now,
        reply: ReplyTo,
        order: QuotaOrder,
        out: &mut Out,
    ) {
        if let Some(role) = self.overruled_namespace(&order) {
            let why = format!(
                "The namespace {role} sets the limits of its role: use `meros namespace update`"
            );
            return out.effect(Effect::Reply {
                to: reply,
                answer: Answer::Refused(Refusal::Conflict(why)),
            });
        }
        let done = match order {
            QuotaOrder::Update { quotas, force } => self.update_quotas(quotas, force, out),
            QuotaOrder::Set { role, guarantee, force } => {
                self.set_quota(role, guarantee, force, out)
            }
            QuotaOrder::Remove { role } => {
                self.registry.propose(QuotaRemoved { role }, out).map_err(|rejected| {
                    Refusal::Invalid(format!("Failed to remove quota: {rejected}"))
                })
            }
        };
        if done.is_ok() {
            self.quotas_changed(now);
            self.rescind_for_quotas(now, out);
        }
        let answer = done.map_or_else(Answer::Refused, |()| Answer::Done);
        out.effect(Effect::Reply { to: reply, answer });
    }

    /// A role whose limits `order` would change although its namespace sets them. Guarantees may change.
    fn overruled_namespace<'a>(&self, order: &'a QuotaOrder) -> Option<&'a Role> {
        match order {
            QuotaOrder::Update { quotas, .. } => {
                let differs = |it: &(&Role, &Quota)| {
                    self.namespaces.limits(it.0).is_some_and(|own| own != it.1.limits)
                };
                quotas.iter().find(differs).map(|it| it.0)
            }
            QuotaOrder::Set { role, .. } | QuotaOrder::Remove { role } => {
                self.namespaces.limits(role).map(|_| role)
            }
        }
    }

    /// Gives the roles of namespaces their quotas. A lowered one ends no task.
    pub(crate) fn change_namespaces(&mut self, now: Now, changes: NamespaceChanges, out: &mut Out) {
        let quotas = self.namespaces.change(changes, self.registry.state().quotas());
        if !quotas.is_empty() && self.record_quotas(quotas, out).is_ok() {
            self.quotas_changed(now);
            self.rescind_for_quotas(now, out);
        }
    }

    /// Passes the quotas to the allocator.
    fn quotas_changed(&mut self, now: Now) {
        let quotas = self.registry.state().quotas().clone();
        self.allocator.handle(now, AllocatorInput::QuotasChanged { quotas });
    }

    /// Restores quotas after the master's start: no offers are made until most agents have
    /// re-registered, because guaranteed resources might be offered to others.
    pub(crate) fn restore_quotas(&mut self, now: Now) {
        if self.registry.state().quotas().is_empty() {
            return;
        }
        self.quotas_changed(now);
        let agents = (self.known_at_start as f64 * self.config.recovered_agents).ceil() as usize;
        let quotas = self.registry.state().quotas();
        let longest = match quotas.values().all(|it| it.guarantees.is_empty()) {
            true => WAIT_FOR_LIMITS,
            false => Duration::MAX,
        };
        let until = now.mono + self.config.recovery_timeout.min(longest);
        self.allocator.handle(now, AllocatorInput::Recovering { agents, until });
    }

    /// Rescinds offers to roles above their limit, and other offers until the guarantees can be
    /// fulfilled.
    fn rescind_for_quotas(&mut self, now: Now, out: &mut Out) {
        let offers: Vec<_> =
            self.offers.iter().map(|(number, live)| (number, live.offer.role.clone())).collect();
        for (number, role) in offers {
            if self.allocator.is_offer_blocking_quotas(&role) {
                self.rescind(now, number, out);
            }
        }
    }

    /// UPDATE_QUOTA: a quota without guarantees and limits is removed.
    fn update_quotas(
        &mut self,
        quotas: BTreeMap<Role, Quota>,
        force: bool,
        out: &mut Out,
    ) -> Result<(), Refusal> {
        self.check_config(&quotas)?;
        if !force {
            self.check_limits(&quotas).map_err(Refusal::Invalid)?;
            self.check_capacity(&quotas).map_err(Refusal::Invalid)?;
        }
        self.record_quotas(quotas, out)
    }

    /// SET_QUOTA: the guarantee is also the limit.
    fn set_quota(
        &mut self,
        role: Role,
        guarantee: Quantities,
        force: bool,
        out: &mut Out,
    ) -> Result<(), Refusal> {
        if self.registry.state().quotas().contains_key(&role) {
            let message = format!("Failed to set quota: role '{role}' already has quota");
            return Err(Refusal::Invalid(message));
        }
        let limits = guarantee.iter().map(|(name, amount)| (name.clone(), amount)).collect();
        let quotas = BTreeMap::from([(role, Quota { guarantees: guarantee, limits })]);
        self.check_config(&quotas)?;
        if !force {
            self.check_capacity(&quotas).map_err(Refusal::Conflict)?;
        }
        self.record_quotas(quotas, out)
    }

    /// Checks what doesn't depend on the cluster's capacity.
    fn check_config(&self, quotas: &BTreeMap<Role, Quota>) -> Result<(), Refusal> {
        let order = Op::from(QuotasSet { quotas: quotas.clone() });
        match order.check(self.registry.state()) {
            Ok(()) | Err(Rejected::Empty) => Ok(()),
            Err(rejected) => Err(Refusal::Invalid(format!("Invalid QuotaConfig: {rejected}"))),
        }
    }

    fn record_quotas(
        &mut self,
        quotas: BTreeMap<Role, Quota>,
        out: &mut Out,
    ) -> Result<(), Refusal> {
        match self.registry.propose(QuotasSet { quotas }, out) {
            // An empty request succeeds.
            Ok(()) | Err(Rejected::Empty) => Ok(()),
            Err(rejected) => Err(Refusal::Invalid(format!("Invalid QuotaConfig: {rejected}"))),
        }
    }

    /// Checks that connected agents have enough resources for all guarantees. Statically reserved
    /// and revocable resources don't count.
    fn check_capacity(&self, new: &BTreeMap<Role, Quota>) -> Result<(), String> {
        if new.values().all(|quota| quota.guarantees.is_empty()) {
            return Ok(());
        }
        let mut guaranteed = Quantities::new();
        let known = self.registry.state().quotas().iter();
        let kept = known.filter(|(role, _)| !new.contains_key(*role));
        kept.chain(new).for_each(|(_, quota)| guaranteed += &quota.guarantees);
        let mut capacity = Quantities::new();
        for (_, agent) in self.agents.iter().filter(|(_, agent)| agent.link.is_some()) {
            let counts = |one: &Resource| {
                let is_static = !one.is_unreserved() && !one.is_dynamically_reserved();
                !is_static && !one.is_revocable()
            };
            capacity += &agent.spec.resources.filter(counts).quantities();
        }
        match capacity.contains(&guaranteed) {
            true => Ok(()),
            false => Err(format!(
                "Invalid QuotaConfig: total quota guarantees '{guaranteed}' exceed cluster \
                 capacity '{capacity}' {FORCE}"
            )),
        }
    }

    /// Checks that no role already consumes more than its new limit.
    fn check_limits(&self, new: &BTreeMap<Role, Quota>) -> Result<(), String> {
        if new.values().all(|quota| quota.limits.is_empty()) {
            return Ok(());
        }
        let consumption = self.consumption();
        for (role, quota) in new {
            let Some(consumed) = consumption.get(role) else { continue };
            let exceeds = |(name, limit): (&Name, &Scalar)| consumed.get(name) > *limit;
            if quota.limits.iter().any(exceeds) {
                return Err(format!(
                    "Invalid QuotaConfig: Role '{role}' is already consuming '{consumed}'; this is \
                     more than the requested limits '{}' {FORCE}",
                    limits_text(&quota.limits)
                ));
            }
        }
        Ok(())
    }

    /// What each top-level role consumes of its quota: all reservations for it and its subroles,
    /// and the unreserved resources that their tasks use. Offers don't count.
    pub(crate) fn consumption(&self) -> BTreeMap<Role, Quantities> {
        let mut consumed: BTreeMap<Role, Quantities> = BTreeMap::new();
        let mut count = |role: &Role, one: &Resource| {
            let amounts = Resources::from_iter([one.clone()]).quantities();
            *consumed.entry(role.top_level()).or_default() += &amounts;
        };
        for (_, agent) in self.agents.iter() {
            for one in agent.spec.resources.iter() {
                if let Some(role) = one.reserved_role() {
                    count(role, one);
                }
            }
        }
        for (_, framework) in self.frameworks.all.iter() {
            for one in framework.used.iter().filter(|one| one.is_unreserved()) {
                if let Some(role) = one.allocation_role() {
                    count(role, one);
                }
            }
        }
        consumed
    }
}

fn limits_text(limits: &BTreeMap<Name, Scalar>) -> String {
    let one = |(name, limit): (&Name, &Scalar)| format!("{name}:{limit}");
    limits.iter().map(one).collect::<Vec<_>>().join("; ")
}
