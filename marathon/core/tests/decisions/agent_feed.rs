//! A world whose master lists its agents, and what tests of placement ask of it.

use std::time::Duration;

use meros_marathon_core::input::{Input, MasterEvent};
use meros_marathon_core::offers::blockers::Blocker;
use meros_placement::Agent;
use meros_proto::resources::{Resources, Role};
use meros_proto::v1::TaskState;
use meros_service_core::{AgentChanges, AgentState, ExtensionEvent, KnownAgent};

use crate::master::TOTAL;
use crate::world::{World, id, task_of};

impl World {
    /// A cluster of `agents` active agents, which Marathon has been told of.
    pub(crate) fn with_feed(seed: u64, agents: usize) -> Self {
        let mut world = Self::new(seed, agents);
        world.list_agents(&vec![AgentState::Active; agents]);
        world
    }

    /// Sends a snapshot in which the first agents have these states.
    pub(crate) fn list_agents(&mut self, states: &[AgentState]) {
        for (nth, state) in states.iter().enumerate() {
            self.master.set_reachable(nth, *state == AgentState::Active);
        }
        let agents = self.master.described().into_iter().zip(states.iter().copied());
        self.batch(vec![snapshot(agents)]);
    }

    /// Another framework holds an offer of an agent for so many milliseconds.
    pub(crate) fn lend(&mut self, nth: usize, millis: u64) {
        self.master.lend(nth, self.now.mono + Duration::from_millis(millis));
    }

    /// The number of an app's running instances on each agent.
    pub(crate) fn counts(&mut self, app: &str) -> Vec<usize> {
        let running = self.running(app);
        let hosts = Vec::from_iter(running.iter().filter_map(|instance| instance.agent()));
        let count = |agent: &Agent| hosts.iter().filter(|host| host.id == agent.id).count();
        self.master.described().iter().map(count).collect()
    }

    /// Lets the running instances of an app on an agent fail. Returns their number.
    pub(crate) fn fail_on(&mut self, app: &str, nth: usize) -> usize {
        let (agent, mut running) = (&self.master.described()[nth], self.running(app));
        running.retain(|instance| instance.agent() == Some(agent));
        for instance in &running {
            self.master.becomes(self.now, &task_of(instance), TaskState::TaskFailed, None);
        }
        running.len()
    }

    pub(crate) fn blockers(&mut self, app: &str) -> Vec<Blocker> {
        let view = self.view();
        let items = view.queue.iter().filter(|item| item.app.id == id(app));
        items.flat_map(|item| item.blockers.clone()).collect()
    }
}

/// The whole list of agents.
pub(crate) fn snapshot(agents: impl IntoIterator<Item = (Agent, AgentState)>) -> Input {
    let known = |(agent, state): (Agent, AgentState)| {
        let id = agent.id.clone();
        let known = match state {
            AgentState::Unreachable | AgentState::Gone => {
                KnownAgent { state, agent: None, total: Resources::new(), is_host_dead: false }
            }
            _ => {
                let total = Resources::parse(TOTAL, &Role::star()).unwrap();
                KnownAgent { state, agent: Some(agent), total, is_host_dead: false }
            }
        };
        (id, Some(known))
    };
    let agents = agents.into_iter().map(known).collect();
    let changes = AgentChanges { agents, begins_snapshot: true, ends_snapshot: true };
    Input::Master(MasterEvent::Extension(ExtensionEvent::Agents(changes)))
}
