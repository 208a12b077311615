//! Decides which demand gets a hold, and on which agent.
//!
//! A new demand is left to ordinary offers while it fits somewhere, because its framework knows
//! better where to put it. Once it is *blocked*, it gets holds: on idle resources, on victims if its
//! class preempts, and on an agent where a task has ended and the rest has only overtaken it.
//!
//! While a framework with a smaller share wants offers, demand with priority 0 or less gets a hold
//! at only every tenth opportunity. From 10 minutes before an agent's maintenance until its end,
//! only places are held there. Volumes, revocable resources and reservations with labels are never
//! held.

use std::collections::BTreeMap;
use std::time::Duration;

use meros_proto::resources::{Quantities, Resources, Role};
use meros_proto::time::Mono;

use crate::allocator::HoldId;
use crate::arena::{AgentIx, FrameworkIx};
use crate::demand::holds::{HoldRecord, Purpose, RETRY_DELAY};
use crate::demand::queue::{DemandId, Entry};
use crate::demand::quota_use::QuotaUse;
use crate::demand::room::Room;
use crate::demand::{Cluster, Demands, Due};

/// How long a demand that fits is left to ordinary offers.
const PATIENCE: Duration = Duration::from_secs(2);
/// How long a framework has to return an offer that is in a hold's way.
pub(super) const OFFER_GRACE: Duration = Duration::from_millis(200);
/// A hold lasts as long as its demand had waited before it, but at least this long,
const HOLD_MIN: Duration = Duration::from_secs(30);
/// and at most this long.
const HOLD_MAX: Duration = Duration::from_secs(3_600);
/// When a demand that left idle resources to others tries again.
const NEXT_CHANCE: Duration = Duration::from_secs(1);
/// A framework with this many holds and held offers is slow, not starved: its other demands that fit
/// are left to ordinary offers, unless they have priority.
const UNUSED_HOLDS_MAX: usize = 1_000;
/// A round starts no further search once it has visited this many agents.
const VISITS_PER_ROUND: usize = 10_000;
/// How many demands that may fit are tried on an agent that has changed.
const TRIED_PER_AGENT: usize = 64;

/// A hold that can be placed.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) agent: AgentIx,
    pub(super) wanted: Resources,
    pub(super) displaced: Vec<HoldId>,
    /// It takes what a gang is collecting.
    pub(super) borrows: bool,
}

impl Demands {
    /// Acts on what has changed or is due. Returns the holds that have waited long enough for the
    /// offers in their way.
    pub(super) fn plan(&mut self, cluster: &mut Cluster<'_>) -> Vec<HoldId> {
        for hold in cluster.allocator.take_lost_holds() {
            self.give_up(cluster, hold, RETRY_DELAY);
        }
        for (framework, task) in cluster.evictions.take_decisions() {
            self.note_answer(cluster, framework, &task);
        }
        // Its other holds there would be filled with what it has just declined.
        for (demand, agent) in std::mem::take(&mut self.declined) {
            let own = self
                .holds
                .on(agent)
                .filter(|(_, it)| it.demand() == Some(demand) && !it.is_place());
            for hold in Vec::from_iter(own.map(|(id, _)| id)) {
                self.give_up(cluster, hold, RETRY_DELAY);
            }
        }
        for agent in std::mem::take(&mut self.crowded) {
            self.check_holds(cluster, agent);
            self.plan_gangs_by(cluster.now.mono);
        }
        for agent in cluster.allocator.take_changed_agents() {
            self.unblock(cluster, agent);
            self.changed.insert(agent);
            self.plan_gangs_by(cluster.now.mono);
        }
        let (mut impatient, mut visits) = (Vec::new(), 0);
        // Each step can make work for the others, but only a bounded amount that is due at once.
        loop {
            let mut searches = Vec::new();
            while let Some(due) = self.timers.pop_due(cluster.now.mono) {
                match due {
                    Due::Expiry(hold) => self.expire(cluster, hold),
                    Due::Rescission(hold) => impatient.push(hold),
                    Due::Victim(victim) => self.check_victim(cluster, victim),
                    Due::Search(demand) => searches.push(demand),
                    Due::Gangs => self.plan_gangs(cluster),
                }
            }
            if searches.is_empty() && self.changed.is_empty() {
                return impatient;
            }
            searches.sort_by_key(|id| self.queue.get(*id).map(Entry::position));
            for demand in searches {
                match visits < VISITS_PER_ROUND {
                    true => visits += self.search(cluster, demand),
                    false => self.search_by(demand, cluster.now.mono + Duration::from_millis(1)),
                }
            }
            for agent in std::mem::take(&mut self.changed) {
                self.examine(cluster, agent);
            }
        }
    }

