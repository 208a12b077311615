//! Where images come from, and how much room they may take.

use std::io;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use reqwest::Url;

use crate::credentials::Credentials;
use crate::name::ImageName;

/// The settings of a [`Store`](crate::Store).
#[derive(Debug, Clone)]
pub struct Settings {
    /// Replaces Docker Hub.
    pub default_source: Option<Source>,
    /// `host[:port]` of registries that may use plain HTTP. Those on loopback always may.
    pub insecure_registries: Vec<String>,
    /// For pulls that bring none.
    pub credentials: Credentials,
    /// How long a registry may be silent.
    pub stall_timeout: Duration,
    /// The most that one pull downloads, and the most that it unpacks.
    pub image_bytes_max: u64,
    /// With a smaller part of the disk free, unused images are removed before a pull.
    pub disk_headroom: f64,
    /// Images that are never removed.
    pub kept: Vec<ImageName>,
}

/// A place that has images.
#[derive(Debug, Clone)]
pub enum Source {
    /// A registry.
    Registry(Url),
    /// Archives and OCI layouts.
    Directory(PathBuf),
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            default_source: None,
            insecure_registries: Vec::new(),
            credentials: Credentials::default(),
            stall_timeout: Duration::from_secs(60),
            image_bytes_max: 64 << 30,
            disk_headroom: 0.1,
            kept: Vec::new(),
        }
    }
}

impl Settings {
    pub(crate) fn source_of(&self, name: &ImageName) -> io::Result<Source> {
        let host = match (name.is_of_default_registry(), &self.default_source) {
            (true, Some(source)) => return Ok(source.clone()),
            (true, None) => "registry-1.docker.io",
            (false, _) => name.registry(),
        };
        host.parse().map_err(io::Error::other)
    }
}

impl FromStr for Source {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.strip_prefix("file://").unwrap_or(text);
        if text.starts_with(['/', '.']) {
            return Ok(Self::Directory(text.into()));
        }
        let url = if text.contains("://") { text.to_owned() } else { format!("https://{text}") };
        let url = Url::parse(&url)
            .map_err(|error| format!("{text:?} is neither a URL nor a path: {error}"))?;
        Ok(Self::Registry(url))
    }
}
