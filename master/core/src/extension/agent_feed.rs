//! Tells frameworks which agents exist: a snapshot when they subscribe, and then each change.
//!
//! Code that changes an agent only marks it. Each round sends the marked agents as they are then,
//! before it makes offers. The shell hides the roles that a framework may not view.

use std::collections::BTreeSet;

use bytes::Bytes;
use meros_proto::extension::agent::State as AgentState;
use meros_proto::extension::{self, event};
use meros_proto::ids::AgentId;
use meros_proto::versions::{DOCKER_DOWN, HOST_DEAD};

use crate::Out;
use crate::agents::{Agents, labelled_info};
use crate::arena::FrameworkIx;
use crate::frameworks::{Framework, Frameworks};
use crate::output::SchedulerEvent;
use crate::registry::{Activity, State};

/// Keeps events small in a large cluster.
const AGENTS_PER_EVENT: usize = 1_000;

#[derive(Debug, Default)]
pub(crate) struct AgentFeed {
    subscribers: BTreeSet<FrameworkIx>,
    changed: BTreeSet<AgentId>,
}

impl AgentFeed {
    /// Sends the snapshot.
    pub(crate) fn subscribe(
        &mut self,
        index: FrameworkIx,
        framework: &Framework,
        agents: &Agents,
        registry: &State,
        out: &mut Out,
    ) {
        self.subscribers.insert(index);
        let absent = registry.unreachable().chain(registry.gone()).map(|(id, _)| id);
        let known = registry.admitted().keys().chain(absent);
        let mut entries = known.map(|id| entry(id, agents, registry)).peekable();
        let mut begins_snapshot = true;
        loop {
            let agents = entries.by_ref().take(AGENTS_PER_EVENT).collect();
            let ends_snapshot = entries.peek().is_none();
            send(framework, extension::Agents { agents, begins_snapshot, ends_snapshot }, out);
            if ends_snapshot {
                return;
            }
            begins_snapshot = false;
        }
    }

    pub(crate) fn unsubscribe(&mut self, index: FrameworkIx) {
        self.subscribers.remove(&index);
    }

    /// The agent may have changed.
    pub(crate) fn mark(&mut self, agent: &AgentId) {
        if !self.subscribers.is_empty() {
            self.changed.insert(agent.clone());
        }
    }

    /// Sends the marked agents.
    pub(crate) fn flush(
        &mut self,
        frameworks: &Frameworks,
        agents: &Agents,
        registry: &State,
        out: &mut Out,
    ) {
        let changed = std::mem::take(&mut self.changed);
        let entries: Vec<_> = changed.iter().map(|id| entry(id, agents, registry)).collect();
        for part in entries.chunks(AGENTS_PER_EVENT) {
            for framework in self.subscribers.iter().filter_map(|it| frameworks.all.get(*it)) {
                let agents = part.to_vec();
                send(framework, extension::Agents { agents, ..Default::default() }, out);
            }
        }
    }
}

fn send(framework: &Framework, agents: extension::Agents, out: &mut Out) {
    framework.send(SchedulerEvent::Extension(event::Message::Agents(agents)), out);
}

fn entry(id: &AgentId, agents: &Agents, registry: &State) -> extension::Agent {
    let agent = agents.by_id.get(id).and_then(|index| agents.get(*index));
    let (state, agent_info) = match registry.admitted().get(id) {
        Some(admitted) => {
            let state = match (admitted.activity, agent.filter(|agent| agent.link.is_some())) {
                (Activity::Draining(_) | Activity::Drained(_), _) => AgentState::Draining,
                (Activity::Deactivated, _) => AgentState::Deactivated,
                (Activity::Active, None) if agent.is_none() => AgentState::Recovered,
                (Activity::Active, None) => AgentState::Disconnected,
                (Activity::Active, Some(agent)) if agent.pings.is_suspect => {
                    AgentState::Disconnected
                }
                (Activity::Active, Some(agent)) if agent.spec.disk_full => AgentState::Deactivated,
                // Otherwise apps and jobs that run on every agent would wait for it.
                (Activity::Active, Some(agent)) if agent.spec.resources.is_empty() => {
                    AgentState::Deactivated
                }
                (Activity::Active, Some(_)) => AgentState::Active,
            };
            let info = match (agent, registry.labels(id)) {
                (Some(agent), _) => Some(agent.spec.raw.clone()),
                (None, Some(labels)) => {
                    labelled_info(&admitted.info, Some(labels)).map(|(_, raw)| raw)
                }
                (None, None) => None,
            };
            (state, info.unwrap_or_else(|| admitted.info.clone()))
        }
        None if registry.is_gone(id) => (AgentState::Gone, Bytes::new()),
        None if registry.unreachable_since(id).is_some() => (AgentState::Unreachable, Bytes::new()),
        None => (AgentState::Removed, Bytes::new()),
    };
    let mut runtimes = agent.map(|agent| agent.spec.runtimes.clone()).unwrap_or_default();
    runtimes.extend(agent.filter(|it| it.spec.docker_down).map(|_| DOCKER_DOWN.to_owned()));
    runtimes.extend(agent.iter().flat_map(|it| &it.spec.docker_inventory).cloned());
    runtimes.extend(agents.dead_hosts.contains(id).then(|| HOST_DEAD.to_owned()));
    extension::Agent { id: id.to_string(), state: state.into(), agent_info, runtimes }
}
