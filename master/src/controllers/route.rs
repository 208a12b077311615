//! Routes of the gateways.

use std::collections::BTreeSet;

use meros_objects::kinds::route::Route;
use meros_objects::{Kind, Object, Spec};

use super::{Controller, ObjectError, Transaction};

pub(super) struct Routes;

impl Controller for Routes {
    fn kind(&self) -> Kind {
        Route::KIND
    }

    /// A domain whose grant was revoked may stay, so that the rest can still be changed. No gateway gets it.
    fn put(&self, transaction: &mut Transaction<'_>, new: &mut Object) -> Result<(), ObjectError> {
        let (table, spec) =
            (transaction.table, new.spec::<Route>().expect("the spec was validated"));
        let old: Route = table.get(&new.key).and_then(|it| it.spec()).unwrap_or_default();
        let kept = BTreeSet::from_iter(old.domains());
        let mut added = spec.domains().filter(|it| !kept.contains(it));
        added
            .try_for_each(|it| table.check_domain_use(it, &new.key.namespace))
            .map_err(ObjectError::Forbidden)
    }
}
