//! Global apps: one instance on each agent that meets the constraints.
//!
//! An instance is made when it is launched and goes with its task, unless its restart policy wants no
//! other: then it keeps its agent covered. Agents that lack one are
//! [`Vacancies`](super::vacancies::Vacancies). If the master doesn't list its agents, they are known
//! only as long as they keep being offered, so a full one isn't known at all.

use std::sync::Arc;
use std::time::Duration;

use meros_placement::{Agent, ResourceNeeds};
use meros_proto::ids::AgentId;
use meros_proto::resources::Resources;
use meros_proto::time::{Mono, Now};
use meros_service_core::AgentState;

use super::explain::NoMatch;
use super::launch::OpenOffer;
use super::resources;
use super::vacancies::{Cause, Coverage};
use crate::apps::RunSpec;
use crate::instances::{Goal, Instance};
use crate::launch_queue::ALL_OFFERS_WAIT;
use crate::path_id::PathId;
use crate::state::{Marathon, Out};
use crate::timers::Timer;

/// An agent whose offer is overdue by this time has left, or is full.
const OFFER_OVERDUE: Duration = Duration::from_secs(10);

impl Marathon {
    /// Whether each agent that qualifies has an instance, or is known to have no room for a first one.
    pub(crate) fn covers_agents(&self, app: &PathId) -> bool {
        self.connection.is_up() && self.vacancies.is_settled(app)
    }

    /// Whether an instance of `target` fits on the agent of `old` once that has ended. Valid after
    /// the survey. If it is false, the app is marked when it becomes true.
    pub(crate) fn has_room_to_replace(&self, old: &Instance, target: &RunSpec) -> bool {
        let (Some(agent), Some(coverage)) = (old.agent(), self.vacancies.0.get(&target.id)) else {
            return true;
        };
        let Some(growth) = self.growth(old, target) else { return true };
        let room = self.placer.rooms.get(&target.role, &agent.id, coverage.surveyed_at);
        let agent = self.agents.get(&agent.id).and_then(|it| it.agent.as_ref()).unwrap_or(agent);
        room.is_some_and(|room| growth.shortages(&room.free).is_empty())
            || !self.qualifies(agent, &self.queue.known_rules_of(target))
    }

    /// Asks for offers for all global apps, because an agent that was of no use may be of use now.
    pub(crate) fn survey_for_all(&mut self, now: Now) {
        let specs = self.vacancies.0.keys().filter_map(|app| self.global_spec(app));
        for spec in specs.cloned().collect::<Vec<_>>() {
            self.survey_agents(now, &spec);
        }
    }

    /// Asks for the offers of all agents.
    pub(crate) fn survey_agents(&mut self, now: Now, spec: &RunSpec) {
        let rules = self.queue.rules_of(spec);
        let unseen = self.agents.is_complete().then(|| {
            let agents = self.agents.iter().filter_map(|(_, known)| known.agent.as_ref());
            let agents = agents.filter(|it| self.may_be_offered(&it.id));
            agents.filter(|it| self.qualifies(it, &rules)).map(|it| it.id.clone()).collect()
        });
        let coverage = self.vacancies.0.entry(spec.id.clone()).or_default();
        coverage.vacancies.retain(|_, vacancy| vacancy.cause == Cause::Awaited);
        coverage.surveyed_at = now.mono;
        coverage.surveys_until = Some(now.mono + ALL_OFFERS_WAIT);
        coverage.unseen = unseen;
        self.queue.begin(&spec.id, now.wall);
        self.connection.demand.wake(&spec.id);
        self.connection.demand.refresh(spec.role.clone());
        self.mark(&spec.id);
    }

