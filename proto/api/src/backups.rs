//! The routes below `/backups`. A backup's status is in `meros-objects`.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ListedSnapshot {
    pub id: String,
    pub time: String,
    pub volume: String,
    pub bytes: Option<u64>,
    pub note: Option<String>,
}

/// What to restore.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Wish {
    /// Its name in the backup.
    pub volume: String,
    /// Another name for the result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// The beginning of an id. The default is the latest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<String>,
    /// An id or host name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agent: Option<String>,
    /// The volume may have had data.
    #[serde(default)]
    pub replace: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Restored {
    pub snapshot: ListedSnapshot,
    pub agent: AgentName,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct AgentName {
    pub id: String,
    pub hostname: String,
}
