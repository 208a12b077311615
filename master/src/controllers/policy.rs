//! The cluster's policies, which release 0.3.0 would ignore.

use meros_objects::{Kind, Object};
use meros_proto::cluster_version::Gate;

use super::{Controller, ObjectError, Transaction};

pub(super) struct Policies(pub(super) Kind, pub(super) Gate);

impl Controller for Policies {
    fn kind(&self) -> Kind {
        self.0
    }

    fn put(&self, transaction: &mut Transaction<'_>, _: &mut Object) -> Result<(), ObjectError> {
        let allowed = transaction.table.cluster_version().require(self.1);
        allowed.map_err(|refusal| ObjectError::Conflict(refusal.to_string()))
    }
}
