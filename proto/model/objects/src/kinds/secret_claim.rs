//! Claims, by which a framework keeps the secrets and configs that a definition uses.

use meros_secrets::Reference;
use serde::{Deserialize, Serialize};

use crate::{Key, Kind, Spec, Table, check_name};

/// The most references of a claim.
const REFERENCES_MAX: usize = 1_024;
/// The longest name of its holder.
const HOLDER_BYTES_MAX: usize = 1 << 10;

/// The spec of a claim. What it names can't be removed, and the versions that it names are kept.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SecretClaim {
    /// For messages, as in `app /shop/web`.
    pub holder: String,
    /// As tasks have them.
    pub references: Vec<String>,
}

impl Spec for SecretClaim {
    const KIND: Kind = Kind {
        name: "secret-claim",
        plural: "secret-claims",
        is_namespaced: true,
        check_name,
        normalize: Self::normalize,
        columns: &[("HOLDER", "/spec/holder"), ("REFERENCES", "/spec/references")],
    };

    fn validate(&self) -> Result<(), String> {
        if !(1..=HOLDER_BYTES_MAX).contains(&self.holder.len())
            || self.holder.contains(char::is_control)
        {
            return Err(format!("holder: it needs a line of up to {HOLDER_BYTES_MAX} bytes"));
        }
        if self.references.len() > REFERENCES_MAX {
            return Err(format!("references: there are more than {REFERENCES_MAX}"));
        }
        self.references.iter().try_for_each(|it| it.parse::<Reference>().map(drop))
    }
}

impl SecretClaim {
    /// The objects that it names, each with a version if it names one.
    pub fn claimed(&self, namespace: &str) -> impl Iterator<Item = (Key, Option<u64>)> {
        self.references.iter().filter_map(|text| {
            let reference: Reference = text.parse().ok()?;
            Some((Key::of_reference(&reference, namespace)?, reference.version))
        })
    }
}

impl Key {
    /// The secret or config that a task in `namespace` refers to. `None` for an external one.
    pub fn of_reference(reference: &Reference, namespace: &str) -> Option<Self> {
        let kind = reference.store.kind()?.to_owned();
        Some(Self { kind, namespace: namespace.to_owned(), name: reference.name_in(namespace) })
    }
}

impl Table {
    /// Who claims a secret or config: the claim's name, its holder, and the version.
    pub fn claims_on(&self, key: &Key) -> Vec<(String, String, Option<u64>)> {
        let mut found = Vec::new();
        for object in self.list(SecretClaim::KIND.name, Some(&key.namespace)) {
            let Some(claim) = object.spec::<SecretClaim>() else { continue };
            let own = claim.claimed(&key.namespace).filter(|it| it.0 == *key);
            found.extend(own.map(|it| (object.key.name.clone(), claim.holder.clone(), it.1)));
        }
        found
    }
}
