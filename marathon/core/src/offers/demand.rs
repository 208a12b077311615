//! What Marathon reports as its demand, and the use of the offers that the master has held for it.
//!
//! An app is one demand. A global app has a further one for each agent that has lost its instance,
//! because each has its own back-off and place.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use meros_placement::{Agent, Offer, Operator, Strategy};
use meros_proto::extension::{Feature, KeepPlaces};
use meros_proto::ids::AgentId;
use meros_proto::task_state::is_terminal;
use meros_proto::time::{Mono, Now};
use meros_service_core::{DemandReporter, DemandSource, Qualifying, TaskUpdate, Waiting};

use super::candidate::Round;
use super::launch::OpenOffer;
use super::resources;
use super::vacancies::{Cause, Vacancy};
use crate::apps::RunSpec;
use crate::connection::Change;
use crate::instances::{Instance, InstanceId};
use crate::output::{Call, Effect};
use crate::path_id::PathId;
use crate::state::{Marathon, Out};

/// An app, or one agent of a global app.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Key(PathId, Option<AgentId>);

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)?;
        self.1.iter().try_for_each(|agent| write!(f, "@{agent}"))
    }
}

/// The demand that the master knows of.
#[derive(Debug)]
pub(crate) struct ReportedDemand {
    reporter: DemandReporter<Key>,
}

impl Default for ReportedDemand {
    fn default() -> Self {
        Self { reporter: DemandReporter::new(KeepPlaces::All) }
    }
}

impl ReportedDemand {
    /// What waits of an app may have changed.
    pub(crate) fn touch(&mut self, app: &PathId) {
        self.reporter.touch_from(&Key(app.clone(), None), |key| key.0 == *app);
    }

    /// A task was launched, or has begun to run. Thousands of launches take seconds to reach the master,
    /// and holds would only be in their way.
    pub(crate) fn note_progress(&mut self, app: &PathId) {
        self.reporter.launched(&Key(app.clone(), None));
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.reporter.deadline()
    }
}

impl Marathon {
    /// A new subscription has begun. Another master knows no places, so back-offs that relied on one end.
    pub(crate) fn forget_reported_demand(&mut self) {
        for Key(app, _) in Vec::from_iter(self.demand.reporter.with_places().cloned()) {
            self.forget_delay(&app);
        }
        self.demand.reporter.disconnected();
    }

    /// A master has said what it supports.
    pub(crate) fn begin_reporting(&mut self, features: &[Feature]) {
        let apps = self.instances.all_waiting().keys().chain(self.vacancies.0.keys());
        let vacated = self.vacancies.0.keys().flat_map(|app| {
            let vacated = self.vacancies.of(app).filter(|vacancy| vacancy.had_instance);
            vacated.map(|vacancy| Key(app.clone(), Some(vacancy.agent.id.clone())))
        });
        let waiting = apps.map(|app| Key(app.clone(), None)).chain(vacated);
        self.demand.reporter.subscribed(features, waiting);
    }

    /// Other agents may qualify for the demand.
    pub(crate) fn review_demand(&mut self, now: Now) {
        self.demand.reporter.agents_changed(now.mono);
    }

    /// Gives the place of a task that has ended to what waits of its app. Call this after the
    /// status has taken effect.
    pub(crate) fn keep_place(&mut self, now: Now, update: &TaskUpdate) {
        let Some(agent) = update.agent.as_ref().filter(|_| is_terminal(update.state)) else {
            return;
        };
        let id = InstanceId::of_task(update.task.as_str());
        let task = id.as_ref().and_then(|id| self.instances.get(id)?.task.as_ref());
        // The containers of a pod have one place, which is claimed when the instance ends.
        if task.is_some_and(|it| it.containers.iter().any(|it| it.id == update.task)) {
            return;
        }
        // A number that was stopped may be meant to move.
        let instance = id.as_ref().and_then(|id| self.instances.get(id));
        let is_restart = instance.is_some_and(|it| !it.is_parked() || it.reservation.is_some());
        let returns = id.as_ref().is_some_and(|id| self.returning.home(id).is_some());
        let spec = id.and_then(|id| self.root.apps.get(id.app()));
        let key = spec.map(|it| Key(it.id.clone(), it.global.then(|| agent.clone())));
        let prefers_elsewhere =
            !returns && spec.is_some_and(|it| self.is_poor_place(now, it, agent, is_restart));
        self.demand.reporter.task_ended(&update.task, key.as_ref(), prefers_elsewhere);
    }

