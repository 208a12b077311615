//! The policy for quotas, which release 0.3.0 would ignore.

use meros_objects::kinds::quota_policy::QuotaPolicy;
use meros_objects::{Kind, Object, Spec};
use meros_proto::cluster_version::Gate;

use super::{Controller, ObjectError, Transaction};

pub(super) struct QuotaPolicies;

impl Controller for QuotaPolicies {
    fn kind(&self) -> Kind {
        QuotaPolicy::KIND
    }

    fn put(&self, transaction: &mut Transaction<'_>, _: &mut Object) -> Result<(), ObjectError> {
        let allowed = transaction.table.cluster_version().require(Gate::QuotaEnforcement);
        allowed.map_err(|refusal| ObjectError::Conflict(refusal.to_string()))
    }
}
