//! Why each hold exists, and its life from being placed to its offer, expiry or release.
//!
//! A hold for overtaken demand lasts as long as the demand had already waited, but between 30 s and
//! an hour. A place lasts up to 10 minutes, and so does a hold for victims unless the first rule
//! gives it longer. After a declined offer, the demand avoids that agent and pauses twice as long
//! each time, up to 10 minutes. Filters and SUPPRESS don't apply to the offers of holds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use meros_proto::ids::{ExecutorId, TaskId};
use meros_proto::resources::{Resources, Role};
use meros_proto::time::Mono;

use crate::allocator::{Allocator, AllocatorInput, Hold, HoldId, common};
use crate::arena::{AgentIx, FrameworkIx};
use crate::demand::queue::DemandId;
use crate::demand::{Cluster, Demands, Due};

/// No further hold has to wait while those that do, with the same or a higher priority, want this
/// share of the cluster. Places don't count, whose resources were in use, nor do gangs, which may need all of it.
const WAITING_PERCENT_MAX: u64 = 10;
/// Shares are summed up in these parts of the cluster.
const PARTS: u64 = 1_000_000_000;
/// After a hold was lost, the framework's next report is probably on its way.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Purpose {
    /// The resources of these tasks, until their framework says whether it needs them.
    Unclaimed { tasks: Vec<TaskId>, executor: Option<ExecutorId> },
    /// The resources of a task that has ended, for its successor.
    Place(DemandId),
    /// A place whose framework has lost its connection, until it reports the demand with this name.
    Kept(Arc<str>),
    /// It waits for idle resources, and for the tasks with a number above `last_task`.
    Overtaken { demand: DemandId, last_task: u64 },
    /// It waits for idle resources and victims.
    Preemption(DemandId),
    /// It takes idle resources that a gang is collecting.
    Borrowed(DemandId),
    /// One task of a gang.
    Gang(DemandId),
}

#[derive(Debug, Clone)]
pub(super) struct HoldRecord {
    pub(super) framework: FrameworkIx,
    pub(super) role: Role,
    pub(super) agent: AgentIx,
    pub(super) wanted: Resources,
    pub(super) purpose: Purpose,
    pub(super) priority: i32,
    pub(super) until: Mono,
}

impl HoldRecord {
    pub(super) fn demand(&self) -> Option<DemandId> {
        match self.purpose {
            Purpose::Unclaimed { .. } | Purpose::Kept(_) => None,
            Purpose::Place(demand)
            | Purpose::Overtaken { demand, .. }
            | Purpose::Preemption(demand)
            | Purpose::Borrowed(demand)
            | Purpose::Gang(demand) => Some(demand),
        }
    }

    pub(super) fn is_place(&self) -> bool {
        matches!(self.purpose, Purpose::Unclaimed { .. } | Purpose::Place(_) | Purpose::Kept(_))
    }
}

#[derive(Debug, Default)]
pub(super) struct HoldTable {
    /// Each with the parts of the cluster that it counts as.
    all: BTreeMap<HoldId, (HoldRecord, u64)>,
    by_agent: BTreeSet<(AgentIx, HoldId)>,
    by_demand: BTreeMap<DemandId, BTreeSet<HoldId>>,
    unclaimed: BTreeMap<FrameworkIx, BTreeMap<TaskId, HoldId>>,
    kept: BTreeSet<(FrameworkIx, Arc<str>, HoldId)>,
    /// The parts of the cluster that waiting holds want, by priority.
    waiting: BTreeMap<i32, u64>,
    last_id: u64,
}

