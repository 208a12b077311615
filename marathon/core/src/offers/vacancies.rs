//! For each global app, the agents that lack its current instance, and their back-offs.
//!
//! The restarts of an instance are stored with it, and a global app has no instance on an agent while it
//! waits for a restart there. So a failover of Marathon during that wait resets the agent's count of
//! restarts.

use std::collections::{BTreeMap, BTreeSet};

use meros_placement::Agent;
use meros_proto::ids::AgentId;
use meros_proto::time::Mono;

use crate::apps::RunSpec;
use crate::instances::{Attempts, Instance};
use crate::launch_queue::backoff::AgentDelays;
use crate::path_id::PathId;
use crate::version::Version;

#[derive(Debug, Default)]
pub(crate) struct Vacancies(pub(super) BTreeMap<PathId, Coverage>);

/// What is known of the agents of one global app.
#[derive(Debug, Default)]
pub(super) struct Coverage {
    /// When the offers of all agents were last requested.
    pub(super) surveyed_at: Mono,
    /// Until when they are awaited.
    pub(super) surveys_until: Option<Mono>,
    /// The agents that weren't offered since. `None`: the master doesn't list its agents.
    pub(super) unseen: Option<BTreeSet<AgentId>>,
    pub(super) vacancies: BTreeMap<AgentId, Vacancy>,
    pub(super) delays: AgentDelays,
    /// The restarts on each agent, from the end of one instance until the next one has them on record.
    attempts: BTreeMap<AgentId, (Version, Attempts)>,
}

#[derive(Debug)]
pub(super) struct Vacancy {
    pub(super) agent: Agent,
    pub(super) cause: Cause,
    /// When it is reviewed. `None`: the master will report what becomes of the agent.
    pub(super) until: Option<Mono>,
    /// Its instance ended since the last survey.
    pub(super) had_instance: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// An offer is expected, or the end of a back-off.
    Awaited,
    /// The agent has no room for an instance.
    Full,
    /// It has an old instance, and no room for what the new one needs in addition.
    Outdated,
    /// The app's namespace has no space in the store for another instance.
    NoSpace,
}

impl Vacancies {
    /// The number of agents that have lost their instance.
    pub(crate) fn vacated(&self, app: &PathId) -> usize {
        self.of(app).filter(|vacancy| vacancy.had_instance).count()
    }

    pub(crate) fn lacks_space(&self, app: &PathId) -> bool {
        self.of(app).any(|vacancy| vacancy.cause == Cause::NoSpace)
    }

    pub(crate) fn is_surveying(&self, app: &PathId) -> bool {
        self.0.get(app).is_some_and(|coverage| coverage.surveys_until.is_some())
    }

    pub(crate) fn counts(&self) -> impl Iterator<Item = (&PathId, usize)> {
        let counts = self.0.iter().map(|(app, coverage)| (app, coverage.vacancies.len()));
        counts.filter(|(_, count)| *count > 0)
    }

    pub(crate) fn delays_mut(&mut self, app: &PathId) -> Option<&mut AgentDelays> {
        Some(&mut self.0.get_mut(app)?.delays)
    }

    /// Whether each agent has an instance, or is known to have no room for a first one.
    pub(super) fn is_settled(&self, app: &PathId) -> bool {
        let is_open = |vacancy: &Vacancy| vacancy.cause == Cause::Awaited || vacancy.had_instance;
        !self.is_surveying(app) && !self.of(app).any(is_open)
    }

    pub(super) fn of(&self, app: &PathId) -> impl Iterator<Item = &Vacancy> + use<'_> {
        self.0.get(app).into_iter().flat_map(|coverage| coverage.vacancies.values())
    }
}

impl Coverage {
    /// Returns whether the vacancy is new, or has another cause than before.
    pub(super) fn note(&mut self, agent: &Agent, cause: Cause, until: Option<Mono>) -> bool {
        let before = self.vacancies.remove(&agent.id);
        let had_instance = before.as_ref().is_some_and(|before| before.had_instance);
        let vacancy = Vacancy { agent: agent.clone(), cause, until, had_instance };
        self.vacancies.insert(agent.id.clone(), vacancy);
        before.is_none_or(|before| before.cause != cause)
    }

    /// Keeps the restarts of an instance for the next one on its agent.
    pub(super) fn keep_attempts(&mut self, agent: &AgentId, last: &Instance) {
        if last.attempts != Attempts::default() && last.end.is_none() {
            self.attempts.insert(agent.clone(), (last.spec.revision(), last.attempts.clone()));
        }
    }

    /// Those with which an instance of `spec` begins.
    pub(super) fn take_attempts(&mut self, agent: &AgentId, spec: &RunSpec) -> Attempts {
        let kept = self.attempts.remove(agent).filter(|(revision, _)| *revision == spec.revision());
        kept.map(|(_, attempts)| attempts).unwrap_or_default()
    }

    /// An agent is to have no instance.
    pub(super) fn forget(&mut self, agent: &AgentId) {
        self.see(agent);
        self.delays.forget(agent);
        self.attempts.remove(agent);
    }

    /// An agent was offered, or won't be. Returns whether the survey waited only for it.
    pub(super) fn see(&mut self, agent: &AgentId) -> bool {
        self.unseen.as_mut().is_some_and(|unseen| unseen.remove(agent) && unseen.is_empty())
    }

    /// When something is next due.
    pub(super) fn next_due(&self) -> Option<Mono> {
        let vacancies = self.vacancies.values().filter_map(|vacancy| vacancy.until);
        vacancies.chain(self.surveys_until).chain(self.delays.next_end()).min()
    }
}
