//! What a namespace has in the store of blobs: layers, manifests and sent files. The bytes are outside the masters' logs.

use meros_proto::image_name::sha256_digits;
use serde::{Deserialize, Serialize};

use crate::{Key, Kind, Object, Spec, Table};

/// The spec of a blob. Its name has the digits of its SHA-256 digest.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Blob {
    /// Its size.
    pub bytes: u64,
    /// Only a manifest has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub media_type: Option<String>,
    /// The blobs that a manifest names.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<String>,
}

impl Spec for Blob {
    const KIND: Kind = Kind {
        name: "blob",
        plural: "blobs",
        is_namespaced: true,
        check_name,
        normalize: Self::normalize,
        columns: &[("BYTES", "/spec/bytes")],
    };

    fn validate(&self) -> Result<(), String> {
        self.parts.iter().try_for_each(|part| check_name(part))
    }
}

impl Blob {
    /// The field of the status that says when the leader found that nothing refers to it.
    pub const UNUSED_SINCE: &str = "unusedSince";
}

impl Object {
    /// The size of a blob.
    pub fn blob_bytes(&self) -> u64 {
        self.spec["bytes"].as_u64().unwrap_or_default()
    }

    /// The blobs that a manifest names.
    pub fn blob_parts(&self) -> impl Iterator<Item = &str> {
        self.spec["parts"].as_array().into_iter().flatten().filter_map(|part| part.as_str())
    }
}

impl Table {
    /// The size of all blobs of a namespace.
    pub fn blob_bytes(&self, namespace: &str) -> u64 {
        self.list(Blob::KIND.name, Some(namespace)).map(|blob| blob.blob_bytes()).sum()
    }

    /// These blobs of a namespace and all that they name, each once.
    pub fn blobs_below<'a>(
        &'a self,
        namespace: &str,
        roots: impl IntoIterator<Item = &'a str>,
    ) -> std::collections::BTreeMap<&'a str, &'a Object> {
        let (mut open, mut found) = (Vec::from_iter(roots), std::collections::BTreeMap::new());
        while let Some(name) = open.pop() {
            if let Some(blob) = self.get(&Key::of::<Blob>(namespace, name))
                && found.insert(name, &**blob).is_none()
            {
                open.extend(blob.blob_parts());
            }
        }
        found
    }
}

fn check_name(name: &str) -> Result<(), String> {
    let invalid = || format!("'{name:.80}' isn't the 64 digits of a SHA-256 digest");
    sha256_digits(&format!("sha256:{name}")).map(drop).ok_or_else(invalid)
}
