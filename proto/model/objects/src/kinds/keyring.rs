//! The keyring `secrets`, which says with which key the masters encrypt. It has no key itself.

use serde::{Deserialize, Serialize};

use crate::{Key, Kind, Spec, Table};

/// The name of the only one.
pub const NAME: &str = "secrets";

/// The spec of a keyring.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Keyring {
    /// Counts its keys. Raising it by one rotates them.
    pub generation: u64,
}

/// The status of a keyring.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeysInUse {
    /// The id of the key for new values.
    pub current: String,
    /// Those with which some values may still be encrypted. Empty once a rotation is complete.
    pub previous: Vec<String>,
    /// When the latest stolen authority was replaced, if the key has been replaced since.
    #[serde(rename = "afterTheft", skip_serializing_if = "Option::is_none")]
    pub after_theft: Option<String>,
}

impl KeysInUse {
    /// The beginning of a rotation to the key `id`.
    #[must_use]
    pub fn rotated_to(mut self, id: String) -> Self {
        let old = std::mem::replace(&mut self.current, id);
        self.previous.extend(Some(old).filter(|it| !it.is_empty()));
        self
    }
}

impl Spec for Keyring {
    const KIND: Kind = Kind {
        name: "keyring",
        plural: "keyrings",
        is_namespaced: false,
        check_name,
        normalize: Self::normalize,
        columns: &[("GENERATION", "/spec/generation")],
    };

    fn validate(&self) -> Result<(), String> {
        (self.generation > 0).then_some(()).ok_or_else(|| "generation: it counts from 1".to_owned())
    }
}

impl Keyring {
    /// Identifies the only one.
    pub fn key() -> Key {
        Key::of::<Self>("", NAME)
    }
}

impl Table {
    /// The keyring's generation and keys. `None` before the first secret or config.
    pub fn keyring(&self) -> Option<(u64, KeysInUse)> {
        let object = self.get(&Keyring::key())?;
        Some((object.spec::<Keyring>()?.generation, KeysInUse::deserialize(&object.status).ok()?))
    }
}

fn check_name(name: &str) -> Result<(), String> {
    (name == NAME).then_some(()).ok_or_else(|| format!("the only keyring is '{NAME}'"))
}
