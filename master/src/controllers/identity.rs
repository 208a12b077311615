//! Identities of tasks. Only a namespace's admin puts them, and they have no rights outside it.

use meros_objects::kinds::identity::TaskIdentity;
use meros_objects::{DEFAULT_NAMESPACE, Kind, Object, Spec};
use serde_json::json;

use super::{Controller, ObjectError, Transaction};

pub(super) struct Identities;

impl Controller for Identities {
    fn kind(&self) -> Kind {
        TaskIdentity::KIND
    }

    fn grants_rights(&self) -> bool {
        true
    }

    fn put(&self, _: &mut Transaction<'_>, new: &mut Object) -> Result<(), ObjectError> {
        if new.key.namespace == DEFAULT_NAMESPACE {
            return Err(ObjectError::Invalid(format!(
                "the namespace {DEFAULT_NAMESPACE} has no members, so an identity needs another one"
            )));
        }
        new.status = json!({"principal": new.key.title()});
        Ok(())
    }
}
