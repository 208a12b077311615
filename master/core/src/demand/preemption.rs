//! Preemption: makes room for a demand by asking frameworks to evict tasks with a lower priority.
//!
//! ```text
//! chosen ──▶ inquired ──all agree──▶ asked ──accepted──▶ evicting ──the task ends──▶ evicted
//!               └──────────────────────┼── refused, or no answer in time ──▶ spared for a while
//!                                      └── the hold has ended ──▶ withdrawn
//! ```
//! The inquiry ends no task, so a victim that refuses costs the others of its hold nothing. A single
//! victim is asked at once.
//!
//! The master never kills a victim: only its framework knows whether its service can spare it. So
//! tasks of frameworks that don't answer evictions and report demand are never chosen.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use meros_proto::extension::eviction::Reason;
use meros_proto::ids::{AgentId, ExecutorId, FrameworkId, TaskId};
use meros_proto::resources::{Resources, Role};
use meros_proto::time::{Mono, Timestamp};

use crate::allocator::HoldId;
use crate::arena::{AgentIx, FrameworkIx};
use crate::demand::places::Ended;
use crate::demand::planner::Plan;
use crate::demand::queue::{DemandId, Entry};
use crate::demand::quota_use::QuotaUse;
use crate::demand::victims::{self, Candidate};
use crate::demand::{Cluster, Demands, Due};
use crate::tasks::LiveTask;

/// How long a victim's framework has to evict or refuse.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// How long a victim may then take to end.
const EVICTION_MAX: Duration = Duration::from_secs(600);
/// How long a task isn't chosen again after a refusal.
const SPARED_FOR: Duration = Duration::from_secs(30);
/// How many preemptions are remembered for explanations.
const HISTORY_MAX: usize = 1_000;

/// One victim of one demand, as explained to users.
#[derive(Debug, Clone, PartialEq)]
pub struct Preemption {
    pub at: Timestamp,
    pub agent: AgentId,
    pub hostname: Arc<str>,
    /// The framework of the demand.
    pub framework: FrameworkId,
    pub demand: Arc<str>,
    pub priority: i32,
    pub victim_framework: FrameworkId,
    /// One task, or those of one executor.
    pub victims: Vec<TaskId>,
    pub victim_priority: i32,
    pub outcome: PreemptionOutcome,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PreemptionOutcome {
    /// The victim's framework was asked, and the victim hasn't ended yet.
    Requested,
    Evicted,
    /// With the reason.
    Refused(Arc<str>),
    /// The demand no longer needs the victim's resources.
    Withdrawn,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct VictimId(AgentIx, u64);

impl VictimId {
    fn all_on(agent: AgentIx) -> RangeInclusive<Self> {
        Self(agent, 0)..=Self(agent, u64::MAX)
    }
}

#[derive(Debug)]
pub(super) struct Victim {
    framework: FrameworkIx,
    agent: AgentIx,
    tasks: Vec<TaskId>,
    executor: Option<ExecutorId>,
    pub(super) role: Role,
    hold: HoldId,
    asked: Mono,
    /// That of its last request: an inquiry, or the preemption.
    reason: Reason,
    message: String,
}

impl Victim {
    fn is_inquired(&self) -> bool {
        self.reason == Reason::PreemptionInquiry
    }

    /// Sends its request. Returns the deadline for the answer.
    fn ask(&mut self, cluster: &mut Cluster<'_>) -> Mono {
        self.asked = cluster.now.mono;
        let (reason, deadline) = (self.reason, self.asked + ANSWER_WITHIN);
        for task in &self.tasks {
            cluster.evictions.request(self.framework, task, reason, self.message.clone(), deadline);
        }
        deadline
    }

    /// The resources that it still uses.
    pub(super) fn used(&self, cluster: &Cluster<'_>) -> Resources {
        if let Some(executor) = &self.executor {
            return cluster.used_by_executor(self.framework, self.agent, executor);
        }
        let tasks = self.live_tasks(cluster).map(|live| &live.task.resources);
        tasks.sum::<Resources>().unallocated()
    }

    fn live_tasks<'a>(&self, cluster: &Cluster<'a>) -> impl Iterator<Item = &'a LiveTask> {
        let framework = cluster.frameworks.all.get(self.framework);
        let tasks = self.tasks.iter().filter_map(move |task| framework?.tasks.get(task));
        tasks.filter(|live| live.uses_resources && live.agent == self.agent)
    }

