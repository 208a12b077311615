//! The agents that may take an app's waiting instances, whether or not they are on offer.
//!
//! An offer gets only its share of the instances. The rest is kept for agents of a lower [`Rank`],
//! until each has been offered or is overdue. Agents that turn out to have no room leave the survey.
//! If offers were passed over for them, all are requested again: a new *pass* begins. Each pass
//! places an instance or removes an agent, so a survey ends.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meros_proto::ids::AgentId;
use meros_proto::time::Mono;

/// How long an agent whose offer was too small may take to offer more. Its other resources may have
/// been on offer to another framework.
pub(super) const SECOND_OFFER_WAIT: Duration = Duration::from_millis(200);

/// How well an agent suits an app. The lowest is best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) struct Rank {
    /// For preferences that it doesn't meet.
    pub(super) penalty: usize,
    /// The app's instances there.
    pub(super) instances: usize,
}

/// What the current pass has shown of an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Finding {
    Awaited,
    Offered,
    TooSmall,
}

/// What follows a round of offers, or a timeout.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Wait for offers until then.
    Wait(Mono),
    /// Request all offers, and wait until then.
    Request(Mono),
    /// No offer is of use.
    End,
}

#[derive(Debug)]
pub(super) struct Survey {
    agents: BTreeMap<AgentId, (Rank, Finding)>,
    /// The number of agents of each rank.
    ranks: BTreeMap<Rank, usize>,
    /// The number of agents with each finding.
    findings: [usize; 3],
    /// The end of the pass.
    until: Mono,
    /// The agents for whose first offer the pass goes on until `patient_until`.
    slow: BTreeSet<AgentId>,
    patient_until: Mono,
    has_passed_over: bool,
    has_requested: bool,
}

impl Survey {
    pub(super) fn new(until: Mono) -> Self {
        Self {
            agents: BTreeMap::new(),
            ranks: BTreeMap::new(),
            findings: [0; 3],
            until,
            slow: BTreeSet::new(),
            patient_until: until,
            has_passed_over: false,
            has_requested: false,
        }
    }

    /// The number of its agents.
    pub(super) fn len(&self) -> usize {
        self.agents.len()
    }

    pub(super) fn add(&mut self, agent: AgentId, rank: Rank, finding: Finding) {
        self.remove(&agent);
        self.agents.insert(agent, (rank, finding));
        *self.ranks.entry(rank).or_default() += 1;
        self.findings[finding as usize] += 1;
    }

    /// Extends the pass `until` then, but only for as long as `agent` hasn't been on offer.
    pub(super) fn wait_longer_for(&mut self, agent: AgentId, until: Mono) {
        self.slow.insert(agent);
        self.patient_until = self.patient_until.max(until);
    }

    /// Like [`Survey::add`], for an agent that is still in the survey and was on offer.
    pub(super) fn update(&mut self, agent: &AgentId, rank: Rank, finding: Finding) {
        self.slow.remove(agent);
        if self.agents.get(agent).is_some_and(|known| *known != (rank, finding)) {
            self.add(agent.clone(), rank, finding);
        }
    }

    pub(super) fn remove(&mut self, agent: &AgentId) {
        let Some((rank, finding)) = self.agents.remove(agent) else { return };
        self.slow.remove(agent);
        self.findings[finding as usize] -= 1;
        if let Some(count @ 2..) = self.ranks.remove(&rank) {
            self.ranks.insert(rank, count - 1);
        }
    }

    /// Whether one of `waiting` instances is left for an agent of `rank` once all better agents have
    /// caught up with it. If not, its offer counts as passed over.
    pub(super) fn admit(&mut self, rank: Rank, waiting: usize) -> bool {
        let lacking = self.ranks.range(..rank).map(|(better, agents)| {
            let each = rank.instances.saturating_sub(better.instances);
            if better.penalty < rank.penalty { waiting } else { each * agents }
        });
        let is_admitted = lacking.sum::<usize>() < waiting;
        self.has_passed_over |= !is_admitted;
        is_admitted
    }

    /// Ends the pass if it is over; a new one lasts `wait`. Also returns the agents that were
    /// requested in vain.
    pub(super) fn advance(&mut self, now: Mono, wait: Duration) -> (Step, Vec<AgentId>) {
        let [awaited, _, too_small] = self.findings;
        if awaited == 0 {
            let rest = if too_small == 0 { Duration::ZERO } else { SECOND_OFFER_WAIT };
            self.until = self.until.min(now + rest);
        }
        let until = if self.slow.is_empty() { self.until } else { self.patient_until };
        if now < until {
            // The awaited agents may have been refused before the survey began.
            let requests = self.has_passed_over && awaited > 0 && !self.has_requested;
            self.has_requested |= requests;
            let step = if requests { Step::Request } else { Step::Wait };
            return (step(until), Vec::new());
        }
        let last = std::mem::replace(self, Self { has_requested: true, ..Self::new(now + wait) });
        let mut silent = Vec::new();
        for (agent, (rank, finding)) in last.agents {
            match finding {
                Finding::Offered => self.add(agent, rank, Finding::Awaited),
                Finding::Awaited if last.has_requested => silent.push(agent),
                Finding::Awaited | Finding::TooSmall => {}
            }
        }
        (if last.has_passed_over { Step::Request(self.until) } else { Step::End }, silent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAIT: Duration = Duration::from_secs(1);

    fn agent(number: usize) -> AgentId {
        AgentId::parse(&format!("agent-{number}")).unwrap()
    }

    fn at(millis: u64) -> Mono {
        Mono::default() + Duration::from_millis(millis)
    }

    fn with(instances: usize) -> Rank {
        Rank { penalty: 0, instances }
    }

    fn survey(instances: &[usize]) -> Survey {
        let mut survey = Survey::new(at(1_000));
        for (number, count) in instances.iter().enumerate() {
            survey.add(agent(number), with(*count), Finding::Awaited);
        }
        survey
    }

    #[test]
    fn an_agent_gets_an_instance_only_if_enough_are_left_for_the_emptier_ones() {
        for (others, own, least) in [(&[0, 0], 1, 3), (&[0, 2], 2, 3), (&[3, 3], 3, 1)] {
            assert!(survey(others).admit(with(own), least), "{others:?} {own}");
            assert!(!survey(others).admit(with(own), least - 1), "{others:?} {own}");
        }
        assert!(!survey(&[50]).admit(Rank { penalty: 1, instances: 0 }, 1_000));
    }

    #[test]
    fn offers_that_were_passed_over_are_requested_again_when_the_others_drop_out() {
        let mut survey = survey(&[1, 0, 0]);
        survey.update(&agent(0), with(1), Finding::Offered);
        assert!(!survey.admit(with(1), 2));
        assert_eq!(survey.advance(at(0), WAIT).0, Step::Request(at(1_000)));
        survey.update(&agent(1), with(0), Finding::TooSmall);
        assert_eq!(survey.advance(at(10), WAIT).0, Step::Wait(at(1_000)));
        assert_eq!(survey.advance(at(1_000), WAIT), (Step::Request(at(2_000)), vec![agent(2)]));
        assert!(survey.admit(with(1), 1));
        survey.update(&agent(0), with(1), Finding::TooSmall);
        assert_eq!(survey.advance(at(1_010), WAIT).0, Step::Wait(at(1_210)));
        assert_eq!(survey.advance(at(1_210), WAIT).0, Step::End);
    }
}
