//! All agents that the leader knows, each with the word for its state.

use meros_master_core::registry::Activity;
use meros_master_core::{AgentView, Snapshot};
use meros_proto::ids::AgentId;

pub(super) struct KnownAgent<'a> {
    pub(super) id: &'a AgentId,
    pub(super) state: &'static str,
    pub(super) registered: Option<&'a AgentView>,
}

impl KnownAgent<'_> {
    /// Empty unless it is registered.
    pub(super) fn hostname(&self) -> &str {
        self.registered.map_or("", |it| &it.spec.hostname)
    }
}

pub(super) fn all(snapshot: &Snapshot) -> impl Iterator<Item = KnownAgent<'_>> {
    let absent = |id, state| KnownAgent { id, state, registered: None };
    let registered = snapshot.agents.iter().map(|agent| KnownAgent {
        id: &agent.id,
        state: state(agent),
        registered: Some(agent),
    });
    registered
        .chain(snapshot.recovered_agents.iter().map(move |it| absent(&it.id, "reconnecting")))
        .chain(snapshot.unreachable_agents.iter().map(move |(id, _)| absent(id, "unreachable")))
}

fn state(agent: &AgentView) -> &'static str {
    match agent.activity {
        _ if !agent.connected => "disconnected",
        Activity::Active if agent.spec.disk_full => "disk full",
        Activity::Active if agent.spec.resources.is_empty() => "no resources",
        Activity::Active if agent.spec.docker_down => "Docker down",
        Activity::Active => "active",
        Activity::Deactivated => "deactivated",
        Activity::Draining(_) => "draining",
        Activity::Drained(_) => "drained",
    }
}
