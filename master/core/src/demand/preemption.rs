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
//!
//! A task whose framework refuses or doesn't answer is spared for 30 s. After a failover nothing is
//! preempted in the first 30 s while agents are still awaited. A new leader doesn't know of victims
//! that are still ending, so it may choose one more.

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
use crate::demand::proposals::Proposal;
use crate::demand::queue::DemandId;
use crate::demand::quota_use::QuotaUse;
use crate::demand::victims::Candidate;
use crate::demand::{Cluster, Demands, Due};
use crate::tasks::LiveTask;

/// How long a victim's framework has to evict or refuse.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// How long a victim may then take to end.
const EVICTION_MAX: Duration = Duration::from_secs(600);
/// How long a task isn't chosen again after a refusal.
pub(super) const SPARED_FOR: Duration = Duration::from_secs(30);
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

    pub(super) fn is_spared(&self, now: Mono, live: &LiveTask) -> bool {
        self.spared.get(&live.number) > Some(&now)
    }

    /// Returns whether any task is still spared.
    pub(super) fn expire_spared(&mut self, now: Mono) -> bool {
        self.spared.retain(|_, until| *until > now);
        !self.spared.is_empty()
    }

    pub(super) fn defer(&mut self, demand: DemandId) {
        self.deferred.insert(demand);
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

impl Demands {
    /// Places the hold, and asks for the evictions.
    pub(super) fn carry_out(
        &mut self,
        cluster: &mut Cluster<'_>,
        quotas: &mut QuotaUse,
        demand: DemandId,
        proposal: Proposal,
    ) -> Option<()> {
        let hold = self.place(cluster, quotas, demand, proposal.plan, false)?;
        proposal.victims.iter().for_each(|it| quotas.subtract(&it.role, &it.resources));
        self.ask_for_victims(cluster, hold, proposal.victims)
    }

    pub(super) fn ask_for_victims(
        &mut self,
        cluster: &mut Cluster<'_>,
        hold: HoldId,
        victims: Vec<Candidate>,
    ) -> Option<()> {
        let (now, record) = (cluster.now, self.holds.get(hold)?);
        let (demand, index) = (record.demand()?, record.agent);
        self.extend_hold(cluster, hold, now.mono + EVICTION_MAX);
        let (entry, agent) = (self.queue.get(demand)?, cluster.agents.get(index)?);
        let requester = cluster.frameworks.all.get(entry.framework)?;
        let priority = entry.priority().value;
        let reason = match victims.len() {
            1 => Reason::Preemption,
            _ => Reason::PreemptionInquiry,
        };
        let class = entry.demand.priority_class.as_deref().unwrap_or_default();
        // The victim's owner may not be allowed to see the other framework.
        let message = format!("Preempted for a task of priority class '{class}' ({priority})");
        for candidate in victims {
            let Candidate { framework, tasks, executor, role, .. } = candidate;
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
