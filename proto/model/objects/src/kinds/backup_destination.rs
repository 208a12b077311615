//! Where backups go. Root writes there, so it belongs to no namespace.

use serde::{Deserialize, Serialize};

use crate::{Kind, Spec, check_label_name, check_name};

/// The spec of a destination.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Destination {
    /// An absolute path, or `s3:https://HOST/BUCKET[/PREFIX]`.
    pub url: String,
    /// The bucket's, if its server doesn't tell.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub region: String,
    /// Those whose backups may use it.
    pub namespaces: Vec<String>,
    /// The admin says that its data outlasts the hosts, although it looks like their own, as a cloud's disk does.
    #[serde(rename = "external", skip_serializing_if = "std::ops::Not::not")]
    pub is_external: bool,
    /// Only in a PUT: they are stored apart and encrypted. Without them, those of the same URL stay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credentials: Option<Credentials>,
}

/// What opens a destination. It has no `Debug`, so that it gets into no log.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Credentials {
    /// Encrypts the repositories.
    pub password: String,
    /// Only for S3.
    pub access_key_id: String,
    /// Only for S3.
    pub secret_access_key: String,
}

impl Destination {
    /// Otherwise it is a bucket.
    pub fn is_directory(&self) -> bool {
        self.url.starts_with('/')
    }

    fn is_bucket(&self) -> bool {
        let rest = ["s3:https://", "s3:http://"].iter().find_map(|it| self.url.strip_prefix(it));
        let parts = rest.filter(|it| !it.contains(['@', '?', '#', ' ']));
        let parts = parts.and_then(|it| it.split_once('/'));
        parts
            .is_some_and(|(host, path)| !host.is_empty() && path.starts_with(char::is_alphanumeric))
    }
}

impl Spec for Destination {
    const KIND: Kind = Kind {
        name: "backup-destination",
        plural: "backup-destinations",
        is_namespaced: false,
        check_name,
        normalize: Self::normalize,
        columns: &[("URL", "/spec/url"), ("NAMESPACES", "/spec/namespaces")],
    };

    fn validate(&self) -> Result<(), String> {
        if !(self.is_directory() || self.is_bucket()) || self.url.contains(char::is_control) {
            return Err("url: give an absolute path, or s3:https://HOST/BUCKET without keys".into());
        }
        if !self.region.is_empty() {
            check_name(&self.region).map_err(|why| format!("region: {why}"))?;
        }
        for name in &self.namespaces {
            check_label_name(name).map_err(|why| format!("namespaces: {why}"))?;
        }
        let Some(Credentials { password, access_key_id, secret_access_key }) = &self.credentials
        else {
            return Ok(());
        };
        let is_line = |it: &String| !it.trim().is_empty() && !it.contains(char::is_control);
        let keys = [access_key_id, secret_access_key];
        let why = match self.is_directory() {
            _ if !is_line(password) => "the password must be one line that isn't empty",
            true if keys.iter().any(|it| !it.is_empty()) => "a directory has no access key",
            // Without them, restic would ask a cloud's metadata service for the host's own.
            false if !keys.into_iter().all(is_line) => "S3 needs an access key's id and secret",
            _ => return Ok(()),
        };
        Err(format!("credentials: {why}"))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_directories_and_buckets_with_keys_are_valid() {
        for (url, key, is_valid) in [
            ("/mnt/backups", "", true),
            ("/mnt/backups", "key", false),
            ("backups", "", false),
            ("s3:https://host:9000/bucket/prefix", "key", true),
            ("s3:https://host/bucket", "", false),
            ("s3:https://host/bucket", " ", false),
            ("s3:https://host/", "key", false),
            ("s3:https://id:key@host/bucket", "key", false),
            ("sftp:host:/path", "key", false),
        ] {
            let credentials = json!({"password": "a", "accessKeyId": key, "secretAccessKey": key});
            let found = Destination::normalize(json!({"url": url, "credentials": credentials}));
            assert_eq!(found.is_ok(), is_valid, "{url} {key:?}");
        }
    }
}
