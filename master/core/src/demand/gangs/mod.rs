//! Gangs: demands whose tasks are offered all at once, or not at all.
//!
//! Gangs are planned in one order: by priority, then by the ticket that their framework keeps through failovers. One that
//! fits now gets its holds, and their offers when all are complete. The first that has to wait gets holds where it can start
//! soonest. Later ones wait only on agents that are of no use to those before them, so no two wait for each other. A gang
//! that can't fit beside the services or within its quota gets nothing, and is in nobody's way.
//!
//! [`slots`] says when a task fits on an agent, [`choice`] picks the slots of a gang, and [`claims`] turns them into holds.
//! [`lending`] lets other work use what waiting gangs have collected, and [`forecast`] explains the queue.
//!
//! Cost: a plan visits agents until a gang fits, so all of them for one that waits. It is made again after changes, but no
//! sooner than [`PAUSE_PER_VISIT`] allows.
//!
//! The master doesn't verify tickets, so a framework can move its gang ahead by naming an earlier
//! time. A task without a time limit counts as a service once it has run for a day.

mod choice;
mod claims;
mod forecast;
mod lending;
mod slots;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use meros_proto::resources::Role;
use meros_proto::time::Mono;

pub use forecast::GangStanding;

use crate::allocator::{AllocatorInput, HoldId};
use crate::arena::AgentIx;
use crate::demand::queue::{DemandId, Entry};
use crate::demand::{Cluster, Demands, Due};
use slots::When;

/// The most tasks of a gang.
pub(super) const SIZE_MAX: usize = 10_000;
/// Gangs behind so many wait for their turn, also if they fit.
const PLANNED_MAX: usize = 100;
/// About ten times what a visit takes.
const PAUSE_PER_VISIT: Duration = Duration::from_micros(50);
/// A gang's tasks end one after the other. After the first, the start of the next gang would seem as far off as their limit.
const SETTLE: Duration = Duration::from_millis(200);
/// No event says that a task has become old enough to count as staying.
const REVIEW_INTERVAL: Duration = Duration::from_secs(600);

/// What makes a demand a gang.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gang {
    /// Lower ones come first.
    pub ticket: u64,
    /// All of its agents have the same value of this attribute.
    pub same: Option<Arc<str>>,
}

#[derive(Debug, Default)]
pub(super) struct Gangs {
    all: BTreeSet<DemandId>,
    /// Those with holds.
    claims: BTreeMap<DemandId, Claim>,
    /// Those whose holds on idle resources didn't become complete. They may only wait.
    stalled: BTreeSet<DemandId>,
    /// The agents that the gangs which wait could use, as of the last plan.
    awaited: BTreeSet<AgentIx>,
    /// Those of them on which a task has ended, and where nothing is lent or offered before the next plan.
    unsettled: BTreeSet<AgentIx>,
    next_plan: Mono,
    /// The number of tasks that the master had seen when a gang that had waited was last offered.
    last_start: Option<u64>,
}

#[derive(Debug)]
struct Claim {
    phase: Phase,
    /// The hold that was last found incomplete.
    lacking: Option<HoldId>,
    /// False during a plan, until its turn has come.
    is_planned: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// All that it needs is idle, so its holds should be complete by then.
    Starting { until: Mono },
    /// Others may use its holds until then.
    Waiting { not_before: Mono },
}

/// What the gangs that wait have taken from those behind them.
#[derive(Debug, Default)]
struct Ahead {
    agents: BTreeSet<AgentIx>,
    /// Top-level roles with a quota, which two gangs must not share.
    roles: BTreeSet<Role>,
}

impl Gangs {
    pub(super) fn add(&mut self, id: DemandId) {
        self.all.insert(id);
    }

    /// Returns whether it was a gang.
    pub(super) fn remove(&mut self, id: DemandId) -> bool {
        self.claims.remove(&id);
        self.stalled.remove(&id);
        self.all.remove(&id)
    }

    pub(super) fn has_claims(&self) -> bool {
        !self.claims.is_empty()
    }

    /// Whether the next plan decides who gets what is idle on an agent.
    pub(super) fn is_unsettled(&self, agent: AgentIx) -> bool {
        self.unsettled.contains(&agent)
    }

    pub(super) fn is_starting(&self, id: DemandId) -> bool {
        self.claims.get(&id).is_some_and(|it| matches!(it.phase, Phase::Starting { .. }))
    }
}

impl Demands {
    /// Makes sure that the gangs are planned soon after this time.
    pub(super) fn plan_gangs_by(&mut self, at: Mono) {
        let at = at.max(self.gangs.next_plan);
        if !self.gangs.all.is_empty() && self.timers.get(Due::Gangs).is_none_or(|set| at < set) {
            self.timers.set(Due::Gangs, at);
        }
    }

