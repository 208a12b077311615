//! Builds an image in the cluster, or with the user's own program, and gives it a tag.
//!
//! ```text
//! pack the context → unchanged since the tag's build? → send it → a job runs Buildah, which writes to its sandbox
//!   → the leader takes the new layers from there, with the user's rights → the user puts the manifest
//! ```
//!
//! So neither the job nor its agent has a right to the registry.
//!
//! A project's build first gets the tag [`CANDIDATE`]. Its own tag moves when its deployment has succeeded, since jobs
//! look that up at each run.

mod command;
mod context;
mod interruption;
mod job;
mod local;
mod secrets;

use std::collections::BTreeSet;

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_draft::builds::Recipe;
use meros_draft::units;
use serde_json::json;

pub use self::command::{Flags, Inputs, run};
use self::context::Context;
pub use self::context::dockerfile_in;
pub use self::job::CACHE_VOLUME;
use crate::manifest::Manifest;
use crate::{Registry, Tag};
use meros_cli_tasks::blobs::digest_of;

/// Stands for the digest of an image until that is built.
pub const UNBUILT: &str = "sha256:0000000000000000000000000000000000000000000000000000000000000000";

/// The tag of a project's last build, until that has been deployed.
const CANDIDATE: &str = "candidate";

/// How images are built.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Builds")]
pub struct Options {
    /// Run all steps again
    #[arg(long)]
    no_cache: bool,
    /// Ask for newer base images. In `meros deploy`, also for newer images of services
    #[arg(long)]
    pub pull: bool,
    /// Build with this machine's Docker or Buildah, and push the result
    #[arg(long)]
    local: bool,
    /// The memory that is reserved for a build, which may use more [default: 256m]
    #[arg(long, value_name = "SIZE", value_parser = units::mebibytes, conflicts_with = "local")]
    build_memory: Option<f64>,
    /// The network of a build: bridge, host, none or one of the cluster's [default: bridge]
    #[arg(long, value_name = "NETWORK", conflicts_with = "local")]
    build_network: Option<String>,
}

/// An image whose sources have been read.
pub struct Build<'a> {
    pub tag: Tag,
    /// The tag that a new build gets: `tag`, or the candidate beside it.
    pub written: Tag,
    /// The digest that `tag` leads to.
    released: Option<String>,
    recipe: &'a Recipe,
    options: &'a Options,
    registry: Registry,
    context: Context,
    /// The cluster's builder. It is part of the source also with `--local`, so that such an image isn't built again.
    builder: String,
    /// The digest of all that it is made from, apart from secrets and base images.
    source: String,
    /// What one of the tags leads to, if that has the same source and is whole.
    unchanged: Option<String>,
    /// The layers of their images, as far as the cluster has them.
    known_layers: BTreeSet<String>,
}

impl<'a> Build<'a> {
    /// Changes nothing in the cluster.
    pub async fn prepare(
        cluster: &Cluster,
        tag: Tag,
        recipe: &'a Recipe,
        options: &'a Options,
    ) -> Result<Self, Failure> {
        Self::prepare_under(cluster, [tag.clone(), tag], recipe, options).await
    }

    /// The same for a project, whose tag moves only with [`Self::release`].
    pub async fn prepare_candidate(
        cluster: &Cluster,
        tag: Tag,
        recipe: &'a Recipe,
        options: &'a Options,
    ) -> Result<Self, Failure> {
        let candidate = Tag { tag: CANDIDATE.to_owned(), ..tag.clone() };
        Self::prepare_under(cluster, [tag, candidate], recipe, options).await
    }

    async fn prepare_under(
        cluster: &Cluster,
        [tag, written]: [Tag; 2],
        recipe: &'a Recipe,
        options: &'a Options,
    ) -> Result<Self, Failure> {
        let context = Context::pack(recipe)?;
        let registry = Registry::open(&cluster.master, &tag.namespace).await?;
        let secrets = Vec::from_iter(recipe.secrets.keys());
        let builder = crate::image::builder(&cluster.master).await?;
        let source = json!([context.part.digest, recipe.options(), secrets, builder]);
        let source = digest_of(source.to_string().as_bytes());
        let (mut known_layers, mut unchanged) = (BTreeSet::new(), None);
        let current = registry.manifest(&tag).await?;
        let released = current.as_ref().map(|(digest, _)| digest.clone());
        let candidate = if written == tag { None } else { registry.manifest(&written).await? };
        for (digest, manifest) in current.into_iter().chain(candidate) {
            for layer in manifest.layers() {
                known_layers.extend(registry.has(layer).await.then(|| layer.to_owned()));
            }
            let is_same = manifest.source() == source && !options.no_cache && !options.pull;
            let is_whole = manifest.layers().all(|it| known_layers.contains(it));
            if is_same && is_whole && registry.has(manifest.config()).await {
                unchanged = Some(digest);
            }
        }
        Ok(Self {
            tag,
            written,
            released,
            recipe,
            options,
            registry,
            context,
            builder,
            source,
            unchanged,
            known_layers,
        })
    }

