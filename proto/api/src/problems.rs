//! The master's `/problems`: the list of what needs attention.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Problems {
    pub problems: Vec<Problem>,
    /// What the master couldn't read, each with the reason.
    pub unchecked: BTreeMap<String, String>,
    /// The ids of the frameworks whose apps or jobs the master has read.
    pub checked_frameworks: Vec<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Problem {
    pub kind: String,
    pub name: String,
    pub state: String,
    pub detail: String,
}
