//! The cluster's version, which can only be read here.

use meros_objects::kinds::cluster_version::VersionOfCluster;
use meros_objects::{Kind, Object, Spec};

use super::{Controller, ObjectError, Transaction};

pub(super) struct ClusterVersions;

impl Controller for ClusterVersions {
    fn kind(&self) -> Kind {
        VersionOfCluster::KIND
    }

    fn put(&self, _: &mut Transaction<'_>, _: &mut Object) -> Result<(), ObjectError> {
        Err(read_only())
    }

    fn remove(&self, _: &mut Transaction<'_>, _: &Object) -> Result<(), ObjectError> {
        Err(read_only())
    }
}

fn read_only() -> ObjectError {
    ObjectError::Conflict("only `meros upgrade --finalize` changes the cluster's version".into())
}
