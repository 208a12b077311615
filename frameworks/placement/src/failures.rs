//! Remembers on which agents the tasks of one app or job have failed lately.
//!
//! An agent on which they keep failing is used only if no other has room. That doesn't apply while
//! they have failed on more than half of all agents. If a task couldn't even be started, one
//! failure is enough, on any number of agents.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use meros_proto::ids::AgentId;
use meros_proto::time::Mono;

/// How long a failure counts.
const COUNTS_FOR: Duration = Duration::from_secs(600);
/// The number of failures that are kept. The oldest are dropped first.
const KEPT: usize = 1_000;
/// From this many failures on, tasks keep failing on an agent.
const REPEATED: usize = 3;

/// The recent failures of one app or job, by agent.
#[derive(Debug, Default, Clone)]
pub struct FailedAgents {
    /// The times of the failures, oldest first. Never empty.
    by_agent: BTreeMap<AgentId, VecDeque<Mono>>,
    /// The agents of all failures, oldest first.
    order: VecDeque<AgentId>,
    /// When a task could last not be started on an agent, unless one has run there since.
    unable: BTreeMap<AgentId, Mono>,
}

impl FailedAgents {
    /// Notes that a task failed on `agent`.
    pub fn note(&mut self, agent: &AgentId, now: Mono) {
        self.by_agent.entry(agent.clone()).or_default().push_back(now);
        self.order.push_back(agent.clone());
        while let Some(oldest) = self.order.front()
            && let Some(times) = self.by_agent.get_mut(oldest)
            && (self.order.len() > KEPT || !counts(times[0], now))
        {
            times.pop_front();
            if times.is_empty() {
                self.by_agent.remove(oldest);
                self.unable.remove(oldest);
            }
            self.order.pop_front();
        }
    }

    /// The same for a task that couldn't be started.
    pub fn note_unable(&mut self, agent: &AgentId, now: Mono) {
        self.note(agent, now);
        self.unable.insert(agent.clone(), now);
    }

    /// Notes that a task has started on `agent`.
    pub fn note_start(&mut self, agent: &AgentId) {
        self.unable.remove(agent);
    }

    /// The number of failures on `agent` in the last ten minutes.
    pub fn count(&self, agent: &AgentId, now: Mono) -> usize {
        let times = self.by_agent.get(agent);
        times.map_or(0, |times| times.len() - times.partition_point(|at| !counts(*at, now)))
    }

    /// Whether tasks keep failing on `agent`, one of `agents`. If they fail on most agents, the
    /// cause is the task, and no agent is to blame. One failed start is enough, however many agents
    /// have some: a path, a device or a network may exist on only one host.
    pub fn is_to_blame(&self, agent: &AgentId, agents: usize, now: Mono) -> bool {
        self.unable.get(agent).is_some_and(|at| counts(*at, now))
            || (2 * self.by_agent.len() <= agents && self.count(agent, now) >= REPEATED)
    }

    /// Whether no failure was noted.
    pub fn is_empty(&self) -> bool {
        self.order.is_empty()
    }
}

fn counts(failed: Mono, now: Mono) -> bool {
    now.since(failed) < COUNTS_FOR
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agent(number: usize) -> AgentId {
        AgentId::parse(&format!("agent-{number}")).unwrap()
    }

    fn at(seconds: u64) -> Mono {
        Mono::default() + Duration::from_secs(seconds)
    }

    #[test]
    fn a_failure_counts_for_ten_minutes_on_its_agent() {
        let mut failed = FailedAgents::default();
        failed.note(&agent(1), at(0));
        failed.note(&agent(1), at(100));
        assert_eq!([599, 600, 700].map(|now| failed.count(&agent(1), at(now))), [2, 1, 0]);
        assert_eq!(failed.count(&agent(2), at(100)), 0);
        failed.note(&agent(2), at(700));
        assert_eq!(failed.by_agent.len(), 1);
    }

    #[test]
    fn an_agent_is_to_blame_for_repeated_failures_unless_most_agents_have_some() {
        let mut failed = FailedAgents::default();
        for is_to_blame in [false, false, true] {
            failed.note(&agent(1), at(0));
            assert_eq!(failed.is_to_blame(&agent(1), 3, at(0)), is_to_blame);
        }
        failed.note(&agent(2), at(0));
        assert!(!failed.is_to_blame(&agent(1), 3, at(0)));
        assert!(failed.is_to_blame(&agent(1), 4, at(0)));
    }

    #[test]
    fn an_agent_that_could_not_start_a_task_is_to_blame_for_a_while_or_until_it_has() {
        let mut failed = FailedAgents::default();
        (0..3).for_each(|number| failed.note_unable(&agent(number), at(0)));
        failed.note_start(&agent(2));
        let blamed = |now| [0, 1, 2].map(|number| failed.is_to_blame(&agent(number), 3, at(now)));
        assert_eq!([599, 600].map(blamed), [[true, true, false], [false; 3]]);
    }

    #[test]
    fn only_the_latest_failures_are_kept() {
        let mut failed = FailedAgents::default();
        (0..KEPT + 5).for_each(|number| failed.note(&agent(number), at(0)));
        assert_eq!([4, 5].map(|number| failed.count(&agent(number), at(0))), [0, 1]);
        assert_eq!(failed.by_agent.len(), KEPT);
    }
}
