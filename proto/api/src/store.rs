//! The state store in JSON. `store.proto` has the rules. Values are in base64.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Get {
    pub store: String,
    pub key: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct List {
    pub store: String,
    pub prefix: String,
    pub after: String,
    pub revision: u64,
    pub limit: u32,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Watch {
    pub store: String,
    pub prefix: String,
    pub revision: u64,
}

/// The answer to [`Get`] and [`List`], and a line of the answer to [`Watch`].
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Rows {
    pub rows: Vec<Row>,
    pub revision: u64,
    pub more: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Row {
    pub key: String,
    /// `None` in a watch if the row is gone.
    pub value: Option<String>,
    pub version: u64,
    pub lease: u64,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Commit {
    pub store: String,
    /// A UUID.
    pub id: Option<String>,
    pub lease: Option<u64>,
    pub new_lease_ms: Option<u64>,
    pub changes: Vec<Change>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Change {
    pub key: String,
    /// 0: the row must not exist.
    pub version: Option<u64>,
    pub put: Option<String>,
    pub leased: bool,
    pub delete: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Committed {
    pub revision: u64,
}

/// The first row that wasn't as expected.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Conflict {
    pub key: String,
    pub version: u64,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Lease {
    pub store: String,
    pub lease: u64,
}
