//! The manifests and configurations that the store has, so that an unchanged image costs a registry one HEAD.
//!
//! Each file is named by its digest, and verified when it is read.

use std::collections::HashSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::digest::Digest;
use crate::manifest::{DEPTH_MAX, Manifest};

pub(crate) const CONFIGS: &str = "configs";
pub(crate) const MANIFESTS: &str = "manifests";

#[derive(Debug)]
pub(crate) struct Documents {
    directory: PathBuf,
}

impl Documents {
    pub(crate) fn new(store: &Path) -> Self {
        Self { directory: store.to_owned() }
    }

    pub(crate) async fn config(&self, digest: &Digest) -> Option<Vec<u8>> {
        self.read(CONFIGS, digest).await
    }

    pub(crate) async fn manifest(&self, digest: &Digest) -> Option<Vec<u8>> {
        self.read(MANIFESTS, digest).await
    }

    pub(crate) async fn keep_manifest(&self, bytes: Vec<u8>) {
        let file = self.directory.join(MANIFESTS).join(Digest::of(&bytes).hex());
        // Without it, the next pull asks the registry again.
        let _ = tokio::fs::write(file, bytes).await;
    }

    async fn read(&self, kind: &str, digest: &Digest) -> Option<Vec<u8>> {
        let bytes = tokio::fs::read(self.directory.join(kind).join(digest.hex())).await.ok()?;
        (Digest::of(&bytes) == *digest).then_some(bytes)
    }

    /// The files of the manifests that lead to one of `images`. Blocks.
    pub(crate) fn manifests_of(&self, mut images: HashSet<Digest>) -> Vec<PathBuf> {
        let read = |entry: fs::DirEntry| {
            let bytes = fs::read(entry.path()).ok()?;
            let named = match Manifest::parse(&bytes).ok()? {
                Manifest::Index(entries) => entries,
                Manifest::Image { config, .. } => vec![config],
            };
            Some((
                entry.path(),
                Digest::of(&bytes),
                Vec::from_iter(named.into_iter().map(|it| it.digest)),
            ))
        };
        let entries = fs::read_dir(self.directory.join(MANIFESTS)).into_iter().flatten().flatten();
        let all = Vec::from_iter(entries.filter_map(read));
        for (_, digest, named) in (0..DEPTH_MAX).flat_map(|_| &all) {
            if named.iter().any(|it| images.contains(it)) {
                images.insert(digest.clone());
            }
        }
        all.into_iter().filter(|it| images.contains(&it.1)).map(|it| it.0).collect()
    }
}