    /// Leaves an agent that has joined or changed to ordinary offers, unless a demand has priority.
    /// Others may be about to follow, and holds would put all tasks on the first.
    fn unblock(&mut self, cluster: &Cluster<'_>, agent: AgentIx) {
        let fits = |(id, entry): &(DemandId, &Entry)| {
            entry.is_blocked
                && entry.demand.gang.is_none()
                && !entry.priority().is_urgent()
                && self.may_be_idle(cluster, *id, agent)
                && self.may_use(cluster, *id, agent, None)
        };
        let now = cluster.now.mono;
        for demand in Vec::from_iter(self.queue.iter().filter(fits).map(|(id, _)| id)) {
            if let Some(entry) = self.queue.get_mut(demand) {
                (entry.is_blocked, entry.since) = (false, now);
            }
            self.search_by(demand, now + PATIENCE);
        }
    }

    /// Makes sure that all agents are searched for a demand at this time or before.
    pub(super) fn search_by(&mut self, demand: DemandId, at: Mono) {
        let (due, Some(entry)) = (Due::Search(demand), self.queue.get(demand)) else { return };
        if entry.demand.gang.is_some() {
            self.plan_gangs_by(at);
        } else if self.timers.get(due).is_none_or(|set| at < set) {
            self.timers.set(due, at);
        }
    }

    /// How many more holds a demand needs, unless it is a gang.
    pub(super) fn missing(&self, demand: DemandId) -> usize {
        let Some(entry) =
            self.queue.get(demand).filter(|it| !it.demand.is_delayed && it.demand.gang.is_none())
        else {
            return 0;
        };
        entry.demand.count.saturating_sub(self.holds.count_of(demand) + entry.offers.len())
    }

    /// Looks for idle resources and then for victims. Returns the number of agents visited.
    fn search(&mut self, cluster: &mut Cluster<'_>, demand: DemandId) -> usize {
        let (now, missing) = (cluster.now.mono, self.missing(demand));
        let Some(entry) = self.queue.get_mut(demand).filter(|_| missing > 0) else { return 0 };
        if entry.paused_until > now {
            self.timers.set(Due::Search(demand), entry.paused_until);
            return 0;
        }
        entry.searched = now;
        let mut patient_until = entry.since + PATIENCE;
        let mut is_patient = !entry.is_blocked && now < patient_until;
        let (framework, is_urgent) = (entry.framework, entry.priority().is_urgent());
        if !is_patient && !is_urgent && self.has_many_holds(framework) {
            (is_patient, patient_until) = (true, now + PATIENCE);
        }
        let visits = cluster.agents.by_id.len().max(1);
        let mut quotas = self.quota_use(cluster, &[demand]);
        let has_room = |agent: &AgentIx| {
            self.may_be_idle(cluster, demand, *agent)
                && self.plan_on(cluster, &quotas, demand, *agent, None).is_some()
        };
        let all = cluster.agents.iter().map(|(index, _)| index);
        let mut agents =
            Vec::from_iter(all.filter(has_room).take(if is_patient { 1 } else { missing }));
        // No ordinary offer has what a gang is collecting, so nobody is passed over there.
        let borrows = |agent: &AgentIx| {
            self.gangs.has_claims()
                && self.plan_on(cluster, &quotas, demand, *agent, None).is_some_and(|it| it.borrows)
        };
        let lending = Vec::from_iter(agents.iter().copied().filter(borrows));
        if is_patient && !agents.is_empty() {
            if lending.is_empty() {
                self.search_by(demand, patient_until);
                return visits;
            }
            self.search_by(demand, now);
        }
        if let Some(entry) = self.queue.get_mut(demand) {
            entry.is_blocked = true;
        }
        if lending.len() < agents.len() && !self.takes_chance(cluster, demand, &mut BTreeMap::new())
        {
            self.search_by(demand, now + NEXT_CHANCE);
            if lending.is_empty() {
                return visits;
            }
            agents = lending;
        }
        // One hold on each agent at a time, so that they spread.
        while !agents.is_empty() {
            agents.retain(|agent| {
                let plan = self.plan_on(cluster, &quotas, demand, *agent, None);
                let plan = plan.filter(|_| self.missing(demand) > 0);
                plan.map(|plan| self.place(cluster, &mut quotas, demand, plan, false)).is_some()
            });
        }
        self.preempt(cluster, &mut quotas, demand);
        visits
    }

