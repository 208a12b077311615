//! Begins and advances the [`Survey`]s that keep instances spread.
//!
//! An app needs one only when an instance is about to join another one, or to miss a preference.
//! Without the master's list of agents there are none, and only the offers at hand count.
//!
//! A survey costs as much as there are agents. So their sum is limited, and further apps wait for their turn.
//!
//! An agent with fewer instances is awaited for up to 1.5 s, or for 5 s if it has no instance of
//! any app. If no offer comes, no app waits for that agent during the next minute. Draining and
//! deactivated agents aren't awaited.

use std::collections::BTreeSet;
use std::time::Duration;

use meros_placement::Offer;
use meros_proto::ids::AgentId;
use meros_proto::time::{Mono, Now};
use meros_service_core::KnownAgent;

use super::candidate::{Candidate, Round};
use super::rooms::Rooms;
use super::survey::{Finding, Rank, SECOND_OFFER_WAIT, Step, Survey};
use crate::apps::RunSpec;
use crate::instances::registry::Registry;
use crate::instances::{Instance, InstanceId};
use crate::launch_queue::ALL_OFFERS_WAIT;
use crate::path_id::PathId;
use crate::state::Marathon;
use crate::timers::Timer;
use crate::version::Version;

/// How long the first offer of an agent without any instance may take. It hardly lacks room, but a busy master is late.
const IDLE_AGENT_WAIT: Duration = Duration::from_secs(5);

/// An app, and the revision of its waiting instances.
pub(super) type SurveyKey = (PathId, Version);

/// Whether the rest of an agent seems to be on offer to another framework. An agent is seldom out of ports, so an
/// offer without any is what a task has just freed.
pub(super) fn is_partial(offer: &Offer, agent: Option<&KnownAgent>) -> bool {
    offer.resources.ports().is_empty() && agent.is_some_and(|it| !it.total.ports().is_empty())
}

/// Whether it has no instance, and nothing is known of its room.
fn is_idle(instances: &Registry, rooms: &Rooms, role: &str, agent: &AgentId) -> bool {
    instances.load(agent) == 0 && rooms.get(role, agent, Mono::default()).is_none()
}

impl Marathon {
    /// Whether `instance` may go to an agent of `rank`, or should wait for a better one.
    pub(super) fn spread_admits(
        &mut self,
        now: Now,
        round: &mut Round,
        candidate: &mut Candidate,
        instance: &Instance,
        rank: Rank,
    ) -> bool {
        if rank == Rank::default() || !self.agents.is_complete() {
            return true;
        }
        if candidate.survey.is_none() {
            // More offers are on their way, and some agent has no instance of the app.
            let can_wait = self.queue.awaits_tokens()
                && candidate.spec.instances as usize <= self.placer.active_agents();
            if can_wait || round.surveyed >= self.config.surveyed_agents_max {
                self.placer.awaiting_survey.insert(candidate.spec.id.clone());
                return false;
            }
            let survey = self.begin_survey(now, round, candidate, instance);
            round.surveyed += survey.len();
            candidate.survey = Some(survey);
            self.note_offers(now, round, candidate);
        }
        let waiting = self.count_waiting(&candidate.spec);
        candidate.survey.as_mut().is_none_or(|survey| survey.admit(rank, waiting))
    }

    /// Tells a candidate's survey which agents are on offer in this round.
    pub(super) fn note_offers(&self, now: Now, round: &mut Round, candidate: &mut Candidate) {
        let Some(mut survey) = candidate.survey.take() else { return };
        let Round { offers, locations, .. } = round;
        for open in offers.iter().filter(|open| open.offer.role == candidate.spec.role) {
            let rank = self.rank(now, locations, candidate, &open.offer.agent);
            survey.update(&open.offer.agent.id, rank, Finding::Offered);
        }
        for (at, finding) in candidate.rejected.drain(..) {
            let agent = &offers[at].offer.agent;
            match finding {
                Some((rank, finding)) => survey.update(&agent.id, rank, finding),
                None => survey.remove(&agent.id),
            }
        }
        candidate.survey = Some(survey);
    }

    /// Keeps a survey while its instances wait, and requests the offers that it needs.
    pub(super) fn advance_survey(&mut self, now: Now, key: SurveyKey, mut survey: Survey) {
        self.demand.touch(&key.0);
        let timer = Timer::Survey(key.0.clone(), key.1);
        let waiting = self.waiting_specs(&key.0).find(|spec| spec.revision() == key.1).cloned();
        let Some(spec) = waiting else { return self.timers.cancel(&timer) };
        let (step, silent) = survey.advance(now.mono, self.offers_wait());
        for agent in silent {
            self.placer.rooms.note_silent(&spec.role, agent, now.mono);
        }
        let (Step::Wait(until) | Step::Request(until)) = step else {
            return self.timers.cancel(&timer);
        };
        if matches!(step, Step::Request(_)) {
            self.request_offers(&spec.id);
        }
        self.timers.set(timer, until);
        self.placer.surveys.insert(key, survey);
    }

    /// Ends the survey of an app that can't look at a round's offers. All are requested when tokens are back.
    pub(super) fn drop_survey(&mut self, spec: &RunSpec) {
        if let Some(((app, revision), _)) =
            self.placer.surveys.remove_entry(&(spec.id.clone(), spec.revision()))
        {
            self.timers.cancel(&Timer::Survey(app, revision));
        }
    }

