//! The manifests that the command line writes.

use meros_draft::json::{items, text};
use serde_json::{Value, json};

use crate::Part;

pub(crate) const MEDIA_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";
/// The annotation with the digest of all that a build was made from.
const SOURCE: &str = "meros.source";

pub(crate) struct Manifest(pub(crate) Value);

impl Manifest {
    /// `layers` are descriptors.
    pub(crate) fn new(config: &Part, layers: Vec<Value>, source: Option<&str>) -> Self {
        let config = descriptor("application/vnd.oci.image.config.v1+json", config);
        let mut manifest = json!({"schemaVersion": 2, "mediaType": MEDIA_TYPE, "config": config, "layers": layers});
        if let Some(source) = source {
            manifest["annotations"] = json!({SOURCE: source});
        }
        Self(manifest)
    }

    pub(crate) fn source(&self) -> &str {
        text(&self.0["annotations"][SOURCE])
    }

    pub(crate) fn config(&self) -> &str {
        text(&self.0["config"]["digest"])
    }

    pub(crate) fn layers(&self) -> impl Iterator<Item = &str> {
        items(&self.0["layers"]).map(|layer| text(&layer["digest"]))
    }
}

/// A layer stays as it is stored, so that its digest is known without compressing it.
pub(crate) fn layer_descriptor(layer: &Part) -> std::io::Result<Value> {
    let compression = match layer.read(0, 4)?[..] {
        [0x1f, 0x8b, ..] => "+gzip",
        [0x28, 0xb5, 0x2f, 0xfd] => "+zstd",
        _ => "",
    };
    Ok(descriptor(&format!("application/vnd.oci.image.layer.v1.tar{compression}"), layer))
}

fn descriptor(media_type: &str, part: &Part) -> Value {
    json!({"mediaType": media_type, "digest": part.digest, "size": part.bytes})
}
