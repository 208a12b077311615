//! Finds the agents on which victims make room for a demand at the lowest cost.
//!
//! [`victims`] chooses among the tasks of one agent, and [`super::preemption`] asks their frameworks.
//!
//! An instance of Marathon with a persistent volume is never chosen. Its resources stay reserved for it after
//! its task has ended, so evicting it would make no room.

use std::collections::BTreeSet;

use meros_proto::resources::Resources;
use meros_proto::time::Mono;

use crate::arena::AgentIx;
use crate::demand::planner::Plan;
use crate::demand::preemption::SPARED_FOR;
use crate::demand::queue::{DemandId, Entry};
use crate::demand::quota_use::QuotaUse;
use crate::demand::victims::{self, Candidate, used_within};
use crate::demand::{Cluster, Demands};

/// A hold that needs victims.
#[derive(Debug)]
pub(super) struct Proposal {
    pub(super) plan: Plan,
    pub(super) victims: Vec<Candidate>,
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
        let spares_any = self.preemptions.expire_spared(now);
        let mut agents = self.rank_agents(cluster, quotas, demand);
        while self.missing(demand) > 0
            && let Some((_, holds, agent)) = agents.pop_first()
        {
            if !self.holds.has_room_for(priority) {
                self.preemptions.defer(demand);
                return;
            }
            let Some(proposal) = self.propose(cluster, quotas, demand, agent) else { continue };
            self.carry_out(cluster, quotas, demand, proposal);
            let next = self.propose(cluster, quotas, demand, agent);
            agents.extend(next.map(|next| (next.cost(), holds + 1, agent)));
        }
        // No event says that a budget or a quota has come to allow more.
        let may_change = spares_any || !cluster.registry.quotas().is_empty();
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
        let may_add =
            |chosen: &[&Candidate], next: &Candidate| quotas.may_evict(&top, chosen, next);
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
            plan: Plan {
                agent,
                displaced: space.displaced(&freed, &wanted),
                wanted,
                borrows: false,
            },
            victims: chosen.into_iter().cloned().collect(),
        })
    }

    /// What may be evicted on an agent for a demand.
    pub(super) fn candidates_on(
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
            let is_spared = self.preemptions.is_spared(cluster.now.mono, live);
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
}
