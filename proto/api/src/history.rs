//! The master's `/history`.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct History {
    /// The oldest first.
    pub events: Vec<Event>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Event {
    pub time: String,
    /// `change`, `task`, `agent`, `framework`, or `history` for events that were left out.
    pub kind: String,
    pub subject: String,
    pub event: String,
    pub message: String,
    /// Who has made a change.
    pub principal: Option<String>,
    /// `None`: it concerns the whole cluster.
    pub namespace: Option<String>,
}
