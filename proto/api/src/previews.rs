//! What a definition would change.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Preview {
    pub changes: Vec<Change>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Change {
    pub id: String,
    /// `create`, `update` or `remove`.
    pub action: String,
    /// In the unified format. Servers always send it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub diff: Option<String>,
}

impl Change {
    pub fn new(id: &str, action: &str, diff: Option<String>) -> Self {
        Self { id: id.to_owned(), action: action.to_owned(), diff }
    }
}
