//! What was left of each agent's last offer, and which apps were compared with it.
//!
//! The master offers an agent again when it has more than was refused. So while a role wants
//! offers, an agent that isn't offered has at most what is remembered here.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meros_placement::Offer;
use meros_proto::ids::AgentId;
use meros_proto::resources::Resources;
use meros_proto::time::Mono;

use crate::connection::Change;

/// How long an agent that wasn't offered in time counts as full, unless it is offered.
const SILENT_FOR: Duration = Duration::from_secs(60);

/// The free resources of an agent, as far as one role knows.
#[derive(Debug)]
pub(super) struct Room {
    pub(super) offer: Arc<Offer>,
    pub(super) free: Resources,
    pub(super) at: Mono,
    /// No app that hasn't changed since has a use for `free`.
    pub(super) compared: Change,
}

#[derive(Debug, Default)]
pub(crate) struct Rooms {
    by_role: BTreeMap<String, OfRole>,
}

#[derive(Debug, Default)]
struct OfRole {
    rooms: BTreeMap<AgentId, Room>,
    /// Agents that count as full, and until when.
    silent: BTreeMap<AgentId, Mono>,
}

impl Rooms {
    /// What was left of an agent's last offer, if that came at `since` or later.
    pub(super) fn get(&self, role: &str, agent: &AgentId, since: Mono) -> Option<&Room> {
        self.by_role.get(role)?.rooms.get(agent).filter(|room| room.at >= since)
    }

    /// The number of agents that were offered to a role.
    pub(crate) fn count(&self, role: &str) -> usize {
        self.by_role.get(role).map_or(0, |of_role| of_role.rooms.len())
    }

    /// The last change with which the same offer was compared. `None`: the offer is new. One with a
    /// maintenance window always is, because its use depends on the time.
    pub(super) fn compared(&self, offer: &Offer) -> Option<Change> {
        let room = self.get(&offer.role, &offer.agent.id, Mono::default())?;
        let is_same = room.free == offer.resources
            && room.offer.agent == offer.agent
            && room.offer.maintenance.or(offer.maintenance).is_none();
        is_same.then_some(room.compared)
    }

    pub(super) fn note(&mut self, room: Room) {
        let of_role = self.of_role(&room.offer.role);
        of_role.silent.remove(&room.offer.agent.id);
        of_role.rooms.insert(room.offer.agent.id.clone(), room);
    }

    /// An agent was waited for and wasn't offered.
    pub(super) fn note_silent(&mut self, role: &str, agent: AgentId, now: Mono) {
        self.of_role(role).silent.insert(agent, now + SILENT_FOR);
    }

    pub(super) fn is_silent(&self, role: &str, agent: &AgentId, now: Mono) -> bool {
        let until = self.by_role.get(role).and_then(|of_role| of_role.silent.get(agent));
        until.is_some_and(|until| now < *until)
    }

    /// An agent has changed, so it no longer counts as full for having been silent.
    pub(super) fn expect(&mut self, agent: &AgentId) {
        self.by_role.values_mut().for_each(|of_role| _ = of_role.silent.remove(agent));
    }

    pub(super) fn forget(&mut self, agent: &AgentId) {
        self.by_role.values_mut().for_each(|of_role| _ = of_role.rooms.remove(agent));
    }

    /// Forgets the agents that weren't offered within `kept_for`.
    pub(super) fn expire(&mut self, now: Mono, kept_for: Duration) {
        self.by_role.retain(|_, of_role| {
            of_role.rooms.retain(|_, room| now.since(room.at) < kept_for);
            of_role.silent.retain(|_, until| now < *until);
            !of_role.rooms.is_empty() || !of_role.silent.is_empty()
        });
    }

    fn of_role(&mut self, role: &str) -> &mut OfRole {
        if !self.by_role.contains_key(role) {
            self.by_role.insert(role.to_owned(), OfRole::default());
        }
        self.by_role.get_mut(role).expect("it was just added")
    }
}
