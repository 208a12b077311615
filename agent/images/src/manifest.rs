//! The JSON documents of an image: indexes, manifests and configurations, in OCI's and Docker's form.
//!
//! They are read as Go reads them: the case of a key doesn't matter, and `null` means unset.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::digest::Digest;
use crate::platform::Platform;

pub(crate) const DOCUMENT_BYTES_MAX: u64 = 4 << 20;
/// How deep indexes may be nested.
pub(crate) const DEPTH_MAX: usize = 4;
/// As in Docker. Their names fit into the options of one overlay mount.
const LAYERS_MAX: usize = 127;
/// An error names so many platforms of an index.
const PLATFORMS_SHOWN: usize = 12;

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

pub(crate) enum Manifest {
    Index(Vec<Descriptor>),
    Image { config: Descriptor, layers: Vec<Descriptor> },
}

/// The way through an image's indexes to one platform.
pub(crate) struct Selection {
    wanted: Option<Platform>,
    /// Whether an index has named the platform of the chosen entry.
    is_declared: bool,
}

#[derive(Debug, Deserialize)]
pub(crate) struct ImageConfig {
    #[serde(flatten)]
    pub(crate) platform: Platform,
    pub(crate) config: Option<ProcessConfig>,
    pub(crate) rootfs: RootFs,
}

#[derive(Debug, Deserialize)]
pub(crate) struct RootFs {
    /// The digests of the uncompressed layers, lowest first.
    #[serde(default)]
    pub(crate) diff_ids: Vec<Digest>,
}

/// How an image wants to be run. Builders write both `null` and empty values for what is unset.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct ProcessConfig {
    /// The program and its first arguments.
    #[serde(deserialize_with = "words")]
    pub entrypoint: Option<Vec<String>>,
    /// Default arguments, or the program if there is no entrypoint.
    #[serde(deserialize_with = "words")]
    pub cmd: Option<Vec<String>>,
    /// `NAME=value` each.
    pub env: Option<Vec<String>>,
    /// `user[:group]`, by name or number.
    pub user: Option<String>,
    /// Created if it is missing.
    #[serde(rename = "workingdir")]
    pub working_dir: Option<String>,
    /// Replaces SIGTERM.
    #[serde(rename = "stopsignal")]
    pub stop_signal: Option<String>,
    /// Its `HEALTHCHECK`.
    #[serde(deserialize_with = "unless_invalid")]
    pub healthcheck: Option<Healthcheck>,
    /// Replaces `/bin/sh -c` in a `CMD-SHELL` check.
    #[serde(deserialize_with = "unless_invalid")]
    pub shell: Option<Vec<String>>,
    /// Its keys are the paths of `VOLUME`.
    #[serde(deserialize_with = "unless_invalid")]
    pub volumes: Option<BTreeMap<String, IgnoredAny>>,
}

/// An image's own health check. `None`: Docker's default applies.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Healthcheck {
    /// `CMD` and arguments, `CMD-SHELL` and a command, or `NONE`. May be empty.
    pub test: Vec<String>,
    /// Between two checks.
    #[serde(deserialize_with = "nanoseconds")]
    pub interval: Option<Duration>,
    /// Of one check.
    #[serde(deserialize_with = "nanoseconds")]
    pub timeout: Option<Duration>,
    /// After the start, failures don't count for so long.
    #[serde(rename = "startperiod", deserialize_with = "nanoseconds")]
    pub start_period: Option<Duration>,
    /// Between two checks of the start period.
    #[serde(rename = "startinterval", deserialize_with = "nanoseconds")]
    pub start_interval: Option<Duration>,
    /// So many failures in a row make the container unhealthy.
    #[serde(deserialize_with = "positive")]
    pub retries: Option<u32>,
}

impl Descriptor {
    pub(crate) fn new(digest: Digest, size: u64) -> Self {
        Self { digest, size, platform: None, annotations: None }
    }
}