    fn has_many_holds(&self, framework: FrameworkIx) -> bool {
        let own = self.queue.iter().filter(|(_, it)| it.framework == framework);
        let counts = own.map(|(id, it)| self.holds.count_of(id) + it.offers.len());
        self.holds.len() + self.offers.len() >= UNUSED_HOLDS_MAX
            && counts.sum::<usize>() >= UNUSED_HOLDS_MAX
    }

    /// A quick test without allocations: whether enough may be idle on an agent.
    pub(super) fn may_be_idle(
        &self,
        cluster: &Cluster<'_>,
        demand: DemandId,
        index: AgentIx,
    ) -> bool {
        let (Some(entry), Some(agent)) = (self.queue.get(demand), cluster.agents.get(index)) else {
            return false;
        };
        let (total, used) = (&agent.spec.resources, &agent.used);
        self.preemptions.has_victims_on(index)
            || entry.demand.shape.scalars.iter().all(|(name, amount)| {
                total.scalar(name.as_str()) >= used.scalar(name.as_str()) + amount
            })
    }

    /// Gives what an agent has or will have to the blocked demands, in their order.
    fn examine(&mut self, cluster: &mut Cluster<'_>, agent: AgentIx) {
        let room = (!self.queue.is_empty()).then(|| self.room(cluster, agent)).flatten();
        let Some(room) = room else { return };
        let candidates = self.candidates(cluster, &room);
        if candidates.is_empty() {
            return;
        }
        let (mut quotas, mut chances) = (self.quota_use(cluster, &candidates), BTreeMap::new());
        let now = cluster.now.mono;
        for demand in candidates {
            while self.missing(demand) > 0 {
                let idle = self.plan_on(cluster, &quotas, demand, agent, None);
                let fits_now = idle.is_some();
                if !fits_now && self.could_preempt_on(cluster, &quotas, demand, agent) {
                    // Another agent may need fewer victims.
                    self.search_by(demand, now + RETRY_DELAY);
                    break;
                }
                let plan = idle.or_else(|| self.plan_behind(cluster, &quotas, demand, agent));
                let Some(plan) = plan else { break };
                if !plan.borrows && !self.takes_chance(cluster, demand, &mut chances) {
                    if fits_now {
                        self.search_by(demand, now + NEXT_CHANCE);
                    }
                    break;
                }
                self.place(cluster, &mut quotas, demand, plan, !fits_now);
            }
        }
    }