    /// Whether an app keeps failing on an agent, or a new instance there may spoil its spread.
    fn is_poor_place(&self, now: Now, spec: &RunSpec, agent: &AgentId, is_restart: bool) -> bool {
        let joins_others = !is_restart
            && spec.placement.strategy == Strategy::Spread
            && self.placer.active_agents() > 1
            && self.instances.of_agent(agent, &spec.id).next().is_some();
        !spec.global
            && !spec.has_named_volumes()
            && (joins_others || self.uses_last(now, spec, agent))
    }

    /// Sends what has changed in this round.
    pub(crate) fn report_demand(&mut self, now: Now, out: &mut Out) {
        self.refresh_demand(now);
        let mut reporter = std::mem::take(&mut self.demand.reporter);
        for call in reporter.flush(now.mono, &mut Source { marathon: self, now }) {
            out.effect(Effect::Call(call));
        }
        self.demand.reporter = reporter;
    }

    /// Uses each held offer for its demand, or declines it. It is only a part of its agent, and was
    /// chosen for want of a better one, so it has no part in spreading.
    pub(super) fn use_held_offers(&mut self, now: Now, out: &mut Out) {
        let mut by_key: BTreeMap<Option<Key>, Vec<OpenOffer>> = BTreeMap::new();
        for offer in self.offers.extract_if(.., |offer| offer.held_for.is_some()) {
            let key = offer.held_for.as_deref().and_then(|id| self.demand.reporter.held_for(id));
            by_key.entry(key).or_default().push(OpenOffer::of(None, offer));
        }
        let (refuse, mut declined) = (Some(Duration::ZERO), Vec::new());
        for (key, mut offers) in by_key {
            match key.and_then(|key| self.demanded_spec(now, &key.0)) {
                Some(spec) if spec.global => {
                    offers.iter_mut().for_each(|open| self.cover_agent(now, open, &spec.id, out));
                }
                Some(spec) if !self.is_held_back(now, &spec) => {
                    offers = self.launch_on_held(now, spec, offers, out);
                }
                _ => {}
            }
            for open in offers {
                match open.uses() {
                    0 => declined.push(open.offer.id.clone()),
                    _ => out.effect(Effect::Call(open.into_call(refuse))),
                }
            }
        }
        if !declined.is_empty() {
            out.effect(Effect::Call(Call::Decline { offers: declined, refuse }));
        }
    }

    fn launch_on_held(
        &mut self,
        now: Now,
        spec: Arc<RunSpec>,
        offers: Vec<OpenOffer>,
        out: &mut Out,
    ) -> Vec<OpenOffer> {
        let mut round = self.round_of(offers);
        let mut candidate = self.candidate(&mut round, Arc::clone(&spec), Change::default());
        for at in 0..round.offers.len() {
            let (open, next) = (&round.offers[at], self.next_instances(&spec));
            let Some(instance) = next.for_agent(&open.offer.agent) else { continue };
            if open.offer.role != spec.role || !self.may_use(open) {
                continue;
            }
            let taken = self.fits(now, &mut round, &candidate, at);
            let open = &mut round.offers[at];
            match taken.and_then(|taken| self.start_on(now, instance, open, taken, out)) {
                Ok(()) => {
                    let offer: Arc<Offer> = Arc::clone(&open.offer);
                    self.queue.stats_mut(&spec.id, now.wall).used(&offer.agent.id, now.wall);
                    candidate.add_instance(&mut round.locations, &offer.agent);
                }
                Err(reasons) => self.note_unused(now, open, &spec, reasons),
            }
        }
        round.offers
    }

    /// The definition that an app's demand is for: the first that waits and isn't in back-off, if
    /// there is one. Instances that have a reservation need no other resources.
    fn demanded_spec(&self, now: Now, app: &PathId) -> Option<Arc<RunSpec>> {
        let specs = self.waiting_specs(app);
        let specs = specs.filter(|spec| spec.global || self.unplaced(spec).next().is_some());
        specs.min_by_key(|spec| self.is_held_back(now, spec)).cloned()
    }

