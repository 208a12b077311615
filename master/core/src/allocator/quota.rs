//! Quotas: guarantees and limits of top-level roles.
//!
//! Quotas apply to scalars that are neither reserved nor revocable. A role has *consumed*
//! everything reserved for it and its subroles, used or not, and what else is allocated to them.
//! The guaranteed amounts that a role hasn't consumed are its *open* guarantee. As much must stay
//! free somewhere in the cluster: this is the *headroom* that others don't get. So of an agent, a
//! role may get
//!
//! > at most its open guarantee plus the cluster's surplus, and never more than its limit leaves.

use std::collections::BTreeMap;

use meros_proto::resources::{Name, Resource, Resources, Role, Scalar, Value};

use crate::allocator::Allocator;
use crate::allocator::agent_resources::counts_toward_quota;
use crate::allocator::amounts::{Amounts, MinAllocatable, ScalarKinds};
use crate::arena::{Dense, dense};
use crate::registry::Quota;

dense! {
    /// The quota of one top-level role, until quotas are set again.
    pub(super) BudgetIx;
}

const UNLIMITED: Scalar = Scalar::from_millis(i64::MAX);

/// All quotas and their consumption.
#[derive(Debug, Default)]
pub(super) struct Quotas {
    budgets: Vec<Budget>,
    /// Minimum offer size.
    min_allocatable: MinAllocatable,
    /// Free amounts on active agents.
    headroom: Amounts,
    /// The sum of open guarantees.
    required: Amounts,
    /// Whether `required` isn't zero.
    has_open_guarantees: bool,
    /// Some role may get more than when agents were last considered.
    pub(super) has_grown: bool,
}

#[derive(Debug, Clone)]
struct Budget {
    role: Role,
    guaranteed: Amounts,
    /// By scalar. Others are unlimited.
    limits: Vec<(usize, Scalar)>,
    consumed: Amounts,
    /// The limits minus what is consumed; unlimited scalars have a very large amount.
    remaining: Amounts,
    /// Whether `remaining` is too little for an offer.
    is_exhausted: bool,
}

impl Allocator {
    /// Replaces all quotas, and computes their consumption.
    pub(super) fn set_quotas(&mut self, quotas: &BTreeMap<Role, Quota>) {
        self.quotas = Quotas::new(quotas, self.min_allocatable.clone(), &mut self.kinds);
        self.shares.set_budgets(self.quotas.by_role());
        for client in self.clients.iter_mut().flatten() {
            client.budget = self.shares.budget_of(&client.role);
        }
        self.quotas = self.recounted_quotas();
        // Resources that were withheld may be available now.
        self.open.iter().for_each(|agent| self.candidates.add_agent(agent));
    }

    /// Whether an offer to `role` prevents quotas from being fulfilled: the role exceeds its limit,
    /// or free resources don't suffice for the open guarantees of others while its own is
    /// fulfilled.
    pub fn is_offer_blocking_quotas(&self, role: &Role) -> bool {
        let own = self.shares.budget_of(role).and_then(|at| self.quotas.budgets.get(at.at()));
        let is_owed = own.is_some_and(|own| !own.open_guarantees().is_zero());
        own.is_some_and(Budget::is_exceeded)
            || (!is_owed && !self.quotas.headroom.covers(&self.quotas.required))
    }

    /// How much of a scalar counts toward the quota of `role`, offers and holds included.
    pub(crate) fn consumed(&self, role: &Role, name: &Name) -> Scalar {
        let budget = self.shares.budget_of(role).and_then(|at| self.quotas.budgets.get(at.at()));
        budget.zip(self.kinds.find(name)).map_or(Scalar::ZERO, |(it, at)| it.consumed.get(at))
    }

    /// Recomputes headroom and consumption from all agents.
    pub(super) fn recounted_quotas(&self) -> Quotas {
        let mut counted = self.quotas.unused();
        for (_, agent) in self.agents.iter() {
            if let Some(free) = agent.free().filter(|_| agent.is_active()) {
                counted.add_headroom(free.quota_amounts());
            }
            for (budget, amounts) in self.reserved_in(agent.total()) {
                counted.consume(Some(budget), &amounts);
            }
            for (client, resources) in agent.allocations() {
                counted.consume(self.budget_of(*client), resources.quota_amounts());
            }
        }
        counted
    }

    /// Reservations in `total` for roles with a quota or their subroles.
    pub(super) fn reserved_in(&self, total: &Resources) -> Vec<(BudgetIx, Amounts)> {
        if self.quotas.is_empty() {
            return Vec::new();
        }
        let reserved = total.iter().filter(|one| !one.is_revocable());
        let of_budget = |one: &Resource| {
            let budget = self.shares.budget_of(one.reserved_role()?)?;
            Some((budget, self.kinds.sum([one])))
        };
        reserved.filter_map(of_budget).collect()
    }
}

/// How much of each unreserved, non-revocable scalar of an agent a role may be offered.
#[derive(Debug)]
pub(super) struct Allowance(Amounts);

