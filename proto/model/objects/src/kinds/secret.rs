//! Secrets and configs. Their objects only list versions: the values are elsewhere in the store, encrypted.

use serde::{Deserialize, Serialize};

use crate::{Kind, Object, Spec, check_name};

/// A new value. Without one, a PUT changes only the labels.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Content<const IS_READABLE: bool> {
    /// In base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<String>,
    /// Instead of `data`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
}

/// The spec of a secret, which is never shown.
pub type Secret = Content<false>;
/// The spec of a config.
pub type Config = Content<true>;

/// The status of both kinds.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Versions {
    /// The number of the last version.
    pub current: u64,
    /// Those that are kept, oldest first.
    pub versions: Vec<Version>,
}

/// One value.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Version {
    /// Counts from 1.
    pub number: u64,
    /// Random, so that it differs if the object was removed and created again.
    pub id: String,
    /// When it was stored.
    pub created: String,
    /// Its size.
    pub bytes: usize,
}

impl<const IS_READABLE: bool> Spec for Content<IS_READABLE> {
    const KIND: Kind = Kind {
        name: if IS_READABLE { "config" } else { "secret" },
        plural: if IS_READABLE { "configs" } else { "secrets" },
        is_namespaced: true,
        check_name,
        normalize: Self::normalize,
        columns: &[("VERSION", "/status/current")],
    };

    fn validate(&self) -> Result<(), String> {
        match (&self.data, &self.text) {
            (Some(_), Some(_)) => Err("give either 'data' or 'text'".to_owned()),
            _ => Ok(()),
        }
    }
}

impl Object {
    /// The size of all [`Versions`] of a secret or config; 0 for other kinds.
    pub fn value_bytes(&self) -> u64 {
        let versions = self.status["versions"].as_array().into_iter().flatten();
        versions.filter_map(|it| it["bytes"].as_u64()).sum()
    }
}

impl Versions {
    /// Those of a secret or config.
    pub fn of(object: &Object) -> Self {
        Self::deserialize(&object.status).unwrap_or_default()
    }

    /// A version by its number; without one, the current.
    pub fn get(&self, number: Option<u64>) -> Option<&Version> {
        self.versions.iter().rfind(|it| it.number == number.unwrap_or(self.current))
    }
}
