//! The agents that the master knows.

use std::collections::BTreeMap;
use std::fmt;

use serde::Deserialize;
use serde_json::Value;

use super::amounts::Amounts;
use crate::client::api::Api;
use crate::failure::Failure;

/// The master's answer to `/slaves`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Agents {
    pub(crate) slaves: Vec<Agent>,
    /// Those that have yet to register with a new master.
    pub(crate) recovered_slaves: Vec<Agent>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Agent {
    pub(crate) id: String,
    pub(crate) hostname: String,
    /// `slave(1)@ip:port`
    pid: String,
    active: bool,
    pub(crate) registered_time: f64,
    pub(crate) domain: Value,
    pub(crate) reserved_resources: BTreeMap<String, Amounts>,
    /// Missing in the answers of Mesos.
    connected: Option<bool>,
    deactivated: bool,
    drain_info: Option<DrainInfo>,
    pub(crate) resources: Amounts,
    pub(crate) used_resources: Amounts,
    pub(crate) attributes: BTreeMap<String, Value>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct DrainInfo {
    state: String,
}

/// The state of an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    Active,
    /// The master has lost the connection, and waits for the agent to return.
    Disconnected,
    /// An operator excluded it from offers.
    Deactivated,
    /// It is connected, but starts no tasks since its disk is full.
    Full,
    /// Its tasks are being moved or ended.
    Draining,
    /// Its tasks have ended.
    Drained,
}

impl Agents {
    pub(crate) async fn of(master: &Api) -> Result<Self, Failure> {
        master.get("/slaves").await
    }

    pub(crate) fn find(&self, id: &str) -> Option<&Agent> {
        self.slaves.iter().find(|agent| agent.id == id)
    }
}

impl Agent {
    pub(crate) fn has_tasks(&self) -> bool {
        self.used_resources.cpus + self.used_resources.mem > 0.0
    }

    pub(crate) fn state(&self) -> State {
        match self.drain_info.as_ref().map(|info| info.state.as_str()) {
            Some("DRAINED") => State::Drained,
            Some(_) => State::Draining,
            None if self.deactivated => State::Deactivated,
            None if self.connected == Some(true) && !self.active => State::Full,
            None if self.connected.unwrap_or(self.active) => State::Active,
            None => State::Disconnected,
        }
    }

    /// `ip:port` of its HTTP API.
    pub(crate) fn address(&self) -> &str {
        self.pid.split_once('@').map_or("", |(_, address)| address)
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Active => "active",
            Self::Disconnected => "disconnected",
            Self::Deactivated => "deactivated",
            Self::Full => "disk full",
            Self::Draining => "draining",
            Self::Drained => "drained",
        })
    }
}
