//! Mesos's messages for references.

use meros_proto::v1;

/// The secret that the reference `name` means, or its field `key`.
pub fn secret_of(name: String, key: Option<String>) -> v1::Secret {
    v1::Secret {
        r#type: Some(v1::secret::Type::Reference.into()),
        reference: Some(v1::secret::Reference { name: Some(name), key }),
        value: None,
    }
}

/// The volume that makes `secret` a file.
pub fn file_volume(path: &str, secret: v1::Secret) -> v1::Volume {
    let r#type = Some(v1::volume::source::Type::Secret.into());
    v1::Volume {
        container_path: Some(path.to_owned()),
        mode: Some(v1::volume::Mode::Ro.into()),
        source: Some(v1::volume::Source { r#type, secret: Some(secret), ..Default::default() }),
        ..Default::default()
    }
}