impl HoldTable {
    pub(super) fn new_id(&mut self) -> HoldId {
        self.last_id += 1;
        HoldId(self.last_id)
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn get(&self, id: HoldId) -> Option<&HoldRecord> {
        self.all.get(&id).map(|(record, _)| record)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (HoldId, &HoldRecord)> {
        self.all.iter().map(|(id, (record, _))| (*id, record))
    }

    pub(super) fn on(&self, agent: AgentIx) -> impl Iterator<Item = (HoldId, &HoldRecord)> {
        let ids = self.by_agent.range((agent, HoldId(0))..=(agent, HoldId(u64::MAX)));
        ids.filter_map(|(_, id)| Some((*id, self.get(*id)?)))
    }

    /// A demand's holds, oldest first.
    pub(super) fn of(&self, demand: DemandId) -> Vec<HoldId> {
        self.by_demand.get(&demand).into_iter().flatten().copied().collect()
    }

    pub(super) fn count_of(&self, demand: DemandId) -> usize {
        self.by_demand.get(&demand).map_or(0, BTreeSet::len)
    }

    pub(super) fn unclaimed(&self, framework: FrameworkIx, task: &TaskId) -> Option<HoldId> {
        self.unclaimed.get(&framework)?.get(task).copied()
    }

    pub(super) fn kept_for(&self, framework: FrameworkIx, name: &Arc<str>) -> Vec<HoldId> {
        let key = |id| (framework, Arc::clone(name), HoldId(id));
        self.kept.range(key(0)..=key(u64::MAX)).map(|(_, _, id)| *id).collect()
    }

    pub(super) fn of_framework(&self, framework: FrameworkIx) -> Vec<(HoldId, HoldRecord)> {
        let own = self.iter().filter(|(_, record)| record.framework == framework);
        own.map(|(id, record)| (id, record.clone())).collect()
    }

    /// Whether another hold with this priority may wait. Its own size doesn't matter, or a large
    /// one would never get its turn.
    pub(super) fn has_room_for(&self, priority: i32) -> bool {
        let waiting: u64 = self.waiting.range(priority..).map(|(_, parts)| parts).sum();
        waiting < PARTS / 100 * WAITING_PERCENT_MAX
    }

    fn insert(&mut self, id: HoldId, record: HoldRecord, share: f64) {
        self.remove(id);
        let is_exempt = record.is_place() || matches!(record.purpose, Purpose::Gang(_));
        let parts = if is_exempt { 0 } else { (share * PARTS as f64).round() as u64 };
        self.by_agent.insert((record.agent, id));
        if let Some(demand) = record.demand() {
            self.by_demand.entry(demand).or_default().insert(id);
        }
        if let Purpose::Unclaimed { tasks, .. } = &record.purpose {
            let unclaimed = self.unclaimed.entry(record.framework).or_default();
            unclaimed.extend(tasks.iter().map(|task| (task.clone(), id)));
        }
        if let Purpose::Kept(name) = &record.purpose {
            self.kept.insert((record.framework, Arc::clone(name), id));
        }
        *self.waiting.entry(record.priority).or_default() += parts;
        self.all.insert(id, (record, parts));
    }

    fn remove(&mut self, id: HoldId) -> Option<HoldRecord> {
        let (record, parts) = self.all.remove(&id)?;
        self.by_agent.remove(&(record.agent, id));
        if let Some(demand) = record.demand()
            && let Some(ids) = self.by_demand.get_mut(&demand)
            && ids.remove(&id)
            && ids.is_empty()
        {
            self.by_demand.remove(&demand);
        }
        if let Purpose::Unclaimed { tasks, .. } = &record.purpose
            && let Some(unclaimed) = self.unclaimed.get_mut(&record.framework)
        {
            tasks.iter().for_each(|task| _ = unclaimed.remove(task));
            if unclaimed.is_empty() {
                self.unclaimed.remove(&record.framework);
            }
        }
        if let Purpose::Kept(name) = &record.purpose {
            self.kept.remove(&(record.framework, Arc::clone(name), id));
        }
        let left = self.waiting.remove(&record.priority).unwrap_or_default() - parts;
        self.waiting.extend((left > 0).then_some((record.priority, left)));
        Some(record)
    }
}

impl Demands {
    /// What the holds on an agent have collected.
    pub(crate) fn held_on(&self, allocator: &Allocator, agent: AgentIx) -> Resources {
        self.holds.on(agent).filter_map(|(id, _)| allocator.held(id)).sum()
    }

    /// Adds or replaces a hold.
    pub(super) fn set_hold(&mut self, cluster: &mut Cluster<'_>, id: HoldId, record: HoldRecord) {
        let entry = record.demand().and_then(|demand| self.queue.get(demand));
        let hold = Hold {
            framework: record.framework,
            role: record.role.clone(),
            agent: record.agent,
            wanted: record.wanted.clone(),
            rank: match record.purpose {
                _ if record.is_place() => i64::MAX,
                Purpose::Borrowed(_) => i64::MAX - 1,
                Purpose::Gang(gang) if self.gangs.is_starting(gang) => i64::MAX - 1,
                _ => i64::from(record.priority),
            },
            is_due: match record.purpose {
                Purpose::Gang(gang) => self.is_called(gang),
                _ => entry.is_some_and(|entry| !entry.demand.is_delayed),
            },
        };
        cluster.tell(AllocatorInput::HoldSet { id, hold: Box::new(hold) });
        self.timers.set(Due::Expiry(id), record.until);
        let share = cluster.allocator.share_of(&record.wanted);
        self.holds.insert(id, record, share);
    }

    /// Ends a hold, and frees what it has.
    pub(super) fn release(&mut self, cluster: &mut Cluster<'_>, id: HoldId) {
        cluster.tell(AllocatorInput::HoldReleased { id });
        if let Some(record) = self.end_hold(cluster, id) {
            self.changed.insert(record.agent);
            if !matches!(record.purpose, Purpose::Gang(_)) {
                self.plan_gangs_by(cluster.now.mono);
            }
        }
    }

    /// Ends a hold that its demand still needs, and lets the demand look for another.
    pub(super) fn give_up(&mut self, cluster: &mut Cluster<'_>, id: HoldId, delay: Duration) {
        let demand = self.holds.get(id).and_then(HoldRecord::demand);
        self.release(cluster, id);
        if let Some(demand) = demand {
            self.search_by(demand, cluster.now.mono + delay);
        }
    }

    pub(super) fn expire(&mut self, cluster: &mut Cluster<'_>, id: HoldId) {
        // It keeps what it has, unless the next plan finds a better agent.
        if self.holds.get(id).is_some_and(|it| matches!(it.purpose, Purpose::Gang(_))) {
            return self.plan_gangs_by(cluster.now.mono);
        }
        let demand = self.holds.get(id).and_then(HoldRecord::demand);
        if let Some(entry) = demand.and_then(|demand| self.queue.get_mut(demand)) {
            // The tasks that it has waited for in vain count as staying from now on.
            entry.last_task = self.tasks;
        }
        self.give_up(cluster, id, Duration::ZERO);
    }

    /// Releases the holds that exceed a demand's count: places last, and otherwise the newest first.
    pub(super) fn trim(&mut self, cluster: &mut Cluster<'_>, demand: DemandId) {
        let Some(entry) = self.queue.get(demand) else { return };
        let needed = entry.demand.count.saturating_sub(entry.offers.len());
        if self.holds.count_of(demand) <= needed {
            return;
        }
        let mut holds = self.holds.of(demand);
        holds.sort_by_key(|id| !self.holds.get(*id).is_some_and(HoldRecord::is_place));
        for id in holds.into_iter().skip(needed) {
            self.release(cluster, id);
        }
    }

    /// A hold is complete, and is offered under this number. Returns its demand's name.
    pub(super) fn offer(
        &mut self,
        cluster: &mut Cluster<'_>,
        id: HoldId,
        number: u64,
    ) -> Option<Arc<str>> {
        let record = self.end_hold(cluster, id)?;
        let demand = record.demand()?;
        let entry = self.queue.get_mut(demand)?;
        entry.offers.insert(number, record.agent);
        if !record.is_place() {
            entry.last_task = self.tasks;
        }
        self.offers.insert(number, demand);
        Some(Arc::clone(&entry.name))
    }

    /// Call this when an offer is declined, before [`Demands::offer_ended`].
    pub(crate) fn offer_declined(&mut self, now: Mono, number: u64) {
        let entry = self.offers.get(&number).and_then(|demand| self.queue.get_mut(*demand));
        if let Some(entry) = entry
            && let Some(agent) = entry.offers.get(&number).copied()
            // The offers of a gang count as one.
            && (entry.demand.gang.is_none() || entry.paused_until <= now || entry.awaits_report)
        {
            entry.offer_declined(now, agent);
            self.declined.insert((self.offers[&number], agent));
        }
    }

    /// Call this when an offer is no longer outstanding.
    pub(crate) fn offer_ended(&mut self, now: Mono, number: u64) {
        let Some(demand) = self.offers.remove(&number) else { return };
        let Some(entry) = self.queue.get_mut(demand) else { return };
        self.changed.extend(entry.offers.remove(&number));
        entry.offer_ended(now);
        let until = entry.paused_until;
        self.search_by(demand, until);
        self.plan_gangs_by(now);
    }

    /// The outstanding offers that have what a hold lacks, except those of other holds.
    pub(super) fn offers_in_the_way(&self, cluster: &Cluster<'_>, id: HoldId) -> Vec<u64> {
        let (Some(record), Some(held)) = (self.holds.get(id), cluster.allocator.held(id)) else {
            return Vec::new();
        };
        let mut missing = record.wanted.clone() - held;
        if let Some(free) = cluster.allocator.free(record.agent) {
            missing -= free;
        }
        let offers = cluster.agents.get(record.agent).into_iter().flat_map(|agent| &agent.offers);
        let helps = |number: &u64| {
            let live = cluster.offers.get(*number).filter(|_| !self.offers.contains_key(number));
            let part = live.map(|live| common(&missing, &live.offer.resources.unallocated()));
            part.filter(|part| !part.is_empty()).map(|part| missing -= &part).is_some()
        };
        offers.copied().filter(helps).collect()
    }

    /// Removes the record of a hold that has left the allocator.
    fn end_hold(&mut self, cluster: &mut Cluster<'_>, id: HoldId) -> Option<HoldRecord> {
        let record = self.holds.remove(id)?;
        self.timers.cancel(Due::Expiry(id));
        self.timers.cancel(Due::Rescission(id));
        if matches!(record.purpose, Purpose::Preemption(_) | Purpose::Gang(_)) {
            self.spare_victims_of(cluster, id, record.agent);
        }
        if !record.is_place() {
            for demand in self.preemptions.take_deferred() {
                self.search_by(demand, cluster.now.mono + RETRY_DELAY);
            }
        }
        Some(record)
    }
}
