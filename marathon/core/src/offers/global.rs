//! Global apps: one instance on each agent that meets the constraints.
//!
//! Agents are known only by their offers. So an instance is made when it is launched and goes with
//! its task, and agents that lack one are remembered only as long as they keep being offered.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meros_proto::ids::AgentId;
use meros_proto::time::{Mono, Now};

use super::explain::NoMatch;
use super::launch::OpenOffer;
use super::resources;
use crate::apps::RunSpec;
use crate::launch_queue::ALL_OFFERS_WAIT;
use crate::path_id::PathId;
use crate::state::{Marathon, Out};
use crate::timers::Timer;
use crate::version::Version;

/// An agent whose offer is overdue by this time has left, or is full.
const OFFER_OVERDUE: Duration = Duration::from_secs(10);

/// For each global app, the agents that lack an instance. `None` stands for those not yet offered.
#[derive(Debug, Default)]
pub(crate) struct Vacancies(BTreeMap<PathId, BTreeMap<Option<AgentId>, Vacancy>>);

#[derive(Debug)]
struct Vacancy {
    until: Mono,
    had_instance: bool,
}

impl Vacancies {
    /// The number of agents that have lost their instance.
    pub(crate) fn vacated(&self, app: &PathId) -> usize {
        self.0.get(app).map_or(0, |all| all.values().filter(|it| it.had_instance).count())
    }

    pub(crate) fn is_surveying(&self, app: &PathId) -> bool {
        self.0.get(app).is_some_and(|all| all.contains_key(&None))
    }

    pub(crate) fn counts(&self) -> impl Iterator<Item = (&PathId, usize)> {
        self.0
            .iter()
            .map(|(app, all)| (app, all.keys().flatten().count()))
            .filter(|(_, count)| *count > 0)
    }

    fn note(&mut self, app: &PathId, agent: Option<&AgentId>, until: Mono, had_instance: bool) {
        let vacancy = self
            .0
            .entry(app.clone())
            .or_default()
            .entry(agent.cloned())
            .or_insert(Vacancy { until, had_instance });
        vacancy.until = until;
    }

    fn remove(&mut self, app: &PathId, agent: &AgentId) -> bool {
        self.0.get_mut(app).is_some_and(|all| all.remove(&Some(agent.clone())).is_some())
    }
}

impl Marathon {
    /// The definition that a global app launches: none while its deployment waits for dependencies.
    pub(crate) fn global_spec(&self, app: &PathId) -> Option<&Arc<RunSpec>> {
        self.root
            .apps
            .get(app)
            .filter(|spec| spec.global && spec.instances > 0 && !self.deployments.holds_back(app))
    }

    /// Whether no agent is known to lack an instance.
    pub(crate) fn covers_agents(&self, app: &PathId) -> bool {
        self.connection.is_up() && !self.vacancies.0.contains_key(app)
    }

    /// Asks for the offers of all agents.
    pub(crate) fn survey_agents(&mut self, now: Now, spec: &RunSpec) {
        self.vacancies.note(&spec.id, None, now.mono + ALL_OFFERS_WAIT, false);
        self.connection.demand.refresh(spec.role.clone());
        self.mark(&spec.id);
    }

    /// A task has ended.
    pub(crate) fn vacate(&mut self, now: Now, spec: &RunSpec, agent: &AgentId) {
        let delay =
            self.queue.delays().left(now, spec).map_or(Duration::ZERO, |delay| delay.length);
        self.vacancies.note(&spec.id, Some(agent), now.mono + delay + OFFER_OVERDUE, true);
        self.delay_over(&spec.id);
    }

    pub(crate) fn expire_vacancies(&mut self, now: Now, app: &PathId) {
        let Some(mut all) =
            self.vacancies.0.remove(app).filter(|_| self.global_spec(app).is_some())
        else {
            return;
        };
        all.retain(|_, vacancy| vacancy.until > now.mono);
        if let Some(next) = all.values().map(|vacancy| vacancy.until).min() {
            self.timers.set(Timer::Vacancy(app.clone()), next);
            self.vacancies.0.insert(app.clone(), all);
        }
    }

    /// Launches an instance if the agent needs one, and ends it if the agent no longer qualifies.
    pub(super) fn cover_agent(
        &mut self,
        now: Now,
        open: &mut OpenOffer,
        spec: &Arc<RunSpec>,
        out: &mut Out,
    ) {
        if open.offer.role != spec.role {
            return;
        }
        let (app, agent, rules) =
            (&spec.id, open.offer.agent.id.clone(), self.queue.rules_of(spec));
        let objections =
            self.objections(now, &open.offer, spec, &rules, &rules.neighbours(std::iter::empty()));
        if self.instances.on_agent(&agent, app, Version::default()) > 0 {
            // During an update, old instances go in their turn.
            if objections.contains(&NoMatch::UnfulfilledConstraint)
                && self.deployments.lock_of(app).is_none()
            {
                let there =
                    self.instances.of(app).find(|it| it.agent().is_some_and(|it| it.id == agent));
                there.map(|it| it.id.clone()).iter().for_each(|id| self.decommission(now, id, out));
            }
            return;
        }
        if objections.is_empty() {
            match resources::take(
                &open.free,
                spec,
                self.config.accepted_roles,
                &mut self.generators.ports,
            ) {
                Ok(taken) if self.may_use(open) => {
                    let instance = self.new_instance(now, spec);
                    self.launch(now, instance, open, taken, out);
                }
                unfit => {
                    unfit
                        .err()
                        .into_iter()
                        .for_each(|reasons| self.note_unused(now, open, spec, reasons));
                    self.vacancies.note(
                        app,
                        Some(&agent),
                        now.mono + self.config.decline_offer + OFFER_OVERDUE,
                        false,
                    );
                    return self.mark(app);
                }
            }
        }
        if self.vacancies.remove(app, &agent) {
            self.mark(app);
        }
    }
}