    fn is_accepted(&self, cluster: &Cluster<'_>) -> bool {
        self.live_tasks(cluster).all(|live| {
            let answer = cluster.evictions.answer_of(self.framework, &live.task.id);
            live.kill.is_some() || answer.is_some_and(|answer| !answer.refused)
        })
    }
}

#[derive(Debug, Default)]
pub(super) struct Preemptions {
    victims: BTreeMap<VictimId, Victim>,
    /// Until when tasks aren't chosen again, by their number.
    spared: BTreeMap<u64, Mono>,
    /// Demands that wait for other holds to end before they may preempt.
    deferred: BTreeSet<DemandId>,
    /// Oldest first, each with the number of its victim.
    history: VecDeque<(u64, Preemption)>,
    last_number: u64,
}

impl Preemptions {
    pub(super) fn victims(&self) -> impl Iterator<Item = &Victim> {
        self.victims.values()
    }

    pub(super) fn history(&self) -> impl DoubleEndedIterator<Item = &Preemption> {
        self.history.iter().map(|(_, preemption)| preemption)
    }

    pub(super) fn has_victims_on(&self, agent: AgentIx) -> bool {
        self.on(agent).next().is_some()
    }

    pub(super) fn is_victim(&self, framework: FrameworkIx, live: &LiveTask) -> bool {
        self.find(framework, live.agent, &live.task.id).is_some()
    }

    pub(super) fn take_deferred(&mut self) -> BTreeSet<DemandId> {
        std::mem::take(&mut self.deferred)
    }

    fn on(&self, agent: AgentIx) -> impl Iterator<Item = (&VictimId, &Victim)> {
        self.victims.range(VictimId::all_on(agent))
    }

    fn find(&self, framework: FrameworkIx, agent: AgentIx, task: &TaskId) -> Option<VictimId> {
        let found =
            self.on(agent).find(|(_, it)| it.framework == framework && it.tasks.contains(task));
        found.map(|(id, _)| *id)
    }
}

/// A hold that needs victims.
#[derive(Debug)]
struct Proposal {
    plan: Plan,
    victims: Vec<Candidate>,
}

impl Proposal {
    /// The highest priority among the victims, and their number. Lower is better.
    fn cost(&self) -> (i32, usize) {
        (self.victims.iter().map(|it| it.priority).max().unwrap_or(i32::MIN), self.victims.len())
    }
}

impl Demands {
    /// Chooses victims for as many of a demand's tasks as possible, if its class preempts.
    pub(super) fn preempt(
        &mut self,
        cluster: &mut Cluster<'_>,
        quotas: &mut QuotaUse,
        demand: DemandId,
    ) {
        let Some(entry) = self.queue.get(demand).filter(|it| it.priority().preempts) else {
            return;
        };
        let (now, priority) = (cluster.now.mono, entry.priority().value);
        if let Some(until) = cluster.recovers_until {
            return self.search_by(demand, until);
        }
        self.preemptions.spared.retain(|_, until| *until > now);
        let mut agents = self.rank_agents(cluster, quotas, demand);
        while self.missing(demand) > 0
            && let Some((_, holds, agent)) = agents.pop_first()
        {
            if !self.holds.has_room_for(priority) {
                self.preemptions.deferred.insert(demand);
                return;
            }
            let Some(proposal) = self.propose(cluster, quotas, demand, agent) else { continue };
            self.carry_out(cluster, quotas, demand, proposal);
            let next = self.propose(cluster, quotas, demand, agent);
            agents.extend(next.map(|next| (next.cost(), holds + 1, agent)));
        }
        // No event says that a budget or a quota has come to allow more.
        let may_change =
            !self.preemptions.spared.is_empty() || !cluster.registry.quotas().is_empty();
        if may_change && self.missing(demand) > 0 {
            self.search_by(demand, now + SPARED_FOR);
        }
    }

