//! Runs with one task on each agent.
//!
//! Offers don't show full agents, so the shell asks the master for a list. Each agent that meets the
//! constraints gets an index, whose attempts are pinned to it. The list is read again while some of
//! them wait, because the scheduler API doesn't report every agent that leaves.
//!
//! The list comes from the operator call GET_AGENTS, so the framework's principal must be allowed to make it.
//! Deactivated agents are left out of the list, and get no index.

use std::collections::BTreeSet;

use meros_placement::Agent;

use crate::Millis;
use crate::machine::{Batch, Effect, Timer};
use crate::reserves::ATTEMPT_BYTES;
use crate::run::{Attempt, AttemptState, RunId, RunResult};

const LIST_AGAIN: Millis = 15_000;

impl Batch {
    /// Keeps track of the runs that need the list of agents.
    pub(crate) fn update_need_for_agents(&mut self, id: RunId) {
        match self.runs.get(&id).filter(|run| run.needs_agents()) {
            Some(run) if self.needing_agents.insert(id) => {
                if run.info.next_index == 0 {
                    self.timers.set(Timer::ListAgents, self.now());
                } else if self.needing_agents.len() == 1 {
                    self.timers.set(Timer::ListAgents, self.now() + LIST_AGAIN);
                }
            }
            Some(_) => {}
            None => {
                self.needing_agents.remove(&id);
            }
        }
    }

    pub(crate) fn list_agents(&mut self) {
        if self.is_connected && !self.needing_agents.is_empty() {
            self.effects.push(Effect::ListAgents);
            self.timers.set(Timer::ListAgents, self.now() + LIST_AGAIN);
        }
    }

    pub(crate) fn agents_listed(&mut self, agents: &[Agent]) {
        let ids = agents.iter().map(|agent| agent.id.as_str()).collect();
        for id in self.needing_agents.clone() {
            // The end of one run may have ended others.
            match self.runs.get(&id).filter(|run| run.needs_agents()) {
                Some(run) if run.info.next_index == 0 => self.assign_agents(id, agents),
                Some(_) => self.fail_on_missing_agents(id, &ids),
                None => {}
            }
        }
    }

    fn assign_agents(&mut self, id: RunId, agents: &[Agent]) {
        let mut agents = agents.to_vec();
        agents.iter_mut().for_each(|agent| self.agent_feed.complete(agent));
        let eligible = self.queue.eligible(&self.runs[&id].info, &agents);
        if eligible.is_empty() {
            let refusals =
                self.agent_feed.refusals(&self.queue.runtime_needs(&self.runs[&id].info.spec));
            let why = match refusals.into_keys().next() {
                Some(why) => format!("no agent meets its constraints and can run it ({why})"),
                None => "no agent meets its constraints".to_owned(),
            };
            return self.end_early(id, RunResult::Failed, &why);
        }
        let job = self.runs[&id].info.spec.id.clone();
        let more = (eligible.len() as u64 - 1) * ATTEMPT_BYTES;
        if let Err(refusal) = self.admit(&job, more) {
            return self.end_early(id, RunResult::Failed, &refusal.to_string());
        }
        for (agent, index) in eligible.into_iter().zip(0..) {
            let attempt = Attempt {
                index,
                pinned_to: Some(agent.to_string()),
                due_at: Some(self.now()),
                ..Attempt::default()
            };
            self.changes.put_attempt(id, &attempt);
            let run = self.run_mut(id);
            run.info.next_index += 1;
            run.ready.insert(attempt.ready_key());
            run.live.insert(index, attempt);
        }
        self.update_queue(id);
    }

    fn fail_on_missing_agents(&mut self, id: RunId, agents: &BTreeSet<&str>) {
        for (agent, index) in self.runs[&id].ready.clone() {
            let Some(agent) = agent.filter(|agent| !agents.contains(&**agent)) else { continue };
            if !self.needing_agents.contains(&id) {
                return;
            }
            let why = format!("the agent {agent} is gone, unreachable or deactivated");
            self.change_attempt(id, index, |attempt| attempt.message.clone_from(&why));
            self.close_attempt(id, index, AttemptState::Lost);
            self.fail_index(id, why);
        }
    }
}