    /// Call this when a task has ended.
    pub(super) fn note_freed(&mut self, cluster: &mut Cluster<'_>, agent: AgentIx) {
        if self.gangs.all.is_empty() || !self.gangs.awaited.contains(&agent) {
            self.changed.insert(agent);
            return self.plan_gangs_by(cluster.now.mono);
        }
        if self.gangs.unsettled.is_empty() {
            self.gangs.next_plan = self.gangs.next_plan.max(cluster.now.mono + SETTLE);
            self.timers.set(Due::Gangs, self.gangs.next_plan);
        }
        // If this lets a gang start, what is left here belongs to the next one.
        if self.gangs.unsettled.insert(agent) {
            cluster.tell(AllocatorInput::AgentPaused { agent, is_paused: true });
        }
    }

    /// The gangs that wait for offers, in the order of service.
    fn gangs_in_order(&self) -> Vec<(DemandId, &Entry)> {
        let all = self.gangs.all.iter().filter_map(|id| Some((*id, self.queue.get(*id)?)));
        let mut all = Vec::from_iter(all.filter(|it| !it.1.demand.is_delayed));
        all.sort_by_key(|(_, it)| {
            (Reverse(it.priority().value), it.demand.gang.as_ref().map(|it| it.ticket), &it.name)
        });
        all
    }

    pub(super) fn plan_gangs(&mut self, cluster: &mut Cluster<'_>) {
        let now = cluster.now.mono;
        self.gangs.claims.values_mut().for_each(|claim| claim.is_planned = false);
        let order = self.gangs_in_order().into_iter().filter(|it| it.1.offers.is_empty());
        let (order, paused): (Vec<_>, Vec<_>) = order.partition(|it| it.1.paused_until <= now);
        let resumes = paused.iter().map(|it| it.1.paused_until).min();
        let (mut ahead, mut visits) = (Ahead::default(), self.gangs.all.len());
        for id in Vec::from_iter(order.into_iter().take(PLANNED_MAX).map(|it| it.0)) {
            visits += self.plan_gang(cluster, id, &mut ahead);
        }
        let left_out = self.gangs.claims.iter().filter(|(_, claim)| !claim.is_planned);
        for id in Vec::from_iter(left_out.map(|(id, _)| *id)) {
            self.drop_claim(cluster, id);
        }
        self.gangs.awaited = ahead.agents;
        self.gangs.next_plan = now + PAUSE_PER_VISIT * u32::try_from(visits).unwrap_or(u32::MAX);
        for agent in std::mem::take(&mut self.gangs.unsettled) {
            cluster.tell(AllocatorInput::AgentPaused { agent, is_paused: false });
            self.changed.insert(agent);
        }
        self.timers.cancel(Due::Gangs);
        let deadlines = self.gangs.claims.values().filter_map(|claim| match claim.phase {
            Phase::Starting { until } => Some(until),
            Phase::Waiting { .. } => None,
        });
        let due = deadlines.chain(resumes).chain(cluster.recovers_until);
        self.plan_gangs_by(due.fold(now + REVIEW_INTERVAL, Mono::min));
    }

    /// Returns the number of agents visited.
    fn plan_gang(&mut self, cluster: &mut Cluster<'_>, id: DemandId, ahead: &mut Ahead) -> usize {
        let count = self.queue.get(id).map_or(0, |it| it.demand.count);
        let is_whole = self.holds.count_of(id) == count;
        if let Some(claim) = self.gangs.claims.get_mut(&id)
            && let Phase::Starting { until } = claim.phase
            && is_whole
        {
            if cluster.now.mono < until {
                claim.is_planned = true;
                return 0;
            }
            self.gangs.stalled.insert(id);
        }
        let Some(entry) = self.queue.get(id) else { return 0 };
        let top = entry.demand.role.top_level();
        let has_quota = self.has_quota_for(cluster, id);
        let may_start = has_quota && !self.gangs.stalled.contains(&id);
        let survey = self.survey(cluster, id, |agent| !ahead.agents.contains(&agent), may_start);
        let mut visits = survey.visits;
        if let Some(slots) = survey.starting.filter(|_| may_start) {
            self.claim_to_start(cluster, id, slots);
            return visits;
        }
        if let Some(entry) = self.queue.get_mut(id) {
            entry.is_blocked = true;
        }
        let Some(slots) = survey.soonest.filter(|_| !ahead.roles.contains(&top)) else {
            return visits;
        };
        if !self.can_ever_have(cluster, id, &mut visits) {
            return visits;
        }
        // While it only waits for its own role's tasks, the other agents are not what it lacks.
        match !has_quota && slots.iter().all(|it| it.when == When::Now) {
            true => ahead.agents.extend(slots.iter().map(|it| it.agent)),
            false => ahead.agents.extend(survey.usable),
        }
        if cluster.registry.quotas().contains_key(&top) {
            ahead.roles.insert(top);
        }
        self.claim_to_wait(cluster, id, slots);
        visits
    }
}
