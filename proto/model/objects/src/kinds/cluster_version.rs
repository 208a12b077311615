//! The cluster's version as an object, so that whatever has a [`Table`] knows it.
//!
//! The object isn't stored: each master derives it from its registry.

use meros_proto::cluster_version::ClusterVersion;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{Key, Kind, Object, Spec, Table};

/// The name of the only one.
const NAME: &str = "cluster";

/// The spec of that object.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct VersionOfCluster {
    /// The number of the [`ClusterVersion`].
    pub version: u32,
}

impl Spec for VersionOfCluster {
    const KIND: Kind = Kind {
        name: "cluster-version",
        plural: "cluster-versions",
        is_namespaced: false,
        check_name,
        normalize: Self::normalize,
        columns: &[("VERSION", "/spec/version")],
    };

    fn validate(&self) -> Result<(), String> {
        Ok(())
    }
}

impl VersionOfCluster {
    /// The object of a cluster with this version. Its status names what is `waiting` for a later one.
    pub fn object(version: ClusterVersion) -> Object {
        let waiting = Vec::from_iter(version.waiting());
        Object {
            key: Self::key(),
            spec: json!(Self { version: version.0 }),
            status: json!({"waiting": waiting}),
            ..Object::default()
        }
    }

    /// Identifies the only one.
    pub fn key() -> Key {
        Key::of::<Self>("", NAME)
    }
}

impl Table {
    /// The cluster's version. Until the masters have named it, it is the default, which opens no gate.
    pub fn cluster_version(&self) -> ClusterVersion {
        let spec = self.spec::<VersionOfCluster>("", NAME);
        spec.map(|it| ClusterVersion(it.version)).unwrap_or_default()
    }
}

fn check_name(name: &str) -> Result<(), String> {
    (name == NAME).then_some(()).ok_or_else(|| format!("the only cluster-version is '{NAME}'"))
}
