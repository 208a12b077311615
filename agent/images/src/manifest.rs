//! The JSON documents of an image: indexes, manifests and configurations, in OCI's and Docker's form.

use std::collections::BTreeMap;
use std::io;

use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::digest::Digest;

pub(crate) const DOCUMENT_BYTES_MAX: u64 = 4 << 20;
/// How deep indexes may be nested.
pub(crate) const DEPTH_MAX: usize = 4;
/// As in Docker. Their names fit into the options of one overlay mount.
const LAYERS_MAX: usize = 127;

pub(crate) const MEDIA_TYPES: &str = "application/vnd.oci.image.index.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, \
    application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.v2+json";

#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Descriptor {
    pub(crate) digest: Digest,
    pub(crate) size: u64,
    platform: Option<Platform>,
    pub(crate) annotations: Option<BTreeMap<String, String>>,
}

#[derive(Debug, Clone, Deserialize)]
struct Platform {
    #[serde(default)]
    os: String,
    #[serde(default)]
    architecture: String,
}

pub(crate) enum Manifest {
    Index(Vec<Descriptor>),
    Image { config: Descriptor, layers: Vec<Descriptor> },
}

#[derive(Debug, Deserialize)]
pub(crate) struct ImageConfig {
    #[serde(flatten)]
    platform: Platform,
    pub(crate) config: Option<ProcessConfig>,
    pub(crate) rootfs: RootFs,
}

#[derive(Debug, Deserialize)]
pub(crate) struct RootFs {
    /// The digests of the uncompressed layers, lowest first.
    pub(crate) diff_ids: Vec<Digest>,
}

/// How an image wants to be run. Builders write both `null` and empty values for what is unset.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ProcessConfig {
    /// The program and its first arguments.
    pub entrypoint: Option<Vec<String>>,
    /// Default arguments, or the program if there is no entrypoint.
    pub cmd: Option<Vec<String>>,
    /// `NAME=value` each.
    pub env: Option<Vec<String>>,
    /// `user[:group]`, by name or number.
    pub user: Option<String>,
    /// Created if it is missing.
    pub working_dir: Option<String>,
    /// Replaces SIGTERM.
    pub stop_signal: Option<String>,
}

impl Manifest {
    pub(crate) fn parse(bytes: &[u8]) -> io::Result<Self> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Document {
            schema_version: u32,
            manifests: Option<Vec<Descriptor>>,
            config: Option<Descriptor>,
            layers: Option<Vec<Descriptor>>,
        }
        let Document { schema_version, manifests, config, layers } = parse("the manifest", bytes)?;
        match (schema_version, manifests, config, layers) {
            (1, ..) => Err(io::Error::other(
                "the manifest has schema 1: push the image again with a current tool",
            )),
            (2, Some(manifests), None, None) => Ok(Self::Index(manifests)),
            (2, None, Some(config), Some(layers)) => Ok(Self::Image { config, layers }),
            _ => Err(io::Error::other("the manifest describes neither an index nor an image")),
        }
    }
}

/// The first entry of an index that runs on this host.
pub(crate) fn choose(index: Vec<Descriptor>) -> io::Result<Descriptor> {
    let mut entries = index.into_iter();
    entries
        .find(|entry| entry.platform.as_ref().is_none_or(Platform::is_native))
        .ok_or_else(wrong_platform)
}

impl ImageConfig {
    pub(crate) fn parse(bytes: &[u8]) -> io::Result<Self> {
        let config: Self = parse("the configuration", bytes)?;
        if !config.platform.is_native() {
            return Err(wrong_platform());
        }
        if config.rootfs.diff_ids.len() > LAYERS_MAX {
            return Err(io::Error::other(format!("it has more than {LAYERS_MAX} layers")));
        }
        Ok(config)
    }

    /// Identifies each layer together with those below it, on which its unpacked form depends.
    pub(crate) fn chain_ids(&self) -> Vec<Digest> {
        let mut chain: Vec<Digest> = Vec::new();
        for layer in &self.rootfs.diff_ids {
            let above = |below| Digest::of(format!("{below} {layer}").as_bytes());
            chain.push(chain.last().map_or_else(|| layer.clone(), above));
        }
        chain
    }
}

impl Platform {
    fn is_native(&self) -> bool {
        ["", "linux"].contains(&&*self.os) && ["", architecture()].contains(&&*self.architecture)
    }
}

fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "powerpc64" => "ppc64le",
        same => same,
    }
}

fn wrong_platform() -> io::Error {
    io::Error::other(format!("it is not available for linux/{}", architecture()))
}

pub(crate) fn parse<T: DeserializeOwned>(what: &str, bytes: &[u8]) -> io::Result<T> {
    // The error may quote a value of any length.
    serde_json::from_slice(bytes)
        .map_err(|error| io::Error::other(format!("{what} is invalid: {:.200}", error.to_string())))
}

pub(crate) fn too_large() -> io::Error {
    io::Error::other("a manifest or configuration has more than 4 MB")
}