    /// The blocked demands for which an agent may have enough, judged by amounts alone.
    fn candidates(&self, cluster: &Cluster<'_>, room: &Room) -> Vec<DemandId> {
        let mut tasks = Vec::from_iter(self.transient_tasks(cluster, room.agent));
        tasks.sort_unstable_by_key(|live| std::cmp::Reverse(live.number));
        // What is idle once the newest tasks have ended, by their count.
        let mut sums = vec![room.idle.quantities()];
        for live in &tasks {
            let mut sum = live.task.resources.quantities();
            sum += sums.last().unwrap_or(&Quantities::new());
            sums.push(sum);
        }
        let may_fit = |(id, entry): &(DemandId, &Entry)| {
            let overtakers = tasks.partition_point(|live| live.number > entry.last_task);
            entry.is_blocked
                && entry.paused_until <= cluster.now.mono
                && (entry.priority().preempts || entry.demand.shape.is_within(&sums[overtakers]))
                && self.missing(*id) > 0
                && self.may_use(cluster, *id, room.agent, None)
        };
        self.queue.iter().filter(may_fit).map(|(id, _)| id).take(TRIED_PER_AGENT).collect()
    }

    /// A hold that waits for the tasks that have overtaken the demand.
    fn plan_behind(
        &self,
        cluster: &Cluster<'_>,
        quotas: &QuotaUse,
        demand: DemandId,
        agent: AgentIx,
    ) -> Option<Plan> {
        let entry = self.queue.get(demand)?;
        let may_wait = self.holds.has_room_for(entry.priority().value)
            && !cluster.allocator.is_offer_blocking_quotas(&entry.demand.role)
            && !self.looks_for_gaps(cluster, entry, agent)
            && !self.has_gang_in_quota(cluster, &entry.demand.role, entry.priority().value);
        may_wait.then(|| self.plan_on(cluster, quotas, demand, agent, Some(entry.last_task)))?
    }

    /// A hold on idle resources and, if `last_task` is given, on those of newer tasks.
    fn plan_on(
        &self,
        cluster: &Cluster<'_>,
        quotas: &QuotaUse,
        demand: DemandId,
        agent: AgentIx,
        last_task: Option<u64>,
    ) -> Option<Plan> {
        let entry =
            self.queue.get(demand).filter(|_| self.may_use(cluster, demand, agent, None))?;
        // An urgent demand would evict tasks elsewhere instead.
        if self.gangs.is_unsettled(agent) && !entry.priority().is_urgent() {
            return None;
        }
        let mut space = self.space(cluster, &self.room(cluster, agent)?, entry, None);
        let coming = last_task.map(|last| self.overtakers(cluster, agent, last));
        let coming = coming.unwrap_or_default();
        let mut wanted = space.select(&coming);
        let mut borrows = wanted.is_none() && last_task.is_none() && space.has_waiting_gangs();
        if borrows {
            space.keep_for_gangs(&self.kept_for_gangs(cluster, demand, agent));
            wanted = space.select(&coming);
        }
        let wanted = wanted?;
        // A role at its limit can still wait for its own tasks.
        let role = &entry.demand.role;
        let own = coming_of_role(self, cluster, agent, last_task, role);
        if !quotas.allows(role, &wanted, &own) {
            let may_borrow = last_task.is_none()
                && (self.runs_services(entry.framework)
                    || self.ends_before_gangs_in_quota(cluster, entry));
            (may_borrow && quotas.allows_before_gangs(role, &wanted)).then_some(())?;
            borrows = true;
        }
        Some(Plan { agent, borrows, displaced: space.displaced(&coming, &wanted), wanted })
    }

    /// Whether a demand may have a hold now as far as fair shares are concerned. `decided` has the
    /// answers for this occasion, so that many demands don't add up to more chances.
    fn takes_chance(
        &mut self,
        cluster: &Cluster<'_>,
        demand: DemandId,
        decided: &mut BTreeMap<(FrameworkIx, Role), bool>,
    ) -> bool {
        let Some(entry) = self.queue.get(demand) else { return false };
        let (framework, role) = (entry.framework, entry.demand.role.clone());
        if entry.priority().is_urgent() || !cluster.allocator.is_behind_others(framework, &role) {
            return true;
        }
        decided.insert((framework, role.clone()), false).is_none()
            && self.queue.take_chance(framework, &role)
    }