    /// The agents on which victims can make room: by cost, and then by the holds placed so far.
    fn rank_agents(
        &self,
        cluster: &Cluster<'_>,
        quotas: &QuotaUse,
        demand: DemandId,
    ) -> BTreeSet<((i32, usize), usize, AgentIx)> {
        let classes = cluster.registry.priority_classes().values();
        let ideal = (classes.map(|class| class.priority).fold(0, i32::min), 1);
        let (mut ranked, mut missing) = (BTreeSet::new(), self.missing(demand));
        for (agent, _) in cluster.agents.iter() {
            if missing == 0 {
                break;
            }
            if let Some(proposal) = self.propose(cluster, quotas, demand, agent) {
                missing -= usize::from(proposal.cost() <= ideal);
                ranked.insert((proposal.cost(), 0, agent));
            }
        }
        ranked
    }

    pub(super) fn could_preempt_on(
        &self,
        cluster: &Cluster<'_>,
        quotas: &QuotaUse,
        demand: DemandId,
        agent: AgentIx,
    ) -> bool {
        self.queue.get(demand).is_some_and(|entry| entry.priority().preempts)
            && self.propose(cluster, quotas, demand, agent).is_some()
    }

    /// Lets the demands that preempt look for victims again.
    pub(super) fn search_for_preempting(&mut self, now: Mono) {
        let preempting = self.queue.iter().filter(|(_, entry)| entry.priority().preempts);
        for demand in Vec::from_iter(preempting.map(|(id, _)| id)) {
            self.search_by(demand, now);
        }
    }

    fn propose(
        &self,
        cluster: &Cluster<'_>,
        quotas: &QuotaUse,
        demand: DemandId,
        agent: AgentIx,
    ) -> Option<Proposal> {
        let entry =
            self.queue.get(demand).filter(|_| self.may_use(cluster, demand, agent, None))?;
        let (role, shape) = (&entry.demand.role, &entry.demand.shape);
        // What victims free would go to the guarantees of other roles.
        if cluster.allocator.is_offer_blocking_quotas(role)
            || !shape.is_within(&cluster.agents.get(agent)?.spec.resources.quantities())
        {
            return None;
        }
        let candidates = self.candidates_on(cluster, entry, agent);
        if candidates.is_empty() {
            return None;
        }
        let space = self.space(cluster, &self.room(cluster, agent)?, entry, None);
        let mut lacking = shape.scalars.clone();
        lacking -= &space.available(&Resources::new()).quantities();
        let top = role.top_level();
        let may_add = |chosen: &[&Candidate], next: &Candidate| {
            cluster.registry.quotas().is_empty() || next.role.is_within(&top) || {
                let own = used_within(chosen, &next.role.top_level()) + &next.resources;
                quotas.can_spare(&next.role, &own)
            }
        };
        let needs_none = lacking.is_empty() && space.select(&Resources::new()).is_some();
        let chosen = match needs_none {
            true => Vec::new(),
            false => {
                victims::choose(&candidates, &lacking, |it| space.select(it).is_some(), may_add)?
            }
        };
        let freed = chosen.iter().map(|it| &it.resources).sum();
        let wanted = space.select(&freed)?;
        quotas.allows(role, &wanted, &used_within(&chosen, &top)).then(|| Proposal {
            plan: Plan { agent, displaced: space.displaced(&freed, &wanted), wanted },
            victims: chosen.into_iter().cloned().collect(),
        })
    }

    /// What may be evicted on an agent for a demand.
    fn candidates_on(
        &self,
        cluster: &Cluster<'_>,
        entry: &Entry,
        agent: AgentIx,
    ) -> Vec<Candidate> {
        let mut candidates: Vec<Candidate> = Vec::new();
        for (index, live) in cluster.tasks_on(agent) {
            let framework = cluster.frameworks.all.get(index);
            if !framework.is_some_and(|it| it.spec.capabilities.evictions)
                || !self.keep_places.contains_key(&index)
            {
                continue;
            }
            let task = &live.task;
            let is_spared = self.preemptions.spared.get(&live.number) > Some(&cluster.now.mono);
            let priority = match is_spared || self.preemptions.is_victim(index, live) {
                true => i32::MAX,
                false => cluster.priority(live.priority_class.as_deref(), &task.role).value,
            };
            let group = task.executor.as_ref().and_then(|_| {
                candidates
                    .iter_mut()
                    .find(|it| (it.framework, &it.executor) == (index, &task.executor))
            });
            match group {
                Some(group) => {
                    group.tasks.push(task.id.clone());
                    group.priority = group.priority.max(priority);
                }
                None if task.executor.is_none() && priority >= entry.priority().value => {}
                None => candidates.push(Candidate {
                    framework: index,
                    tasks: vec![task.id.clone()],
                    executor: task.executor.clone(),
                    role: task.role.clone(),
                    resources: match &task.executor {
                        Some(executor) => cluster.used_by_executor(index, agent, executor),
                        None => task.resources.unallocated(),
                    },
                    priority,
                    number: live.number,
                }),
            }
        }
        candidates.retain(|it| it.priority < entry.priority().value);
        candidates
    }

