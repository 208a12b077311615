//! The envelope that objects of all kinds share.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::Spec;

/// Identifies an object.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Key {
    /// The name of its [`Kind`](crate::Kind).
    pub kind: String,
    /// Empty if the kind belongs to the whole cluster.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    /// Unique within its kind and namespace.
    pub name: String,
}

impl Key {
    /// The key of an object of the kind of `S`.
    pub fn of<S: Spec>(namespace: &str, name: &str) -> Self {
        Self { kind: S::KIND.name.into(), namespace: namespace.into(), name: name.into() }
    }

    /// As in lists: `shop/db`, or only the name in `default`.
    pub fn title(&self) -> String {
        match self.namespace.as_str() {
            "" | crate::DEFAULT_NAMESPACE => self.name.clone(),
            namespace => format!("{namespace}/{}", self.name),
        }
    }
}

/// As in messages: `namespace shop`, `secret password in namespace shop`.
impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.name)?;
        match self.namespace.as_str() {
            "" => Ok(()),
            namespace => write!(f, " in namespace {namespace}"),
        }
    }
}

/// An object, as it is stored and as the API shows it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Object {
    /// Identifies it.
    #[serde(flatten)]
    pub key: Key,
    /// The store's revision of its last change. Versions grow, but aren't consecutive.
    #[serde(default)]
    pub version: u64,
    /// When it was created, as in `2014-03-01T23:12:45.123Z`.
    pub created: String,
    /// When it was last changed.
    pub updated: String,
    /// Users' own notes, without effect.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// What its author asked for: the kind's [`Spec`].
    pub spec: Value,
    /// What the masters have added.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub status: Value,
}

impl Object {
    /// The field of a status that names the encrypted row with the object's credentials.
    pub const CREDENTIALS_ID: &str = "credentialsId";

    /// What stays of a removed object whose name is held.
    pub fn held_name(key: Key) -> Self {
        let (spec, status) = (serde_json::json!({}), serde_json::json!({"removed": true}));
        Self { key, spec, status, ..Self::default() }
    }

    /// Whether it is only a [held name](Self::held_name).
    pub fn is_removed(&self) -> bool {
        self.status["removed"] == true
    }

    /// See [`Self::CREDENTIALS_ID`].
    pub fn credentials_id(&self) -> Option<&str> {
        self.status[Self::CREDENTIALS_ID].as_str()
    }

    /// Its spec. `None` if it is of another kind, or has a spec that this release can't read.
    pub fn spec<S: Spec>(&self) -> Option<S> {
        (self.key.kind == S::KIND.name).then(|| S::deserialize(&self.spec).ok()).flatten()
    }
}
