//! The name of an image in the cluster.

use std::fmt;

use meros_cli_shared::cluster::namespace;
use meros_cli_shared::failure::Failure;
use meros_proto::image_name::{CLUSTER_REGISTRY, ImageName};

/// It is shown as apps name it: `meros.internal/NAMESPACE/NAME:TAG`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tag {
    pub namespace: String,
    pub name: String,
    pub tag: String,
}

impl Tag {
    /// Takes the whole name, or `NAME[:TAG]` in the current namespace.
    pub fn parse(typed: &str) -> Result<Self, Failure> {
        let own = format!("{CLUSTER_REGISTRY}/{}/{typed}", namespace::name());
        let is_whole = typed.strip_prefix(CLUSTER_REGISTRY).is_some_and(|it| it.starts_with('/'));
        let parsed = ImageName::parse(if is_whole { typed } else { &own }).ok();
        let tag = parsed.as_ref().filter(|it| it.digest().is_none()).and_then(|image| {
            let (namespace, name) = image.in_cluster().filter(|it| !it.1.is_empty())?;
            Some(Self { namespace: namespace.into(), name: name.into(), tag: image.tag()?.into() })
        });
        tag.ok_or_else(|| {
            Failure::new(format!("{typed:.200?} is no name of an image in the cluster")).hint(
                format!(
                    "write it in lower case, as web, web:1 or {CLUSTER_REGISTRY}/NAMESPACE/web:1"
                ),
            )
        })
    }

    /// The name of its object.
    pub(crate) fn short(&self) -> String {
        format!("{}:{}", self.name, self.tag)
    }
}

impl fmt::Display for Tag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{CLUSTER_REGISTRY}/{}/{}", self.namespace, self.short())
    }
}