    /// The waiting instances of the revision of `spec` that may go to any agent.
    pub(crate) fn unplaced(
        &self,
        spec: &RunSpec,
    ) -> impl Iterator<Item = &Arc<Instance>> + use<'_> {
        let instances = self.waiting_of(spec).flatten().filter_map(|id| self.instances.get(id));
        instances.filter(|instance| instance.reservation.is_none())
    }

    /// The agents of a global app's demand.
    fn vacancies_of(&self, Key(app, agent): &Key) -> impl Iterator<Item = &Vacancy> + use<'_> {
        let all = self.vacancies.0.get(app).map(|coverage| &coverage.vacancies);
        let one = agent.as_ref().and_then(|agent| all?.get(agent)).filter(|it| it.had_instance);
        let others = all.filter(|_| agent.is_none()).into_iter().flat_map(BTreeMap::values);
        one.into_iter().chain(others.filter(|it| it.cause == Cause::Full && !it.had_instance))
    }

    fn qualifying(&mut self, spec: &Arc<RunSpec>) -> Qualifying {
        let may_be_bound = spec.has_named_volumes() || self.returning.count(&spec.id) > 0;
        let next = may_be_bound.then(|| self.next_instances(spec));
        let homes = next.filter(|it| it.free.is_none());
        if spec.all_constraints().is_empty()
            && homes.is_none()
            && spec.placement.affinities.is_empty()
            && self.connection.region().is_none()
            && self.agents.with_gpus().is_empty()
            && self.agents.refusals(self.queue.rules_of(spec).needs()).is_empty()
            && self.agents.outages(self.queue.rules_of(spec).needs()).is_empty()
        {
            return Qualifying::default();
        }
        let mut round = Round::default();
        let it = self.candidate(&mut round, Arc::clone(spec), Change::default());
        let mut qualifies = |agent: &Agent| {
            !it.rules.excludes(agent, self.connection.region())
                && it.rules.outage(agent).is_none()
                && it.rules.broken(agent, &it.neighbours).is_none()
                && !super::gpus::is_always_kept(self, &agent.id, spec)
                && round.locations.allow(&self.instances, &it.relations, agent)
        };
        let Some(homes) = homes else { return Qualifying::those(&self.agents, qualifies) };
        if !homes.among.is_empty() {
            return Qualifying::those(&self.agents, |it| {
                homes.for_agent(it).is_some() && qualifies(it)
            });
        }
        let agents = homes.bound.keys().filter_map(|id| self.agents.get(id)?.agent.as_ref());
        Qualifying::only(agents.filter(|it| qualifies(it)).map(|it| &it.id))
    }
}

struct Source<'a> {
    marathon: &'a mut Marathon,
    now: Now,
}

impl DemandSource<Key> for Source<'_> {
    fn is_urgent(&self, key: &Key) -> Option<bool> {
        let spec = self.marathon.demanded_spec(self.now, &key.0)?;
        let waits = match spec.global {
            true => self.marathon.vacancies_of(key).next().is_some(),
            false => key.1.is_none(),
        };
        waits.then(|| spec.priority_class().is_some())
    }

    fn describe(&mut self, key: &Key) -> Option<Waiting> {
        let (marathon, now) = (&mut *self.marathon, self.now);
        let spec = marathon.demanded_spec(now, &key.0)?;
        let (count, agents, is_delayed) = if spec.global {
            let agents = Vec::from_iter(marathon.vacancies_of(key).map(|it| &it.agent.id));
            let delays = &marathon.vacancies.0.get(&key.0)?.delays;
            let until = key.1.as_ref().and_then(|agent| delays.end(agent, &spec));
            (agents.len(), Qualifying::only(agents), until > Some(now.mono))
        } else {
            let count = match spec.is_resident() {
                true => marathon.unplaced(&spec).take(Waiting::COUNT_MAX).count(),
                false => marathon.count_waiting(&spec),
            };
            let count = count.min(Waiting::COUNT_MAX);
            // During a survey it has room, and waits for a better agent.
            let is_delayed = marathon.is_held_back(now, &spec)
                || (marathon.queue.awaits_tokens() && spec.priority_class().is_none())
                || marathon.placer.awaiting_survey.contains(&spec.id)
                || marathon.placer.surveys.contains_key(&(spec.id.clone(), spec.revision()));
            (count, marathon.qualifying(&spec), is_delayed)
        };
        let is_unique = spec.all_constraints().iter().any(|it| it.operator == Operator::Unique);
        Some(Waiting {
            role: spec.role.clone(),
            count,
            needs: resources::needs(&spec, marathon.config.accepted_roles),
            priority_class: spec.priority_class().map(str::to_owned),
            agents,
            one_per_agent: spec.global || is_unique,
            is_delayed,
            terms: Default::default(),
        })
    }
}