impl Manifest {
    pub(crate) fn parse(bytes: &[u8]) -> io::Result<Self> {
        #[derive(Deserialize)]
        struct Document {
            #[serde(rename = "schemaversion")]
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
            (2, None, Some(config), layers) => {
                Ok(Self::Image { config, layers: layers.unwrap_or_default() })
            }
            _ => Err(io::Error::other("the manifest describes neither an index nor an image")),
        }
    }
}

impl Selection {
    /// `None`: for the host.
    pub(crate) fn new(wanted: Option<Platform>) -> Self {
        Self { wanted, is_declared: false }
    }

    /// The best entry of an index. Entries without a platform come last.
    pub(crate) fn choose(&mut self, index: &[Descriptor]) -> io::Result<Digest> {
        let preferred = Platform::preferred(self.wanted.as_ref());
        let rank = |entry: &Descriptor| match &entry.platform {
            Some(platform) => preferred.iter().position(|it| it == platform),
            None => Some(preferred.len()),
        };
        let ranked = index.iter().filter_map(|entry| Some((rank(entry)?, entry)));
        if let Some((_, entry)) = ranked.min_by_key(|(rank, _)| *rank) {
            self.is_declared |= entry.platform.is_some();
            return Ok(entry.digest.clone());
        }
        // Attestations have the platform unknown/unknown.
        let offered = index.iter().filter_map(|entry| Some(entry.platform.as_ref()?.to_string()));
        let offered = offered.filter(|it| !it.starts_with("unknown/")).take(PLATFORMS_SHOWN);
        Err(wrong_platform(self.wanted.as_ref(), &Vec::from_iter(offered).join(", ")))
    }

    /// An image that no index describes must be for the platform that was asked for.
    pub(crate) fn check(&self, config: &ImageConfig) -> io::Result<()> {
        let wanted = self.wanted.as_ref().filter(|_| !self.is_declared);
        if wanted.is_none() || Platform::preferred(wanted).contains(&config.platform) {
            return Ok(());
        }
        Err(wrong_platform(wanted, &config.platform.to_string()))
    }
}

impl ImageConfig {
    /// Another architecture than the host's is no error: cross builds often declare a wrong one.
    pub(crate) fn parse(bytes: &[u8]) -> io::Result<Self> {
        let config: Self = parse("the configuration", bytes)?;
        if !config.platform.is_linux() {
            return Err(wrong_platform(None, &config.platform.to_string()));
        }
        if config.rootfs.diff_ids.len() > LAYERS_MAX {
            return Err(io::Error::other(format!("it has more than {LAYERS_MAX} layers")));
        }
        Ok(config)
    }

