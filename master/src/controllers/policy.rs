//! The cluster's policies, which release 0.3.0 would ignore.

use meros_objects::{Kind, Object};
use meros_proto::cluster_version::Gate;

use super::{Controller, ObjectError, Transaction, require};

pub(super) struct Policies(pub(super) Kind, pub(super) Gate);

impl Controller for Policies {
    fn kind(&self) -> Kind {
        self.0
    }

    fn put(&self, transaction: &mut Transaction<'_>, _: &mut Object) -> Result<(), ObjectError> {
        require(transaction, self.1)
    }
}
