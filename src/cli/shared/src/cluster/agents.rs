//! The agents that the master knows.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Deserialize;
use serde_json::{Value, json};

use super::amounts::Amounts;
use super::services::Services;
use crate::client::api::{AgentAddress, Api};
use crate::failure::Failure;

/// The master's answer to `/slaves`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Agents {
    pub slaves: Vec<Agent>,
    /// Those that have yet to register with a new master.
    pub recovered_slaves: Vec<Agent>,
    /// Only their ids are known. Mesos doesn't list them.
    unreachable_slaves: Vec<Agent>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Agent {
    pub id: String,
    pub hostname: String,
    /// `slave(1)@ip:port`
    pid: String,
    /// `prefer` or `require`, if it is to be reached with TLS.
    tls: Option<String>,
    active: bool,
    pub registered_time: f64,
    pub domain: Value,
    pub reserved_resources: BTreeMap<String, Amounts>,
    /// Missing in the answers of Mesos.
    connected: Option<bool>,
    deactivated: bool,
    docker_down: bool,
    drain_info: Option<DrainInfo>,
    pub resources: Amounts,
    pub used_resources: Amounts,
    pub attributes: BTreeMap<String, Value>,
    pub unreachable_time: Option<f64>,
    /// A state that its own fields don't show.
    #[serde(skip)]
    known_state: Option<State>,
    /// See [`AgentAddress::via`].
    #[serde(skip)]
    via: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct DrainInfo {
    state: String,
}

/// The state of an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    Active,
    /// The master has lost the connection, and waits for the agent to return.
    Disconnected,
    /// An operator excluded it from offers.
    Deactivated,
    /// It is active, but has nothing to offer, as after `meros init --no-tasks`.
    NoResources,
    /// It is connected, but starts no tasks since its disk is full.
    Full,
    /// It is active, but its Docker daemon doesn't answer.
    DockerDown,
    /// Its tasks are being moved or ended.
    Draining,
    /// Its tasks have ended.
    Drained,
    /// It is still connected, but its heartbeats have stopped.
    Silent,
    /// It has yet to register with a new master.
    Reconnecting,
    /// The master has stopped waiting for it.
    Unreachable,
}

impl Agents {
    pub async fn of(master: &Api) -> Result<Self, Failure> {
        Self::at(master, "/slaves").await
    }

    /// Whether some aren't registered. A master that has never met them doesn't know their tasks.
    pub(super) fn are_some_away(&self) -> bool {
        !self.recovered_slaves.is_empty() || !self.unreachable_slaves.is_empty()
    }

    /// Agents that allow both get plain text only if the master does: the user may lack the authority then.
    pub async fn at(master: &Api, path: &str) -> Result<Self, Failure> {
        let mut agents: Self = master.get(path).await?;
        for agent in &mut agents.slaves {
            agent.via = master.way_to_agent(&agent.id, agent.tls.is_some());
        }
        if !master.address().starts_with("https://") {
            for agent in &mut agents.slaves {
                agent.tls.take_if(|mode| mode != "require");
            }
        }
        Ok(agents)
    }

    /// All agents, also those that aren't registered.
    pub fn into_all(self) -> Vec<Agent> {
        let with = |state| move |agent| Agent { known_state: Some(state), ..agent };
        let recovered = self.recovered_slaves.into_iter().map(with(State::Reconnecting));
        let unreachable = self.unreachable_slaves.into_iter().map(with(State::Unreachable));
        self.slaves.into_iter().chain(recovered).chain(unreachable).collect()
    }

    /// The same for showing: silent agents don't count as active.
    pub async fn all(master: &Api) -> Result<Vec<Agent>, Failure> {
        Self::listed(master, "/slaves").await
    }

    /// Those of them that aren't simply active, and perhaps others.
    pub async fn troubled(master: &Api) -> Result<Vec<Agent>, Failure> {
        Self::listed(master, "/slaves?usable=false").await
    }

    async fn listed(master: &Api, path: &str) -> Result<Vec<Agent>, Failure> {
        let mut listed = Self::at(master, path).await?;
        let silent = BTreeSet::from_iter(Services::silent_agents(master).await);
        // The master's filter doesn't know who is silent.
        if !silent.is_empty() && path != "/slaves" {
            listed = Self::at(master, "/slaves").await?;
        }
        let mut all = listed.into_all();
        for agent in all.iter_mut().filter(|it| {
            matches!(it.state(), State::Active | State::NoResources | State::DockerDown)
                && silent.contains(&it.id)
        }) {
            agent.known_state = Some(State::Silent);
        }
        Ok(all)
    }

    pub fn find(&self, id: &str) -> Option<&Agent> {
        self.slaves.iter().find(|agent| agent.id == id)
    }
}

impl Agent {
    pub fn has_tasks(&self) -> bool {
        self.used_resources.cpus + self.used_resources.mem > 0.0
    }

    /// The end of its id: `S1`.
    pub fn short_id(&self) -> &str {
        short_agent_id(&self.id)
    }

    /// What users may call it: its id first.
    pub fn names(&self) -> Vec<&str> {
        let all = [&*self.id, self.short_id(), &self.hostname, self.address()];
        all.into_iter().filter(|name| !name.is_empty()).collect()
    }

    /// `S1 on node1`
    pub fn title(&self) -> String {
        match self.hostname.is_empty() {
            true => self.short_id().to_owned(),
            false => format!("{} on {}", self.short_id(), self.hostname),
        }
    }

    /// What follows from its state, and the way out. `None` if it is active.
    pub fn trouble(&self) -> Option<String> {
        meros_api::agents::trouble(&self.id, &self.state().to_string())
    }

    pub fn state(&self) -> State {
        if let Some(state) = self.known_state {
            return state;
        }
        match self.drain_info.as_ref().map(|info| info.state.as_str()) {
            Some("DRAINED") => State::Drained,
            Some(_) => State::Draining,
            None if self.deactivated => State::Deactivated,
            None if self.connected == Some(true) && !self.active => State::Full,
            None if self.connected == Some(true) && self.has_no_resources() => State::NoResources,
            None if self.connected == Some(true) && self.docker_down => State::DockerDown,
            None if self.connected.unwrap_or(self.active) => State::Active,
            None => State::Disconnected,
        }
    }

    fn has_no_resources(&self) -> bool {
        let Amounts { cpus, mem, disk, .. } = self.resources;
        cpus + mem + disk == 0.0
    }

    pub fn api_address(&self) -> AgentAddress {
        let tls_as = self.tls.as_ref().map(|_| self.id.clone());
        AgentAddress { address: self.address().to_owned(), tls_as, via: self.via.clone() }
    }

    pub fn api(&self) -> Api {
        Api::agent(&self.api_address())
    }

    /// `ip:port` of its HTTP API.
    pub fn address(&self) -> &str {
        self.pid.split_once('@').map_or("", |(_, address)| address)
    }
}

pub fn short_agent_id(id: &str) -> &str {
    id.rsplit('-').next().unwrap_or(id)
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Active => "active",
            Self::Disconnected => "disconnected",
            Self::Deactivated => "deactivated",
            Self::NoResources => "no resources",
            Self::Full => "disk full",
            Self::DockerDown => "Docker down",
            Self::Draining => "draining",
            Self::Drained => "drained",
            Self::Silent => "silent",
            Self::Reconnecting => "reconnecting",
            Self::Unreachable => "unreachable",
        })
    }
}

pub fn naming(agent: &Agent) -> Value {
    json!({"agent_id": {"value": agent.id}})
}