    pub(crate) fn check_layer_count(&self, of_manifest: usize) -> io::Result<()> {
        if self.rootfs.diff_ids.len() == of_manifest {
            return Ok(());
        }
        Err(io::Error::other("its manifest and configuration differ in the number of layers"))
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

fn wrong_platform(wanted: Option<&Platform>, offered: &str) -> io::Error {
    let wanted = wanted.cloned().unwrap_or_else(Platform::host);
    let others = if offered.is_empty() { "" } else { ", only for " };
    io::Error::other(format!("it is not available for {wanted}{others}{}", offered.escape_debug()))
}

/// The fields of `T` have names in lower case.
pub(crate) fn parse<T: DeserializeOwned>(what: &str, bytes: &[u8]) -> io::Result<T> {
    // The error may quote a value of any length.
    serde_json::from_slice(bytes)
        .and_then(|document| T::deserialize(folded(document)))
        .map_err(|error| io::Error::other(format!("{what} is invalid: {:.200}", error.to_string())))
}

/// Writes keys in lower case, except those that are data, and leaves out what is `null`.
fn folded(value: Value) -> Value {
    let field = |(key, value): (String, Value)| match key.to_ascii_lowercase() {
        key if key == "annotations" || key == "volumes" => (key, value),
        key => (key, folded(value)),
    };
    match value {
        Value::Array(items) => items.into_iter().map(folded).collect(),
        Value::Object(fields) => {
            fields.into_iter().filter(|(_, value)| !value.is_null()).map(field).collect()
        }
        other => other,
    }
}

/// Docker takes a single string for a list of one.
fn words<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Vec<String>>, D::Error> {
    match Value::deserialize(from)? {
        Value::String(word) => Ok(Some(vec![word])),
        list => Deserialize::deserialize(list).map_err(serde::de::Error::custom),
    }
}

/// For fields that earlier releases ignored: the images that they ran have to stay readable.
fn unless_invalid<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    from: D,
) -> Result<Option<T>, D::Error> {
    Value::deserialize(from).map(|value| T::deserialize(value).ok())
}

fn positive<'de, D: Deserializer<'de>, T: TryFrom<i64>>(from: D) -> Result<Option<T>, D::Error> {
    i64::deserialize(from).map(|number| T::try_from(number).ok().filter(|_| number > 0))
}

fn nanoseconds<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Duration>, D::Error> {
    positive(from).map(|count| count.map(Duration::from_nanos))
}

pub(crate) fn too_large() -> io::Error {
    io::Error::other("a manifest or configuration has more than 4 MB")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_best_entry_of_an_index_is_chosen_wherever_it_stands() {
        let entry = |name: &str| {
            let parts = Vec::from_iter(name.split('/'));
            let platform =
                json!({"os": parts[0], "architecture": parts.get(1), "variant": parts.get(2)});
            let platform = (name != "any").then_some(platform);
            json!({"digest": Digest::of(name.as_bytes()), "size": 1, "platform": platform})
        };
        for (wanted, offered, chosen) in [
            ("amd64", "linux/amd64/v4 linux/amd64", Ok("linux/amd64")),
            ("linux/amd64/v3", "linux/amd64/v4 linux/amd64 linux/amd64/v2", Ok("linux/amd64/v2")),
            ("amd64", "any windows/amd64 linux/386 linux/x86_64", Ok("linux/x86_64")),
            ("arm64", "linux/arm/v7 linux/arm64/v8", Ok("linux/arm64/v8")),
            ("arm64", "linux/amd64 any", Ok("any")),
            (
                "linux/arm/v6",
                "linux/arm/v7 unknown/unknown linux/amd64",
                Err("it is not available for linux/arm/v6, only for linux/arm/v7, linux/amd64"),
            ),
        ] {
            let index = Value::from_iter(offered.split(' ').map(entry)).to_string();
            let index: Vec<Descriptor> = parse("it", index.as_bytes()).expect("a valid index");
            let found = Selection::new(Some(wanted.parse().expect(wanted))).choose(&index);
            assert_eq!(
                found.map_err(|error| error.to_string()),
                chosen.map(|it| Digest::of(it.as_bytes())).map_err(str::to_owned),
                "{wanted} of {offered}"
            );
        }
    }

    #[test]
    fn a_configuration_is_read_as_go_reads_it() {
        let config = json!({
            "OS": "linux", "architecture": "s390x", "variant": null, "RootFS": {"diff_ids": null},
            "Config": {
                "cmd": "serve", "ENTRYPOINT": ["/init"], "workingDir": "/App", "Env": null, "Shell": 5,
                "Volumes": {"/Data": {}},
                "Healthcheck": {"test": ["CMD", "true"], "Interval": 2_000_000_000, "Timeout": 0, "Retries": 2},
            },
        });
        let config = ImageConfig::parse(config.to_string().as_bytes()).expect("it is valid");
        assert_eq!(config.platform.to_string(), "linux/s390x");
        let process = config.config.expect("it has one");
        assert_eq!(
            [process.entrypoint, process.cmd].map(Option::unwrap_or_default),
            [["/init"], ["serve"]]
        );
        assert_eq!((process.working_dir.as_deref(), process.shell), (Some("/App"), None));
        assert!(process.volumes.is_some_and(|it| it.contains_key("/Data")));
        let check = Healthcheck {
            test: vec!["CMD".into(), "true".into()],
            interval: Some(Duration::from_secs(2)),
            retries: Some(2),
            ..Healthcheck::default()
        };
        assert_eq!(process.healthcheck, Some(check));
    }
}
