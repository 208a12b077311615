//! Finds the instance that should move to even out an app.
//!
//! A move is proposed only after an offer has shown room on an emptier agent. Otherwise the
//! replacement would land where the instance is now.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meros_placement::{ResourceNeeds, Strategy};
use meros_proto::ids::AgentId;
use meros_proto::resources::Resources;
use meros_proto::time::Now;
use meros_service_core::AgentState;

use super::candidate::Round;
use super::launch::OpenOffer;
use crate::connection::Change;
use crate::instances::{Condition, InstanceId, victims};
use crate::path_id::PathId;
use crate::state::Marathon;
use crate::volumes::state;

/// The uneven apps that wait for room.
#[derive(Debug, Default)]
pub(super) struct Moves(BTreeMap<PathId, WantedRoom>);

#[derive(Debug)]
struct WantedRoom {
    role: String,
    needs: ResourceNeeds,
    agents: BTreeSet<AgentId>,
}

impl Moves {
    pub(super) fn roles(&self) -> impl Iterator<Item = String> {
        self.0.values().map(|wanted| wanted.role.clone())
    }

    pub(super) fn forget(&mut self, app: &PathId) {
        self.0.remove(app);
    }
}

impl Marathon {
    /// The instance whose replacement would spread an app more evenly. If only room is missing, this
    /// requests offers, and the app is marked once one has room.
    pub fn instance_to_move(&mut self, now: Now, app: &PathId) -> Option<InstanceId> {
        let before = self.placer.moves.0.remove(app);
        let spec = Arc::clone(self.root.apps.get(app)?);
        let is_bound = spec.global
            || spec.is_bound_by_volumes()
            || spec.keeps_files()
            || state::has_any(self, app);
        if is_bound || spec.placement.strategy == Strategy::Pack {
            return None;
        }
        let running = self.instances.of(app).filter(|it| it.counts());
        let running = running.filter(|it| it.condition() == Condition::Running);
        let victim = victims::choose(running, 1, spec.kill_selection).pop()?;
        let mut round = Round::default();
        let candidate = self.candidate(&mut round, Arc::clone(&spec), Change::default());
        let source = self.instances.get(&victim)?.agent()?;
        let source = self.rank(now, &mut round.locations, &candidate, source);
        let mut agents = BTreeSet::new();
        for (id, known) in self.agents.iter().filter(|(_, it)| it.state == AgentState::Active) {
            let is_better = self.instances_on(&spec, id) + 2 <= source.instances
                && known.agent.as_ref().is_some_and(|agent| {
                    candidate.rules.broken(agent, &candidate.neighbours).is_none()
                })
                && self
                    .rank_if_eligible(now, &mut round, &candidate, (id, known))
                    .is_some_and(|rank| rank.penalty <= source.penalty);
            agents.extend(is_better.then(|| id.clone()));
        }
        if agents.is_empty() {
            return None;
        }
        let since = self.connection.demand.listening_since(&spec.role);
        let has_room = agents.iter().any(|id| {
            let room = since.and_then(|since| self.placer.rooms.get(&spec.role, id, since));
            room.is_some_and(|room| {
                !self.is_in_maintenance(now, &room.offer) && fits(&candidate.needs, &room.free)
            })
        });
        if has_room {
            return Some(victim);
        }
        if before.is_none() && since.is_none() {
            self.connection.demand.refresh(spec.role.clone());
        }
        let wanted = WantedRoom { role: spec.role.clone(), needs: candidate.needs, agents };
        self.placer.moves.0.insert(app.clone(), wanted);
        None
    }

    /// Marks the apps that wait for the room that is left in an offer.
    pub(super) fn note_room_for_moves(&mut self, open: &OpenOffer) {
        let served = self.placer.moves.0.iter().filter(|(_, wanted)| {
            wanted.role == open.offer.role
                && wanted.agents.contains(&open.offer.agent.id)
                && fits(&wanted.needs, &open.free)
        });
        for app in served.map(|(app, _)| app.clone()).collect::<Vec<_>>() {
            self.placer.moves.forget(&app);
            self.mark(&app);
        }
    }
}

fn fits(needs: &ResourceNeeds, free: &Resources) -> bool {
    needs.shortages(free).is_empty()
}
