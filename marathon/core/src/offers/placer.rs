//! What placement remembers between rounds of offers, and the events that change it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meros_placement::FailedAgents;
use meros_proto::ids::AgentId;
use meros_proto::time::Now;
use meros_service_core::AgentState;

use super::affinity::Relations;
use super::images::Images;
use super::matching::REPEATED_REFUSAL;
use super::moves::Moves;
use super::presence::Presence;
use super::rooms::Rooms;
use super::spread::SurveyKey;
use super::survey::Survey;
use crate::apps::RunSpec;
use crate::instances::Instance;
use crate::path_id::PathId;
use crate::state::{Marathon, Out};
use crate::version::Version;

/// None of it is on record: a new leader learns it again from the master.
#[derive(Debug, Default)]
pub(crate) struct Placer {
    pub(super) rooms: Rooms,
    pub(super) presence: Presence,
    pub(super) surveys: BTreeMap<SurveyKey, Survey>,
    /// Apps that have passed over an offer without a survey, and wait for their turn to make one.
    pub(super) awaiting_survey: BTreeSet<PathId>,
    pub(super) relations: Relations,
    pub(super) moves: Moves,
    pub(super) images: Images,
    /// For each app, the configuration that failed last, and where.
    failed: BTreeMap<PathId, (Version, FailedAgents)>,
}

impl Placer {
    /// The number of agents that were offered to a role.
    pub(crate) fn offered_agents(&self, role: &str) -> usize {
        self.rooms.count(role)
    }

    pub(crate) fn active_agents(&self) -> usize {
        self.presence.active_count()
    }

    pub(super) fn surveyed_agents(&self) -> usize {
        self.surveys.values().map(Survey::len).sum()
    }

    /// The roles that need offers though no instance may be waiting.
    pub(crate) fn roles(&self) -> impl Iterator<Item = String> {
        self.moves.roles()
    }

    /// Notes that an instance's task failed by itself, or that it `is_unstartable` on its agent.
    pub(crate) fn note_failure(&mut self, now: Now, instance: &Instance, is_unstartable: bool) {
        let Some(agent) = instance.agent() else { return };
        let config = instance.spec.version_info.last_config_change;
        let (known, failed) = self.failed.entry(instance.id.app().clone()).or_default();
        if *known < config {
            (*known, *failed) = (config, FailedAgents::default());
        }
        match (*known == config, is_unstartable) {
            (true, true) => failed.note_unable(&agent.id, now.mono),
            (true, false) => failed.note(&agent.id, now.mono),
            (false, _) => {}
        }
    }

    /// Notes that an instance's task has started.
    pub(crate) fn note_start(&mut self, instance: &Instance) {
        instance.agent().iter().for_each(|it| self.images.note_start(&instance.spec, &it.id));
        if let Some(((config, failed), agent)) =
            self.failed.get_mut(instance.id.app()).zip(instance.agent())
            && *config == instance.spec.revision()
        {
            failed.note_start(&agent.id);
        }
    }

    /// The connection is gone, and the next master may offer anything.
    pub(crate) fn forget_offers(&mut self) {
        self.rooms = Rooms::default();
        self.surveys.clear();
    }

    pub(crate) fn forget(&mut self, app: &PathId) {
        self.failed.remove(app);
        self.moves.forget(app);
    }
}

impl Marathon {
    /// Whether `spec` takes an agent only if no other has room: a disk is nearly full there, or its tasks keep failing.
    pub(crate) fn uses_last(&self, now: Now, spec: &RunSpec, agent: &AgentId) -> bool {
        if self.agents.with_low_disks().is_some_and(|low| low.contains(agent)) {
            return true;
        }
        self.placer.failed.get(&spec.id).is_some_and(|(config, failed)| {
            let agents = match self.agents.is_complete() {
                true => self.placer.active_agents(),
                false => self.placer.rooms.count(&spec.role),
            };
            *config == spec.version_info.last_config_change
                && failed.is_to_blame(agent, agents, now.mono)
        })
    }

    /// The master reports that these agents were added, changed or removed.
    pub(crate) fn review_agents(&mut self, now: Now, changed: &[AgentId], out: &mut Out) {
        self.placer.presence.update(now, &self.agents, changed);
        let recovery = self.placer.presence.recovery(now.mono);
        for id in changed {
            self.placer.rooms.expect(id);
            let is_active = self.agent_state(id) == Some(AgentState::Active);
            if !is_active && recovery.is_none_or(|recovery| !recovery.expected.contains(id)) {
                self.placer.surveys.values_mut().for_each(|survey| survey.remove(id));
            }
            // An agent that is only disconnected is soon offered as it was.
            if !self.may_be_offered(id) {
                self.placer.rooms.forget(id);
                let waiting = self.instances.all_waiting().keys().chain(self.vacancies.0.keys());
                waiting.for_each(|app| self.queue.forget_offer(app, id));
            }
        }
        self.reconcile_gone(changed, out);
        self.review_coverage(now, changed, out);
        self.give_up_volumes(now, changed, out);
        self.review_homes();
    }

    /// What the master says of an agent, if it lists its agents and knows this one.
    pub(crate) fn agent_state(&self, agent: &AgentId) -> Option<AgentState> {
        self.agents.get(agent).map(|known| known.state)
    }

    /// Lets the apps look at offers again whose instances, or those of a related app, have moved.
    pub(crate) fn review_moved_apps(&mut self) {
        for app in self.instances.take_moved() {
            self.connection.demand.wake(&app);
            let has_rules = |spec: &&Arc<RunSpec>| !spec.placement.affinities.is_empty();
            let specs = self.root.apps.get(&app).into_iter().chain(self.waiting_specs(&app));
            let specs: Vec<_> = specs.filter(has_rules).cloned().collect();
            for related in self.placer.relations.update(&app, specs.iter().map(|spec| &**spec)) {
                self.request_offers(&related);
            }
        }
    }

    /// Forgets agents that would have been offered by now if they still had room.
    pub(crate) fn expire_rooms(&mut self, now: Now) {
        let refusal = REPEATED_REFUSAL.max(self.config.decline_offer);
        self.placer.rooms.expire(now.mono, refusal.saturating_mul(2));
    }
}