    /// An instance has left its agent.
    pub(crate) fn vacate(&mut self, now: Now, instance: &Instance, agent: &Agent) {
        let spec = &instance.spec;
        let Some(next) = self.global_spec(&spec.id).cloned() else { return };
        let rules = self.queue.rules_of(&next);
        let described = self.agents.get(&agent.id).and_then(|known| known.agent.as_ref());
        if !self.may_be_offered(&agent.id)
            || described.is_some_and(|it| !self.qualifies(it, &rules))
        {
            return;
        }
        let Some(coverage) = self.vacancies.0.get_mut(&spec.id) else { return };
        let from = coverage.delays.end(&agent.id, spec).map_or(now.mono, |end| end.max(now.mono));
        coverage.note(agent, Cause::Awaited, Some(from + OFFER_OVERDUE));
        coverage.keep_attempts(&agent.id, instance);
        coverage.vacancies.get_mut(&agent.id).into_iter().for_each(|it| it.had_instance = true);
        self.request_offers(&spec.id);
    }

    /// Ends the survey, the back-offs and the waits for offers that are due.
    pub(crate) fn expire_vacancies(&mut self, now: Now, app: &PathId) {
        let Some(spec) = self.global_spec(app).cloned() else {
            self.vacancies.0.remove(app);
            return;
        };
        let Some(mut coverage) = self.vacancies.0.remove(app) else {
            return self.survey_agents(now, &spec);
        };
        let has_seen_all = coverage.unseen.as_ref().is_some_and(|unseen| unseen.is_empty());
        if coverage.surveys_until.take_if(|until| *until <= now.mono || has_seen_all).is_some() {
            for id in coverage.unseen.take().into_iter().flatten() {
                self.note_full_agent(&mut coverage, app, &id);
            }
        }
        coverage.vacancies.retain(|id, vacancy| {
            if vacancy.until.is_none_or(|until| now.mono < until) {
                return true;
            }
            if self.agents.is_complete() {
                (vacancy.cause, vacancy.until) = (Cause::Full, None);
                return self.agent_state(id) == Some(AgentState::Active);
            }
            let room = self.placer.rooms.get(&spec.role, id, Mono::default());
            vacancy.until = room.and_then(|room| self.full_until(room.at));
            vacancy.cause != Cause::Awaited && vacancy.until > Some(now.mono)
        });
        if coverage.delays.take_ended(now.mono) {
            self.request_offers(app);
        }
        if let Some(next) = coverage.next_due() {
            self.timers.set(Timer::Vacancy(app.clone()), next);
        }
        self.vacancies.0.insert(app.clone(), coverage);
    }

    /// Compares the global apps with agents that the master reports as changed.
    pub(super) fn review_coverage(&mut self, now: Now, changed: &[AgentId], out: &mut Out) {
        for app in self.vacancies.0.keys().cloned().collect::<Vec<_>>() {
            let Some(spec) = self.global_spec(&app).cloned() else { continue };
            let is_listed = self.vacancies.0.get(&app).is_some_and(|it| it.unseen.is_some());
            if self.vacancies.is_surveying(&app) && is_listed != self.agents.is_complete() {
                self.survey_agents(now, &spec);
                // Agents may have left while no Marathon led.
                for instance in self.instances.of(&app).cloned().collect::<Vec<_>>() {
                    self.forget_if_stranded(now, &instance, out);
                }
            }
            changed.iter().for_each(|id| self.review_agent(now, &spec, id, out));
            self.mark(&app);
        }
    }

    /// Launches an instance if the agent needs one, and ends it if the agent no longer qualifies.
    pub(super) fn cover_agent(
        &mut self,
        now: Now,
        open: &mut OpenOffer,
        app: &PathId,
        out: &mut Out,
    ) {
        let spec = self.global_spec(app).filter(|spec| spec.role == open.offer.role).cloned();
        let Some(spec) = spec else { return };
        let offer = Arc::clone(&open.offer);
        let vacancy = match self.instance_on(&offer.agent.id, app) {
            Some(there) => self.review_instance(now, open, &there, &spec, out),
            None => self.fill_vacancy(now, open, &spec, out),
        };
        let until = self.full_until(now.mono);
        let Some(coverage) = self.vacancies.0.get_mut(app) else { return };
        let has_changed = match vacancy {
            None => coverage.vacancies.remove(&offer.agent.id).is_some(),
            Some(Cause::Awaited) => {
                let from = coverage.delays.end(&offer.agent.id, &spec).unwrap_or(now.mono);
                coverage.note(
                    &offer.agent,
                    Cause::Awaited,
                    Some(from.max(now.mono) + OFFER_OVERDUE),
                )
            }
            Some(cause) => coverage.note(&offer.agent, cause, until),
        };
        if coverage.see(&offer.agent.id) || has_changed {
            self.mark(app);
        }
        if vacancy.is_none() {
            self.queue.forget_offer(app, &offer.agent.id);
        }
    }

