//! Files that a user has sent to the cluster, of which each container gets a copy.

use meros_proto::image_name::sha256_digits;
use meros_proto::labels::FILES;
use serde::{Deserialize, Serialize};

use crate::known_paths::{has_pages, has_settings};

/// The most that one container mounts.
const SENT_MOUNTS_MAX: usize = 64;

/// An item of the label [`FILES`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct SentFiles {
    /// The namespace that has the blob.
    pub namespace: String,
    /// That of a tar archive with the file or folder [`SentFiles::TOP`].
    pub digest: String,
    /// Where the container has it: an absolute path, or one in its sandbox.
    pub target: String,
    /// Otherwise the container may change its copy.
    #[serde(default)]
    pub read_only: bool,
    /// The container has a volume at `target`. It gets no copy: the folder is merged into that volume.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub merge: bool,
}

impl SentFiles {
    /// The name of what is mounted, in the archive.
    pub const TOP: &str = "content";

    /// Whether a container may keep data in its copy, which the next task of its instance then needs.
    pub fn may_hold_data(&self) -> bool {
        !(self.read_only || self.merge || has_settings(&self.target) || has_pages(&self.target))
    }

    /// Reads the label's value.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse_all(value: &str) -> Result<Vec<Self>, String> {
        let invalid = |why: &str| format!("the label {FILES} is invalid: {why:.200}");
        let all: Vec<Self> =
            serde_json::from_str(value).map_err(|error| invalid(&error.to_string()))?;
        if all.len() > SENT_MOUNTS_MAX {
            return Err(invalid(&format!("it has more than {SENT_MOUNTS_MAX} items")));
        }
        let is_plain = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'-';
        for Self { namespace, digest, target, .. } in &all {
            if namespace.is_empty() || !namespace.bytes().all(is_plain) {
                return Err(invalid("a namespace has an invalid name"));
            }
            sha256_digits(digest).ok_or_else(|| invalid("a digest isn't one of SHA-256"))?;
            if target.trim_matches('/').is_empty() || target.split('/').any(|part| part == "..") {
                return Err(invalid("a target must be below the root, and have no '..'"));
            }
        }
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn nothing_in_the_label_can_leave_its_part_of_a_path() {
        let valid = format!("sha256:{}", "0".repeat(64));
        for (namespace, digest, target, is_valid) in [
            ("shop", &*valid, "/etc/app", true),
            ("shop/../blog", &valid, "/etc/app", false),
            ("shop", "sha256:../..", "/etc/app", false),
            ("shop", &valid, "../up", false),
            ("shop", &valid, "/", false),
        ] {
            let label = json!([{"namespace": namespace, "digest": digest, "target": target}]);
            assert_eq!(SentFiles::parse_all(&label.to_string()).is_ok(), is_valid, "{label}");
        }
    }
}
