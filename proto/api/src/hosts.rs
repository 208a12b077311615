//! An agent's `/pulls` and `/docker-volume`.

use serde::{Deserialize, Serialize};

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
