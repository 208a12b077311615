//! What the leading master does for the cluster's registry, and what Marathon tells it.

use serde::{Deserialize, Serialize};

/// The answer to `GET /images/copies`.
#[derive(Debug, Default, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Copies {
    pub lost: Vec<String>,
    pub endangered: Vec<String>,
    pub silent_servers: Vec<String>,
    /// They have yet to fetch a layer or file that another server has.
    pub incomplete_servers: Vec<String>,
}

/// The body of `POST /images/import`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Import {
    pub digest: String,
    pub agent: String,
    pub path: String,
}

/// The answer to `POST /images/prune`.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Pruned {
    pub blobs: u64,
    pub bytes: u64,
}

/// The answer to Marathon's `GET /v2/digests`.
#[derive(Debug, Default, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Digests {
    pub digests: Vec<String>,
}

/// The answer to `GET /images/digest`, and to an agent's `POST /sessions/image-digest`.
#[derive(Debug, Default, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct CurrentDigest {
    /// `None`: agents have the image in a directory.
    pub digest: Option<String>,
    /// The paths of its `VOLUME`s.
    pub volumes: Vec<String>,
}

/// The body of `POST /sessions/image-digest`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DigestQuestion {
    pub image: String,
    pub confined: bool,
}

impl DigestQuestion {
    pub const PATH: &str = "/sessions/image-digest";
}
