//! Builds a project's images and sends its files, and puts their digests into its definitions.

use std::collections::BTreeMap;

use meros_api::previews;
use meros_cli_images::build::{Build, Options, UNBUILT};
use meros_cli_images::{Part, Registry, Tag};
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::namespace_of;
use meros_compose::{LocalSources, Stack};

/// What has been read, and may have yet to reach the cluster.
pub(super) struct Unsent<'a> {
    builds: Vec<Build<'a>>,
    files: Vec<Part>,
    /// The digests of the builds that `send` has made, by their images.
    built: BTreeMap<String, String>,
}

impl<'a> Unsent<'a> {
    /// Changes nothing in the cluster. Afterwards the definitions can be checked and compared.
    pub(super) async fn read(
        cluster: &Cluster,
        sources: &'a LocalSources,
        options: &'a Options,
        stack: &mut Stack,
    ) -> Result<Self, Failure> {
        let (mut builds, mut files) = (Vec::new(), Vec::new());
        for upload in &sources.uploads {
            let packed = Part::of_files(&upload.path, upload.selection.clone(), upload.is_writable);
            let part = packed.map_err(|error| {
                Failure::new(error.to_string())
                    .hint("list folders that aren't to be sent in .gitignore")
            })?;
            stack.fill_in(&upload.placeholder, &part.digest);
            files.push(part);
        }
        for (image, recipe) in &sources.builds {
            let build =
                Build::prepare_candidate(cluster, Tag::parse(image)?, recipe, options).await?;
            stack.pin(image, build.unchanged().unwrap_or(UNBUILT));
            if let Some(digest) = build.unchanged() {
                super::pins::keep_volumes(stack, image, &build.volumes(digest).await?);
            }
            builds.push(build);
        }
        Ok(Self { builds, files, built: BTreeMap::new() })
    }

    /// The images that would be built.
    pub(super) fn changes(&self) -> impl Iterator<Item = previews::Change> {
        self.builds.iter().filter(|it| it.unchanged().is_none()).map(|build| previews::Change {
            action: "build".to_owned(),
            id: build.tag.to_string(),
            ..previews::Change::default()
        })
    }

    /// Fails if the cluster would refuse a build.
    pub(super) async fn check(&self, cluster: &Cluster, batch: &Api) -> Result<(), Failure> {
        for build in &self.builds {
            build.check(cluster, batch).await?;
        }
        Ok(())
    }

    /// Returns whether the definitions have changed.
    pub(super) async fn send(
        &mut self,
        cluster: &Cluster,
        batch: &Api,
        stack: &mut Stack,
    ) -> Result<bool, Failure> {
        let changed = Vec::from_iter(self.builds.iter().filter(|it| it.unchanged().is_none()));
        for (index, build) in changed.iter().enumerate() {
            let digest = match build.take_over(&changed[..index]).await? {
                Some(digest) => digest,
                None => build.finish(cluster, batch).await?,
            };
            let image = build.tag.to_string();
            stack.pin(&image, &digest);
            super::pins::keep_volumes(stack, &image, &build.volumes(&digest).await?);
            self.built.insert(image, digest);
        }
        // After the builds, which may take longer than `meros image prune` spares new files.
        if !self.files.is_empty() {
            let registry =
                Registry::open(&cluster.master, &namespace_of(&cluster.master, &stack.id).await?)
                    .await?;
            for part in &self.files {
                registry.send(part).await?;
            }
        }
        Ok(self.changes().next().is_some())
    }

    /// Whether [`Self::release`] would move a tag.
    pub(super) fn moves_tags(&self) -> bool {
        self.digests().any(|(build, digest)| !build.is_released(digest))
    }

    /// Moves the project's tags to its builds. Call it once they are deployed.
    pub(super) async fn release(&self) -> Result<(), Failure> {
        for (build, digest) in self.digests() {
            build.release(digest).await?;
        }
        Ok(())
    }

    fn digests(&self) -> impl Iterator<Item = (&Build<'a>, &str)> {
        self.builds.iter().filter_map(|build| {
            let built = self.built.get(&build.tag.to_string()).map(String::as_str);
            Some((build, built.or(build.unchanged())?))
        })
    }
}

/// `meros compose build`
pub(super) async fn build(
    cluster: &Cluster,
    batch: &Api,
    stack: &Stack,
    options: &Options,
) -> Result<(), Failure> {
    if stack.sources.builds.is_empty() {
        errln!("warning: no service has a `build`");
    }
    for (image, recipe) in &stack.sources.builds {
        let build = Build::prepare_candidate(cluster, Tag::parse(image)?, recipe, options).await?;
        let digest = build.finish(cluster, batch).await?;
        let tag = if build.is_released(&digest) { &build.tag } else { &build.written };
        outln!("{tag}@{digest}");
    }
    Ok(())
}