    /// Places the hold, and asks for the evictions.
    fn carry_out(
        &mut self,
        cluster: &mut Cluster<'_>,
        quotas: &mut QuotaUse,
        demand: DemandId,
        proposal: Proposal,
    ) -> Option<()> {
        let (now, index) = (cluster.now, proposal.plan.agent);
        let hold = self.place(cluster, quotas, demand, proposal.plan, false)?;
        self.extend_hold(cluster, hold, now.mono + EVICTION_MAX);
        let (entry, agent) = (self.queue.get(demand)?, cluster.agents.get(index)?);
        let requester = cluster.frameworks.all.get(entry.framework)?;
        let priority = entry.priority().value;
        let reason = match proposal.victims.len() {
            1 => Reason::Preemption,
            _ => Reason::PreemptionInquiry,
        };
        let class = entry.demand.priority_class.as_deref().unwrap_or_default();
        // The victim's owner may not be allowed to see the other framework.
        let message = format!("Preempted for a task of priority class '{class}' ({priority})");
        for candidate in proposal.victims {
            let Candidate { framework, tasks, executor, role, resources, .. } = candidate;
            quotas.subtract(&role, &resources);
            let preemption = Preemption {
                at: now.wall,
                agent: agent.id.clone(),
                hostname: Arc::clone(&agent.spec.hostname),
                framework: requester.id.clone(),
                demand: Arc::clone(&entry.name),
                priority,
                victim_framework: cluster.frameworks.all.get(framework)?.id.clone(),
                victims: tasks.clone(),
                victim_priority: candidate.priority,
                outcome: PreemptionOutcome::Requested,
            };
            let all = &mut self.preemptions;
            all.last_number += 1;
            all.history.push_back((all.last_number, preemption));
            if all.history.len() > HISTORY_MAX {
                all.history.pop_front();
            }
            let (id, asked, message) =
                (VictimId(index, all.last_number), now.mono, message.clone());
            let mut victim = Victim {
                framework,
                agent: index,
                tasks,
                executor,
                role,
                hold,
                asked,
                reason,
                message,
            };
            self.timers.set(Due::Victim(id), victim.ask(cluster));
            all.victims.insert(id, victim);
        }
        Some(())
    }

    pub(super) fn used_by_victims(&self, cluster: &Cluster<'_>, agent: AgentIx) -> Resources {
        self.preemptions.on(agent).map(|(_, victim)| victim.used(cluster)).sum()
    }

    /// Returns whether what has ended is a victim or a part of one.
    pub(super) fn note_end_of_victim(
        &mut self,
        cluster: &mut Cluster<'_>,
        ended: &Ended<'_>,
    ) -> bool {
        let found = self.preemptions.on(ended.agent).find(|(_, victim)| {
            victim.framework == ended.framework
                && match ended.task {
                    Some((task, _)) => victim.tasks.contains(task),
                    None => victim.executor.as_ref() == ended.executor,
                }
        });
        let Some((&id, victim)) = found else { return false };
        if victim.used(cluster).is_empty() {
            let (hold, outcome) = match victim.is_inquired() {
                true => (victim.hold, PreemptionOutcome::Withdrawn),
                false => (victim.hold, PreemptionOutcome::Evicted),
            };
            self.end_victim(cluster, id, outcome);
            self.evict_if_all_agree(cluster, hold, ended.agent);
        }
        true
    }

