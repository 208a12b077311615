//! Prefers agents on which a job hasn't failed, and whose disks aren't nearly full.
//!
//! Offers come one by one, so a run passes over the others for a moment, and then takes any agent.
//! Nothing of this is stored.
//!
//! A retry waits up to 1.5 s for an agent on which the job hasn't failed in the last ten minutes.
//! After three failures on one agent, first attempts avoid that agent too.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use meros_placement::FailedAgents;
use meros_proto::ids::AgentId;
use meros_proto::time::Mono;

use crate::Millis;
use crate::machine::{Batch, Timer};
use crate::run::{AttemptState, RunId};

/// Longer than the master may take to answer a revive.
const PATIENCE: Millis = 1_500;
const AVOIDED_MAX: usize = 16;
/// More agents would change no decision.
const COUNTED_MAX: usize = 100;

#[derive(Debug, Default)]
pub(crate) struct Avoidance {
    /// Agents that have made an offer.
    agents: BTreeSet<AgentId>,
    /// By job: its failures, and their last agents, the latest first.
    failures: BTreeMap<String, (FailedAgents, VecDeque<AgentId>)>,
    avoided: BTreeMap<RunId, BTreeSet<AgentId>>,
}

impl Avoidance {
    pub(crate) fn note_offer(&mut self, agent: &AgentId) {
        if self.agents.len() < COUNTED_MAX && !self.agents.contains(agent) {
            self.agents.insert(agent.clone());
        }
    }

    pub(crate) fn note_failure(&mut self, job: &str, agent: AgentId, now: Mono) {
        let (failed, last) = self.failures.entry(job.into()).or_default();
        failed.note(&agent, now);
        last.retain(|it| *it != agent);
        last.push_front(agent);
        last.truncate(AVOIDED_MAX);
    }

    pub(crate) fn forget_job(&mut self, job: &str) {
        self.failures.remove(job);
    }

    /// The agents that `run` passes over at present.
    pub(crate) fn avoided(&self, run: RunId) -> BTreeSet<AgentId> {
        self.avoided.get(&run).cloned().unwrap_or_default()
    }

    /// A retry after a failure on `failed_on` avoids all agents with recent failures, as long as that
    /// leaves one. A first attempt avoids only those on which the job keeps failing.
    fn choose(&self, job: &str, failed_on: Option<AgentId>, now: Mono) -> Vec<AgentId> {
        let (count, is_retry) = (self.agents.len(), failed_on.is_some());
        let others = self.failures.get(job).into_iter().flat_map(|(failed, last)| {
            last.iter().filter(move |agent| match is_retry {
                true => failed.count(agent, now) > 0,
                false => failed.is_to_blame(agent, count, now),
            })
        });
        let others = others.filter(|agent| Some(*agent) != failed_on.as_ref()).cloned();
        failed_on.clone().into_iter().chain(others).take(count.saturating_sub(1)).collect()
    }
}

impl Batch {
    /// A run has a task to launch: the retry of an index, or else a first attempt.
    pub(crate) fn avoid_failed_agents(&mut self, id: RunId, retried: Option<u32>) {
        let run = &self.runs[&id];
        let spec = &run.info.spec;
        if spec.every_agent || spec.gang.is_some() || spec.task.named_volumes().next().is_some() {
            return;
        }
        let last = retried.and_then(|index| run.ended[0].iter().rfind(|it| it.index == index));
        let failed_on = (last.filter(|it| it.state == AttemptState::Failed))
            .and_then(|it| it.place.as_ref()?.agent.parse().ok());
        let mut agents = self.avoidance.choose(&run.info.spec.id, failed_on, self.mono());
        let with_low_disks = self.agent_feed.with_low_disks().into_iter().flatten();
        agents.extend(with_low_disks.take(AVOIDED_MAX).cloned());
        // The wait isn't extended, or an array with many failures would never get these agents.
        if !agents.is_empty() && !self.avoidance.avoided.contains_key(&id) {
            self.avoidance.avoided.insert(id, agents.into_iter().collect());
            self.timers.set(Timer::Patience(id), self.now() + PATIENCE);
            self.queue.remove(id);
        }
    }

    pub(crate) fn take_any_agent(&mut self, id: RunId) {
        self.avoidance.avoided.remove(&id);
        if self.runs.get(&id).is_some_and(|run| run.wants_offer()) {
            self.queue.remove(id);
            self.queue.want_revive();
            self.update_queue(id);
        }
    }
}
