//! What an image is built from, as options or a Compose file say.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Recipe {
    pub context: PathBuf,
    pub dockerfile: Dockerfile,
    pub args: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
    pub target: Option<String>,
    pub platform: Option<String>,
    /// By the ids that `RUN --mount=type=secret` names.
    pub secrets: BTreeMap<String, BuildSecret>,
    /// The names that Docker Compose gives the images of the project's other services. No registry has those.
    pub sibling_images: BTreeSet<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Dockerfile {
    /// `Dockerfile` or `Containerfile` in the context.
    #[default]
    Usual,
    File(PathBuf),
    Text(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BuildSecret {
    File(PathBuf),
    Value(String),
    /// The name of one of the cluster's.
    Stored(String),
}

impl Recipe {
    /// The options that Docker and Buildah share.
    pub fn options(&self) -> Vec<String> {
        let pairs = [("build-arg", &self.args), ("label", &self.labels)];
        let pairs = pairs.into_iter().flat_map(|(option, all)| {
            all.iter().map(move |(name, value)| format!("--{option}={name}={value}"))
        });
        let single = [("target", &self.target), ("platform", &self.platform)].into_iter();
        let single =
            single.filter_map(|(option, value)| Some(format!("--{option}={}", value.as_ref()?)));
        pairs.chain(single).collect()
    }
}

/// Makes a valid name of an image from that of a folder or service.
pub fn image_name(text: &str) -> String {
    let words = text.split(|it: char| !it.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let name = Vec::from_iter(words).join("-").to_ascii_lowercase();
    if name.is_empty() { "app".to_owned() } else { name }
}

/// Checks the id of a secret, which becomes a file's name and a field of an option.
///
/// # Errors
/// The rule.
pub fn check_secret_id(id: &str) -> Result<(), String> {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
    let is_valid = !id.trim_matches('.').is_empty() && id.chars().all(is_plain);
    is_valid.then_some(()).ok_or_else(|| {
        format!("{id:?} is no id of a secret: use letters, digits, '.', '_' and '-'")
    })
}