    /// Requests offers for the apps that had to wait for a survey, once one may begin.
    pub(crate) fn admit_surveys(&mut self) {
        if !self.placer.awaiting_survey.is_empty()
            && !self.queue.awaits_tokens()
            && self.placer.surveyed_agents() < self.config.surveyed_agents_max
        {
            for app in std::mem::take(&mut self.placer.awaiting_survey) {
                self.request_offers(&app);
            }
        }
    }

    pub(crate) fn survey_due(&mut self, now: Now, app: PathId, revision: Version) {
        if let Some((key, survey)) = self.placer.surveys.remove_entry(&(app, revision)) {
            // Offers don't count for an app that is in back-off or lacks launch tokens.
            let is_delayed = |spec: &_| self.is_held_back(now, spec);
            let is_delayed = self.waiting_specs(&key.0).any(|spec| is_delayed(spec));
            if self.queue.has_token() && self.connection.is_up() && !is_delayed {
                self.advance_survey(now, key, survey);
            } else {
                self.request_offers(&key.0);
            }
        }
    }

    fn begin_survey(
        &self,
        now: Now,
        round: &mut Round,
        candidate: &Candidate,
        instance: &Instance,
    ) -> Survey {
        // What users add after an outage doesn't wait for absent agents.
        let recovery = self.placer.presence.recovery(now.mono);
        let recovery = recovery.filter(|it| instance.incarnation > 0 || instance.since <= it.began);
        let mut until = now.mono + self.offers_wait();
        let mut agents = Vec::new();
        for (id, known) in self.agents.iter() {
            let returning = recovery.filter(|recovery| recovery.expected.contains(id));
            let finding = match returning {
                Some(_) => Some(Finding::Awaited),
                None => self.expectation(now.mono, candidate, id),
            };
            let Some(finding) = finding else { continue };
            let Some(rank) = self.rank_if_eligible(now, round, candidate, (id, known)) else {
                continue;
            };
            until = returning.map_or(until, |recovery| until.max(recovery.until));
            agents.push((id, rank, finding));
        }
        let mut survey = Survey::new(until);
        for (id, rank, finding) in agents {
            survey.add(id.clone(), rank, finding);
            if is_idle(&self.instances, &self.placer.rooms, &candidate.spec.role, id) {
                survey.wait_longer_for(id.clone(), now.mono + IDLE_AGENT_WAIT);
            }
        }
        survey
    }

    /// What earlier offers say about an agent. `None`: no offer with room is to be expected.
    fn expectation(&self, now: Mono, candidate: &Candidate, agent: &AgentId) -> Option<Finding> {
        let (role, rooms) = (&candidate.spec.role, &self.placer.rooms);
        let active_since = self.placer.presence.active_since(agent)?;
        if rooms.is_silent(role, agent, now) {
            return None;
        }
        let asked = self.connection.demand.listening_since(role).unwrap_or(now).max(active_since);
        match rooms.get(role, agent, asked) {
            Some(room) if candidate.needs.could_fit(&room.free) => Some(Finding::Awaited),
            Some(room) if is_partial(&room.offer, self.agents.get(agent)) => {
                (now < room.at + ALL_OFFERS_WAIT).then_some(Finding::Awaited)
            }
            Some(room) => (now < room.at + SECOND_OFFER_WAIT).then_some(Finding::TooSmall),
            None if is_idle(&self.instances, rooms, role, agent) => {
                (now < asked + IDLE_AGENT_WAIT).then_some(Finding::Awaited)
            }
            None => (now < asked + ALL_OFFERS_WAIT).then_some(Finding::Awaited),
        }
    }

    /// The rank of an agent that may take an instance of the candidate, if it has room.
    pub(super) fn rank_if_eligible(
        &self,
        now: Now,
        round: &mut Round,
        candidate: &Candidate,
        (id, known): (&AgentId, &KnownAgent),
    ) -> Option<Rank> {
        let Candidate { spec, rules, .. } = candidate;
        // The master doesn't describe an unreachable agent.
        let Some(agent) = &known.agent else {
            return Some(Rank { penalty: 0, instances: self.instances_on(spec, id) });
        };
        let is_eligible = self.qualifies(agent, rules)
            && !rules.is_full(agent, &candidate.neighbours)
            && candidate.needs.could_ever_fit(&known.total)
            && !super::gpus::is_always_kept(self, id, spec)
            && round.locations.allow(&self.instances, &candidate.relations, agent);
        is_eligible.then(|| self.rank(now, &mut round.locations, candidate, agent))
    }

    /// The waiting instances of the revision of `spec`, by version. Scaling makes a new version, but
    /// its instances are placed together with the earlier ones.
    pub(super) fn waiting_of(
        &self,
        spec: &RunSpec,
    ) -> impl Iterator<Item = &BTreeSet<InstanceId>> + use<'_> {
        let revision = spec.revision();
        let all = self.instances.waiting(&spec.id).into_iter().flat_map(|all| all.values());
        all.filter(move |ids| {
            let first = ids.first().and_then(|id| self.instances.get(id));
            first.is_some_and(|instance| instance.spec.revision() == revision)
        })
    }

    pub(super) fn count_waiting(&self, spec: &RunSpec) -> usize {
        self.waiting_of(spec).map(BTreeSet::len).sum()
    }

    /// How long it may take from a request until all agents are offered.
    fn offers_wait(&self) -> Duration {
        ALL_OFFERS_WAIT + self.config.min_revive_interval
    }
}
