//! The tags of the cluster's own registry, and the image that builds others.

use meros_proto::image_name::{CLUSTER_REGISTRY, ImageName, sha256_digits};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::blob::Blob;
use crate::{Kind, Object, Spec, Table};

/// The spec of a tag. Its name is as in `web:1`, and its status has the image's `bytes`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Image {
    /// That of a manifest among the namespace's blobs.
    pub digest: String,
}

/// How the cluster builds images.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BuildPolicy {
    /// An image with Buildah and a shell, or [`BuildPolicy::HOST`].
    pub builder: String,
}

impl Spec for Image {
    const KIND: Kind = Kind {
        name: "image",
        plural: "images",
        is_namespaced: true,
        check_name,
        normalize: Self::normalize,
        columns: &[("DIGEST", "/spec/digest")],
    };

    fn validate(&self) -> Result<(), String> {
        let invalid = || "digest: write it as sha256: and 64 digits".to_owned();
        sha256_digits(&self.digest).map(drop).ok_or_else(invalid)
    }
}

impl Spec for BuildPolicy {
    const KIND: Kind = Kind {
        name: "build-policy",
        plural: "build-policies",
        is_namespaced: false,
        check_name: check_policy_name,
        normalize: Self::normalize,
        columns: &[("BUILDER", "/spec/builder")],
    };

    fn validate(&self) -> Result<(), String> {
        ImageName::parse(&self.builder).map(drop).map_err(|why| format!("builder: {why}"))
    }
}

impl BuildPolicy {
    /// The name of its object.
    pub const NAME: &str = "cluster";
    /// The builder of a cluster without a policy.
    pub const DEFAULT_BUILDER: &str = "quay.io/buildah/stable:v1.46.0";
    /// As a builder: the program `buildah` of the agent's host.
    pub const HOST: &str = "host";
}

impl Object {
    /// The name of the blob that a tag leads to.
    pub fn image_manifest(&self) -> Option<&str> {
        sha256_digits(self.spec["digest"].as_str()?)
    }
}

impl Table {
    /// The status of a tag. `None`: its namespace has no such manifest.
    pub fn image_status(&self, tag: &Object) -> Option<Value> {
        let (namespace, manifest) = (&tag.key.namespace, tag.image_manifest()?);
        self.spec::<Blob>(namespace, manifest)?.media_type?;
        let parts = self.blobs_below(namespace, [manifest]);
        Some(json!({"bytes": parts.values().map(|blob| blob.blob_bytes()).sum::<u64>()}))
    }
}

fn check_name(name: &str) -> Result<(), String> {
    let parsed = ImageName::parse(&format!("{CLUSTER_REGISTRY}/a/{name}"));
    let is_valid = name.contains(':') && parsed.is_ok_and(|it| it.digest().is_none());
    is_valid.then_some(()).ok_or_else(|| {
        format!("'{name:.140}' is no valid name of an image: write it in lower case, as in web:1")
    })
}

fn check_policy_name(name: &str) -> Result<(), String> {
    let only = BuildPolicy::NAME;
    (name == only).then_some(()).ok_or_else(|| format!("the only build-policy is '{only}'"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Event;

    #[test]
    fn the_stored_sample_has_an_image_of_three_blobs_and_a_builder() {
        let sample = include_str!("../../../../../tests/formats/0.4.0/images.json");
        let mut table = Table::default();
        table.apply(&Event::All(serde_json::from_str(sample).unwrap()));
        let tag = table.list(Image::KIND.name, Some("shop")).next().unwrap();
        assert_eq!(check_name(&tag.key.name), Ok(()));
        assert_eq!(table.image_status(tag), Some(json!({"bytes": 1_110})));
        assert_eq!(table.blob_bytes("shop"), 1_111);
        assert_eq!(table.spec::<BuildPolicy>("", BuildPolicy::NAME).unwrap().builder, "host");
    }
}