    /// A framework has refused a preemption, or answered an inquiry.
    pub(super) fn note_answer(
        &mut self,
        cluster: &mut Cluster<'_>,
        framework: FrameworkIx,
        task: &TaskId,
    ) {
        let live = cluster.frameworks.all.get(framework).and_then(|it| it.tasks.get(task));
        let id = live.and_then(|live| self.preemptions.find(framework, live.agent, task));
        let Some((id, answer)) = id.zip(cluster.evictions.answer_of(framework, task)) else {
            return;
        };
        if answer.refused {
            let why = Arc::clone(&answer.message);
            return self.spare(cluster, id, why);
        }
        self.evict_if_all_agree(cluster, self.preemptions.victims[&id].hold, id.0);
    }

    /// Turns the inquiries of a hold into preemptions, once all of them are accepted.
    fn evict_if_all_agree(&mut self, cluster: &mut Cluster<'_>, hold: HoldId, agent: AgentIx) {
        let inquired = self.preemptions.victims.range_mut(VictimId::all_on(agent));
        let inquired =
            Vec::from_iter(inquired.filter(|(_, it)| it.hold == hold && it.is_inquired()));
        if inquired.iter().all(|(_, victim)| victim.is_accepted(cluster)) {
            for (id, victim) in inquired {
                victim.reason = Reason::Preemption;
                self.timers.set(Due::Victim(*id), victim.ask(cluster));
            }
        }
    }

    /// A victim's deadline has come.
    pub(super) fn check_victim(&mut self, cluster: &mut Cluster<'_>, id: VictimId) {
        let Some(victim) = self.preemptions.victims.get(&id) else { return };
        let limit = victim.asked + EVICTION_MAX;
        if !victim.is_accepted(cluster) {
            self.spare(cluster, id, "its framework did not answer in time".into());
        } else if cluster.now.mono >= limit {
            self.spare(cluster, id, "it did not end in time".into());
        } else {
            let hold = victim.hold;
            self.timers.set(Due::Victim(id), limit);
            // Another victim may be being killed for some other reason, and have got no answer.
            self.evict_if_all_agree(cluster, hold, id.0);
        }
    }

    /// Withdraws the inquiries and unanswered requests of a hold that has ended. Victims that are being evicted
    /// count as idle, so that the next choice uses their resources.
    pub(super) fn spare_victims_of(
        &mut self,
        cluster: &mut Cluster<'_>,
        hold: HoldId,
        agent: AgentIx,
    ) {
        let own = self.preemptions.on(agent).filter(|(_, victim)| victim.hold == hold);
        let unanswered = own.filter(|(_, it)| it.is_inquired() || !it.is_accepted(cluster));
        for id in Vec::from_iter(unanswered.map(|(id, _)| *id)) {
            self.end_victim(cluster, id, PreemptionOutcome::Withdrawn);
        }
    }

    /// Lets a victim stay, and its demand choose again.
    fn spare(&mut self, cluster: &mut Cluster<'_>, id: VictimId, why: Arc<str>) {
        let refused = PreemptionOutcome::Refused(why);
        let Some(victim) = self.end_victim(cluster, id, refused) else { return };
        let until = cluster.now.mono + SPARED_FOR;
        self.preemptions.spared.extend(victim.live_tasks(cluster).map(|it| (it.number, until)));
        self.give_up(cluster, victim.hold, Duration::ZERO);
        // Other holds may have counted on its resources.
        self.check_holds(cluster, victim.agent);
    }

    fn end_victim(
        &mut self,
        cluster: &mut Cluster<'_>,
        id: VictimId,
        outcome: PreemptionOutcome,
    ) -> Option<Victim> {
        let victim = self.preemptions.victims.remove(&id)?;
        self.timers.cancel(Due::Victim(id));
        if outcome != PreemptionOutcome::Evicted {
            for task in &victim.tasks {
                cluster.evictions.withdraw(victim.framework, task, victim.reason);
            }
        }
        let history = &mut self.preemptions.history;
        if let Ok(at) = history.binary_search_by_key(&id.1, |(number, _)| *number) {
            // Nothing has happened to a task that was only inquired about.
            match victim.is_inquired() && outcome == PreemptionOutcome::Withdrawn {
                true => drop(history.remove(at)),
                false => history[at].1.outcome = outcome,
            }
        }
        Some(victim)
    }
}

/// The resources of those candidates that count toward the quota of `top`.
fn used_within(candidates: &[&Candidate], top: &Role) -> Resources {
    candidates.iter().filter(|it| it.role.is_within(top)).map(|it| &it.resources).sum()
}
