//! Grants of domains.

use meros_objects::kinds::domain::Domain;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::{Key, Kind, Object, Spec};

use super::{Controller, ObjectError, Transaction};

pub(super) struct Domains;

impl Controller for Domains {
    fn kind(&self) -> Kind {
        Domain::KIND
    }

    fn put(&self, transaction: &mut Transaction<'_>, new: &mut Object) -> Result<(), ObjectError> {
        let Domain { namespace } = new.spec().expect("the spec was validated");
        match transaction.table.has_namespace(&namespace) {
            true => Ok(()),
            false => Err(ObjectError::Missing(Key::of::<Namespace>("", &namespace))),
        }
    }
}