    /// Returns why the agent still lacks an instance, if it needs one.
    fn fill_vacancy(
        &mut self,
        now: Now,
        open: &mut OpenOffer,
        spec: &Arc<RunSpec>,
        out: &mut Out,
    ) -> Option<Cause> {
        let rules = self.queue.rules_of(spec);
        let alone = rules.neighbours(std::iter::empty());
        if !self.objections(now, open, spec, &rules, &alone).is_empty() {
            return None;
        }
        let coverage = self.vacancies.0.get(&spec.id);
        let delayed_until = coverage.and_then(|it| it.delays.end(&open.offer.agent.id, spec));
        if delayed_until > Some(now.mono) || !self.may_use(open) || self.is_blocked(now, spec) {
            return Some(Cause::Awaited);
        }
        // An agent that has lost its instance keeps that one's space in the store.
        let vacancy = coverage.and_then(|it| it.vacancies.get(&open.offer.agent.id));
        let has_space = vacancy.is_some_and(|it| it.had_instance);
        let roles = self.config.accepted_roles;
        match resources::take(&open.free, spec, roles, &mut self.generators.ports) {
            Ok(_) if !has_space && self.take_space(spec, 1) == 0 => Some(Cause::NoSpace),
            Ok(taken) => {
                let mut instance = self.new_instance(now, spec);
                if let Some(coverage) = self.vacancies.0.get_mut(&spec.id) {
                    instance.attempts = coverage.take_attempts(&open.offer.agent.id, spec);
                }
                self.launch(now, instance, open, taken, out);
                None
            }
            Err(reasons) => {
                self.note_unused(now, open, spec, reasons);
                Some(Cause::Full)
            }
        }
    }

    /// Checks the instance on an offered agent. Returns why it can't be updated, if it can't.
    fn review_instance(
        &mut self,
        now: Now,
        open: &OpenOffer,
        there: &Instance,
        spec: &RunSpec,
        out: &mut Out,
    ) -> Option<Cause> {
        let rules = self.queue.rules_of(spec);
        if !self.qualifies(&open.offer.agent, &rules) {
            self.dismiss(now, there, out);
            return None;
        }
        let reasons = self.update_shortages(there, &open.free);
        if reasons.is_empty() {
            // An agent that had nothing free may be unknown as a vacancy.
            if there.spec.revision() != spec.revision() {
                self.mark(&spec.id);
            }
            return None;
        }
        self.note_unused(now, open, spec, reasons);
        Some(Cause::Outdated)
    }

    fn review_agent(&mut self, now: Now, spec: &RunSpec, id: &AgentId, out: &mut Out) {
        let (rules, there) = (self.queue.rules_of(spec), self.instance_on(id, &spec.id));
        let agent = self.agents.get(id).and_then(|known| known.agent.clone());
        let qualifies = agent.as_ref().map(|agent| self.qualifies(agent, &rules));
        let is_active = self.agent_state(id) == Some(AgentState::Active);
        let is_expected = qualifies != Some(false) && self.may_be_offered(id);
        if let Some(there) = there.as_ref().filter(|_| is_active && !is_expected) {
            self.dismiss(now, there, out);
        } else if let Some(there) = &there {
            self.forget_if_stranded(now, there, out);
        }
        let Some(coverage) = self.vacancies.0.get_mut(&spec.id) else { return };
        let was_vacated = coverage.vacancies.get(id).is_some_and(|it| it.had_instance);
        let is_vacant = is_expected && there.is_none() && (is_active || was_vacated);
        match agent.filter(|_| is_vacant) {
            Some(agent) => {
                let from = coverage.delays.end(id, spec).map_or(now.mono, |end| end.max(now.mono));
                let wait = if was_vacated { OFFER_OVERDUE } else { ALL_OFFERS_WAIT };
                coverage.note(&agent, Cause::Awaited, Some(from + wait));
            }
            // What is known of the room beside its instance stays true.
            None if is_expected && there.is_some() => {}
            None => drop(coverage.vacancies.remove(id)),
        }
        if !is_expected {
            coverage.forget(id);
        }
    }

