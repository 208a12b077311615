//! What a namespace uses of its share of the store.

use serde::{Deserialize, Serialize};

/// In bytes.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Space {
    pub used: u64,
    pub limit: u64,
}