    /// Places a hold. Returns its id.
    pub(super) fn place(
        &mut self,
        cluster: &mut Cluster<'_>,
        quotas: &mut QuotaUse,
        demand: DemandId,
        plan: Plan,
        waits_for_overtakers: bool,
    ) -> Option<HoldId> {
        let Plan { agent, wanted, displaced, borrows } = plan;
        for hold in displaced {
            self.give_up(cluster, hold, RETRY_DELAY);
        }
        let (now, entry) = (cluster.now.mono, self.queue.get(demand)?);
        let (framework, role) = (entry.framework, entry.demand.role.clone());
        let priority = entry.priority();
        // A launch on an offer in the way would need further victims.
        let (purpose, grace) = match priority.preempts && !waits_for_overtakers {
            _ if borrows => (Purpose::Borrowed(demand), OFFER_GRACE),
            true => (Purpose::Preemption(demand), Duration::ZERO),
            false => (Purpose::Overtaken { demand, last_task: entry.last_task }, OFFER_GRACE),
        };
        let until = now + now.since(entry.since).clamp(HOLD_MIN, HOLD_MAX);
        if borrows {
            self.empty_waiting_holds(cluster, agent);
            if !quotas.allows(&role, &wanted, &Resources::new()) {
                self.empty_holds_in_quota(cluster, &role);
            }
        }
        quotas.add(&role, &wanted);
        let (id, priority) = (self.holds.new_id(), priority.value);
        let record = HoldRecord { framework, role, agent, wanted, purpose, priority, until };
        self.set_hold(cluster, id, record);
        self.timers.set(Due::Rescission(id), now + grace);
        self.queue.end_turn(demand);
        Some(id)
    }

    /// Lets a hold last at least until this time.
    pub(super) fn extend_hold(&mut self, cluster: &mut Cluster<'_>, id: HoldId, until: Mono) {
        if let Some(record) = self.holds.get(id).filter(|record| record.until < until) {
            self.set_hold(cluster, id, HoldRecord { until, ..record.clone() });
        }
    }

    /// Gives up the holds of an agent whose resources a new task has taken for good.
    pub(super) fn check_holds(&mut self, cluster: &mut Cluster<'_>, agent: AgentIx) {
        let Some(room) = self.room(cluster, agent) else { return };
        let unheld = room.idle - &self.held_on(cluster.allocator, agent);
        let is_hopeless = |(id, record): &(HoldId, &HoldRecord)| {
            let coming = match record.purpose {
                Purpose::Overtaken { last_task, .. } => self.overtakers(cluster, agent, last_task),
                Purpose::Preemption(_) | Purpose::Borrowed(_) => Resources::new(),
                // The next plan decides.
                Purpose::Gang(_) => return false,
                // The executor of the task that it replaces may still be ending.
                Purpose::Place(_) | Purpose::Unclaimed { .. } | Purpose::Kept(_) => return false,
            };
            let held = cluster.allocator.held(*id).cloned().unwrap_or_default();
            !(coming + &unheld + held).contains(&record.wanted)
        };
        for hold in Vec::from_iter(self.holds.on(agent).filter(is_hopeless).map(|(id, _)| id)) {
            self.give_up(cluster, hold, RETRY_DELAY);
        }
    }
}

/// The resources of those overtakers that count toward the same quota as `role`.
fn coming_of_role(
    demands: &Demands,
    cluster: &Cluster<'_>,
    agent: AgentIx,
    last_task: Option<u64>,
    role: &Role,
) -> Resources {
    let Some(last_task) = last_task else { return Resources::new() };
    let top = role.top_level();
    let tasks = demands.transient_tasks(cluster, agent);
    let own = tasks.filter(|live| live.number > last_task && live.task.role.is_within(&top));
    own.map(|live| &live.task.resources).sum()
}