/// Why a quota reduces what a role may be offered of an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum QuotaCut {
    /// The role's limit.
    Limit,
    /// Headroom for the guarantees of other roles.
    Headroom,
}

impl Budget {
    /// The guaranteed amount of a scalar that isn't consumed yet.
    fn open_guarantee(&self, number: usize) -> Scalar {
        self.guaranteed.get(number).saturating_sub(self.consumed.get(number))
    }

    /// Whether consumption exceeds a limit, as after the limit was lowered.
    fn is_exceeded(&self) -> bool {
        self.limits.iter().any(|(number, limit)| self.consumed.get(*number) > *limit)
    }

    /// What the limits leave of a scalar.
    fn remaining(&self, number: usize) -> Scalar {
        let limit = self.limits.iter().find(|(limited, _)| *limited == number);
        limit.map_or(UNLIMITED, |(_, limit)| limit.saturating_sub(self.consumed.get(number)))
    }

    /// The part of `free` that the limits allow; `None`: all of it.
    fn allowance(&self, free: &Amounts) -> Option<(Allowance, QuotaCut)> {
        let allowance = free.at_most(&self.remaining);
        (allowance != *free).then_some((Allowance(allowance), QuotaCut::Limit))
    }

    fn update_remaining(&mut self, min_allocatable: &MinAllocatable) {
        for (number, limit) in &self.limits {
            *self.remaining.slot(*number) = limit.saturating_sub(self.consumed.get(*number));
        }
        self.is_exhausted = !min_allocatable.is_met_by(&self.remaining);
    }

    /// The open guarantees of all scalars.
    fn open_guarantees(&self) -> Amounts {
        self.guaranteed.above(&self.consumed)
    }
}

impl Quotas {
    /// Creates quotas without consumption and headroom.
    fn new(
        quotas: &BTreeMap<Role, Quota>,
        min_allocatable: MinAllocatable,
        kinds: &mut ScalarKinds,
    ) -> Self {
        let mut budget = |(role, quota): (&Role, &Quota)| {
            let guaranteed = kinds.amounts_of(&quota.guarantees);
            let limits = quota.limits.iter().map(|(name, limit)| (kinds.intern(name), *limit));
            let limits: Vec<_> = limits.collect();
            let kinds = limits.iter().map(|(number, _)| number + 1).max().unwrap_or(0);
            let mut remaining = Amounts::default();
            (0..kinds.max(remaining.kinds()))
                .for_each(|number| *remaining.slot(number) = UNLIMITED);
            let consumed = Amounts::default();
            Budget {
                role: role.clone(),
                guaranteed,
                limits,
                consumed,
                remaining,
                is_exhausted: false,
            }
        };
        Self {
            budgets: quotas.iter().map(&mut budget).collect(),
            min_allocatable,
            ..Self::default()
        }
    }

    /// The same quotas without consumption and headroom.
    fn unused(&self) -> Self {
        let min_allocatable = self.min_allocatable.clone();
        let mut unused = Self { min_allocatable, has_grown: true, ..Self::default() };
        for budget in &self.budgets {
            unused.required += &budget.guaranteed;
            let mut budget = Budget { consumed: Amounts::default(), ..budget.clone() };
            budget.update_remaining(&self.min_allocatable);
            unused.budgets.push(budget);
        }
        unused.has_open_guarantees = !unused.required.is_zero();
        unused
    }

    pub(super) fn by_role(&self) -> BTreeMap<Role, BudgetIx> {
        let numbered = self.budgets.iter().zip(0..);
        numbered.map(|(budget, number)| (budget.role.clone(), BudgetIx::of(number))).collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.budgets.is_empty()
    }

    /// Adds resources that became free on active agents.
    pub(super) fn add_headroom(&mut self, amounts: &Amounts) {
        if !self.is_empty() {
            self.headroom += amounts;
        }
    }

    /// Subtracts resources that aren't free any more.
    #[inline]
    pub(super) fn remove_headroom(&mut self, amounts: &Amounts) {
        if !self.is_empty() {
            self.headroom -= amounts;
        }
    }

    /// Counts resources that were allocated to or reserved for a role.
    #[inline]
    pub(super) fn consume(&mut self, budget: Option<BudgetIx>, amounts: &Amounts) {
        if let Some(budget) = budget {
            self.change(budget, |consumed| *consumed += amounts);
        }
    }

    /// The opposite of [`Quotas::consume`].
    pub(super) fn release(&mut self, budget: Option<BudgetIx>, amounts: &Amounts) {
        if let Some(budget) = budget {
            self.change(budget, |consumed| *consumed -= amounts);
            self.has_grown = true;
        }
    }

    fn change(&mut self, budget: BudgetIx, change: impl FnOnce(&mut Amounts)) {
        let budget = &mut self.budgets[budget.at()];
        let open = budget.open_guarantees();
        change(&mut budget.consumed);
        if !budget.limits.is_empty() {
            budget.update_remaining(&self.min_allocatable);
        }
        self.required -= &open;
        self.required += &budget.open_guarantees();
        self.has_open_guarantees = !self.required.is_zero();
    }

