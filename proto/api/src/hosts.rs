//! The master's `/hosts`, and an agent's `/pulls` and `/docker-volume`.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Hosts {
    pub hosts: Vec<Host>,
    pub attention: Vec<Trouble>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Host {
    pub name: String,
    pub address: String,
    pub state: String,
    pub roles: Vec<String>,
    pub versions: Vec<String>,
    pub certificate_expires: Option<String>,
    pub clock_skew_seconds: Option<i64>,
    pub pressure: Option<String>,
    pub masters: Vec<String>,
    pub agents: Vec<String>,
    pub tokens: Vec<String>,
}

impl Host {
    /// The state of a host whose roles are all up.
    pub const UP: &str = "up";
    /// That of a server whose Marathon or batch framework is down, and nothing else.
    pub const DEGRADED: &str = "degraded";

    /// Whether its master and agent are.
    pub fn is_up(&self) -> bool {
        [Self::UP, Self::DEGRADED].contains(&&*self.state)
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Trouble {
    pub name: String,
    pub state: String,
    pub detail: String,
}

impl Trouble {
    /// The state of a server whose Marathon or batch framework is silent.
    pub fn down(framework: &str) -> String {
        format!("{framework} down")
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct PullEvent {
    pub pulls: Vec<Pull>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Pull {
    pub image: String,
    pub layers: usize,
    pub layers_unpacked: usize,
    pub bytes: u64,
    pub bytes_downloaded: u64,
    pub retry: Option<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct DockerVolume {
    pub data: Option<String>,
}