    /// The image's digest, if there is nothing to build.
    pub fn unchanged(&self) -> Option<&str> {
        self.unchanged.as_deref()
    }

    /// Whether its tag leads to the build `digest`.
    pub fn is_released(&self, digest: &str) -> bool {
        self.released.as_deref() == Some(digest)
    }

    /// Moves its tag to the build `digest`, which has been deployed, and removes the candidate.
    pub async fn release(&self, digest: &str) -> Result<(), Failure> {
        if !self.is_released(digest) {
            let built = Tag { tag: digest.to_owned(), ..self.tag.clone() };
            let gone = || Failure::new(format!("{}@{digest} is gone from the registry", self.tag));
            let (_, manifest) = self.registry.manifest(&built).await?.ok_or_else(gone)?;
            self.registry.put(&self.tag, &manifest).await?;
        }
        self.registry.untag(&self.written).await
    }

    /// Fails if the cluster would refuse the build.
    pub async fn check(&self, cluster: &Cluster, batch: &Api) -> Result<(), Failure> {
        match self.unchanged.is_some() || self.options.local {
            true => Ok(()),
            false => Box::pin(job::Job::checked(self, cluster, batch)).await.map(drop),
        }
    }

    /// Builds it if that is needed, and returns its digest.
    pub async fn finish(&self, cluster: &Cluster, batch: &Api) -> Result<String, Failure> {
        if let Some(digest) = &self.unchanged {
            return Ok(digest.clone());
        }
        errln!("building {}", self.tag);
        match self.options.local {
            true => local::build(self).await,
            false => Box::pin(job::build(self, cluster, batch)).await,
        }
    }

    /// Tags the image of one of `finished` that has the same sources, and returns its digest.
    pub async fn take_over(&self, finished: &[&Self]) -> Result<Option<String>, Failure> {
        let is_twin = |other: &&&Self| {
            other.source == self.source && other.recipe.secrets == self.recipe.secrets
        };
        let Some(twin) = finished.iter().find(is_twin) else {
            return Ok(None);
        };
        match self.registry.manifest(&twin.written).await? {
            Some((_, manifest)) => self.registry.put(&self.written, &manifest).await.map(Some),
            None => Ok(None),
        }
    }

    /// The TCP ports that the build `digest` of the image exposes, the lowest first.
    pub async fn exposed_ports(&self, digest: &str) -> Result<Vec<u16>, Failure> {
        let exposed = self.keys_of_setting(digest, "ExposedPorts").await?.into_iter();
        let ports = BTreeSet::from_iter(
            exposed.filter_map(|it| it.trim_end_matches("/tcp").parse::<u16>().ok()),
        );
        Ok(ports.into_iter().collect())
    }

    /// The paths of its `VOLUME`s.
    pub async fn volumes(&self, digest: &str) -> Result<Vec<String>, Failure> {
        self.keys_of_setting(digest, "Volumes").await
    }

    async fn keys_of_setting(&self, digest: &str, name: &str) -> Result<Vec<String>, Failure> {
        let pinned = Tag { tag: digest.to_owned(), ..self.tag.clone() };
        let Some((_, manifest)) = self.registry.manifest(&pinned).await? else {
            return Ok(Vec::new());
        };
        let config = self.registry.config(&manifest).await?;
        Ok(config["config"][name]
            .as_object()
            .into_iter()
            .flat_map(|it| it.keys().cloned())
            .collect())
    }

    /// Those of the recipe, and those that both builders have for the cache.
    fn builder_options(&self) -> Vec<String> {
        let own = [(self.options.no_cache, "--no-cache"), (self.options.pull, "--pull")];
        let own = own.into_iter().filter(|it| it.0).map(|it| it.1.to_owned());
        self.recipe.options().into_iter().chain(own).collect()
    }

    async fn put(&self, config: &[u8], layers: Vec<serde_json::Value>) -> Result<String, Failure> {
        let config =
            crate::Part::of_bytes(config).map_err(|error| Failure::new(error.to_string()))?;
        self.registry.send(&config).await?;
        self.registry.put(&self.written, &Manifest::new(&config, layers, Some(&self.source))).await
    }
}
