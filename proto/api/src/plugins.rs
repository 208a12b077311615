//! The plugins of a process.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Plugins {
    pub plugins: Vec<Health>,
}

impl Plugins {
    pub fn of(all: Vec<impl Into<Health>>) -> Self {
        Self { plugins: all.into_iter().map(Into::into).collect() }
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Health {
    /// The name of its file.
    pub name: String,
    pub point: String,
    /// `starting`, `running`, `failed`, `refused` or `stopped`.
    pub state: String,
    pub version: String,
    /// While it runs.
    pub pid: Option<i32>,
    /// After failures, since the role's start.
    pub restarts: u64,
    /// Why it is refused, or its last failure.
    pub error: Option<String>,
}

/// The same within the fields of Marathon's own API.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct MarathonPlugins {
    pub plugins: Vec<MarathonPlugin>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct MarathonPlugin {
    pub id: String,
    pub plugin: String,
    pub implementation: String,
    pub tags: Vec<String>,
    pub info: Health,
}