    pub(super) fn guaranteed(&self, budget: BudgetIx) -> &Amounts {
        &self.budgets[budget.at()].guaranteed
    }

    /// What a role has consumed above its limits, as after they were lowered.
    pub(super) fn excess(&self, budget: BudgetIx) -> Amounts {
        let budget = &self.budgets[budget.at()];
        let mut excess = Amounts::default();
        for (number, limit) in &budget.limits {
            *excess.slot(*number) = budget.consumed.get(*number).saturating_sub(*limit);
        }
        excess
    }

    /// Whether any role has an open guarantee.
    pub(super) fn has_open_guarantees(&self) -> bool {
        self.has_open_guarantees
    }

    /// Whether these amounts would help to fulfill a role's guarantee.
    pub(super) fn would_fill_guarantee(
        &self,
        budget: Option<BudgetIx>,
        quota_amounts: &Amounts,
    ) -> bool {
        let Some(budget) = budget.and_then(|budget| self.budgets.get(budget.at())) else {
            return false;
        };
        let adds = |number| {
            !quota_amounts.get(number).is_zero() && !budget.open_guarantee(number).is_zero()
        };
        (0..quota_amounts.kinds()).any(adds)
    }

    /// Whether a role's limits leave too little for any offer of unreserved resources.
    #[inline]
    pub(super) fn is_exhausted(&self, budget: Option<BudgetIx>) -> bool {
        budget.is_some_and(|budget| self.budgets[budget.at()].is_exhausted)
    }

    /// How much of an agent's free resources a role may be offered and why not all; `None`: all of
    /// it.
    #[inline]
    pub(super) fn allowance(
        &self,
        budget: Option<BudgetIx>,
        free: &Amounts,
    ) -> Option<(Allowance, QuotaCut)> {
        let budget = budget.map(|budget| &self.budgets[budget.at()]);
        match budget {
            _ if self.has_open_guarantees() => self.allowance_with_headroom(budget, free),
            Some(budget) if !budget.limits.is_empty() => budget.allowance(free),
            _ => None,
        }
    }

    /// The same while there are open guarantees, which is rarely for long.
    #[cold]
    fn allowance_with_headroom(
        &self,
        budget: Option<&Budget>,
        free: &Amounts,
    ) -> Option<(Allowance, QuotaCut)> {
        let mut allowance = Amounts::default();
        let mut cut = None;
        for number in 0..free.kinds() {
            let free = free.get(number);
            let surplus = self.headroom.get(number).saturating_sub(self.required.get(number));
            let spared =
                surplus + budget.map_or(Scalar::ZERO, |budget| budget.open_guarantee(number));
            let remaining = budget.map_or(UNLIMITED, |budget| budget.remaining(number));
            *allowance.slot(number) = free.min(spared).min(remaining);
            if remaining < free && remaining <= spared {
                cut = Some(QuotaCut::Limit);
            } else if spared < free {
                cut = cut.or(Some(QuotaCut::Headroom));
            }
        }
        Some((Allowance(allowance), cut?))
    }

    /// Compares with recomputed quotas. For tests.
    pub(super) fn broken(&self, counted: &Self) -> Option<String> {
        let same = self.headroom == counted.headroom && self.required == counted.required;
        let pairs = self.budgets.iter().zip(&counted.budgets);
        let differs = pairs.into_iter().find(|(own, other)| own.consumed != other.consumed);
        match differs {
            Some((own, other)) => {
                let (role, own, other) = (&own.role, &own.consumed, &other.consumed);
                Some(format!("{role} consumes {other:?}, quotas say {own:?}"))
            }
            None if !same => Some(format!("free or owed: {counted:?}, quotas say {self:?}")),
            None => None,
        }
    }
}

impl Allowance {
    pub(super) fn amounts(&self) -> &Amounts {
        &self.0
    }

    /// Reduces resources that count toward quotas to the allowance, and keeps all others.
    /// Indivisible resources are kept whole or dropped.
    pub(super) fn restrict(mut self, resources: &Resources, kinds: &ScalarKinds) -> Resources {
        let keep = |one: &Resource| {
            let Some(amount) = one.as_scalar().filter(|_| counts_toward_quota(one)) else {
                return Some(one.clone());
            };
            let remaining = self.0.slot(kinds.find(one.name())?);
            let all = amount.times(one.copies());
            let fits = all <= *remaining;
            let kept =
                if one.is_indivisible() && !fits { Scalar::ZERO } else { all.min(*remaining) };
            *remaining -= kept;
            match kept {
                Scalar::ZERO => None,
                _ if fits => Some(one.clone()),
                kept => Some(one.clone().with_value(Value::Scalar(kept))),
            }
        };
        resources.iter().filter_map(keep).collect()
    }
}