    /// Forgets an instance that has ended on an agent that is lost. No task's status will report that.
    fn forget_if_stranded(&mut self, now: Now, instance: &Instance, out: &mut Out) {
        let Some(agent) = instance.ended_on.as_ref().filter(|_| self.agents.is_complete()) else {
            return;
        };
        if let None | Some(AgentState::Unreachable | AgentState::Gone) = self.agent_state(&agent.id)
        {
            self.expunge(now, &instance.id, out);
        }
    }

    /// An agent wasn't offered in a survey.
    fn note_full_agent(&self, coverage: &mut Coverage, app: &PathId, id: &AgentId) {
        let known = self.agents.get(id).filter(|known| known.state == AgentState::Active);
        let Some(agent) = known.and_then(|known| known.agent.as_ref()) else { return };
        let cause = match self.instance_on(id, app) {
            None if coverage.vacancies.contains_key(id) => return,
            None => Cause::Full,
            Some(old) if self.update_shortages(&old, &Resources::new()).is_empty() => return,
            Some(_) => Cause::Outdated,
        };
        coverage.note(agent, cause, None);
    }

    /// Ends an instance whose agent no longer qualifies. During an update it goes in its turn.
    fn dismiss(&mut self, now: Now, instance: &Instance, out: &mut Out) {
        let app = instance.id.app();
        let target = self.root.apps.get(app);
        let is_mixed = target.is_some_and(|it| self.reconciler.of(app).other_stable(it).is_some());
        if self.deployments.lock_of(app).is_none() && !is_mixed {
            self.decommission(now, &instance.id, out);
        }
    }

    /// What `free` lacks for replacing `old` by its app's current definition.
    fn update_shortages(&self, old: &Instance, free: &Resources) -> Vec<NoMatch> {
        let target = self.root.apps.get(old.id.app()).filter(|_| old.goal == Goal::Running);
        let growth = target.and_then(|target| self.growth(old, target));
        growth.map_or_else(Vec::new, |growth| resources::reasons(growth.shortages(free)))
    }

    /// What an instance of `target` needs beyond the resources of `old`. `None`: nothing.
    fn growth(&self, old: &Instance, target: &RunSpec) -> Option<ResourceNeeds> {
        let needs = || resources::needs(target, self.config.accepted_roles);
        match &old.task {
            Some(task) if old.spec.version != target.version => {
                needs().beyond(&old.spec.scalars(), &task.ports)
            }
            None if old.spec.revision() != target.revision() => needs().beyond(&[], &[]),
            _ => None,
        }
    }

    fn instance_on(&self, agent: &AgentId, app: &PathId) -> Option<Arc<Instance>> {
        self.instances.of_agent(agent, app).next().cloned()
    }

    /// Whether offers of an agent can be expected.
    pub(crate) fn may_be_offered(&self, agent: &AgentId) -> bool {
        use AgentState::{Active, Disconnected, Recovered};
        !self.agents.is_complete()
            || matches!(self.agent_state(agent), Some(Active | Disconnected | Recovered))
    }

    /// Until when an agent without room is remembered, if it was last offered `at` this time.
    fn full_until(&self, at: Mono) -> Option<Mono> {
        (!self.agents.is_complete()).then(|| at + self.config.decline_offer + OFFER_OVERDUE)
    }
}
