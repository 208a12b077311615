//! Claims on secrets and configs.

use meros_objects::kinds::secret::Versions;
use meros_objects::kinds::secret_claim::SecretClaim;
use meros_objects::{Kind, Object, Spec};

use super::{Controller, ObjectError, Transaction};

pub(super) struct SecretClaims;

impl Controller for SecretClaims {
    fn kind(&self) -> Kind {
        SecretClaim::KIND
    }

    /// A version must exist. An object need not, since a definition may wait for it.
    fn put(&self, transaction: &mut Transaction<'_>, new: &mut Object) -> Result<(), ObjectError> {
        let claim: SecretClaim = new.spec().unwrap_or_default();
        for (key, version) in claim.claimed(&new.key.namespace) {
            let Some(number) = version else { continue };
            let versions = transaction.table.get(&key).map(|it| Versions::of(it));
            if versions.is_none_or(|it| it.get(version).is_none()) {
                return Err(ObjectError::Conflict(format!(
                    "there is no version {number} of the {key}"
                )));
            }
        }
        Ok(())
    }
}
