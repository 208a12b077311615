//! The content-addressed store of images.
//!
//! `configs/` has each image's configuration under its digest, and `names.json` maps names to these
//! digests. All of it is a cache: an image that is incomplete or unreadable is pulled again.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, WeakShared};
use meros_proto::image_name::ImageName;
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::sync::lock;
use meros_runtime::whole_file;
use tokio::sync::{OwnedRwLockWriteGuard, RwLock};
use tracing::{info, warn};

use crate::credentials::Credentials;
use crate::digest::Digest;
use crate::documents::{CONFIGS, MANIFESTS};
use crate::image::Image;
use crate::layer::LayerFormat;
use crate::manifest::ImageConfig;
use crate::proofs::PROOFS;
use crate::pull::{DOWNLOADS, LAYERS, Puller, STAGING};
use crate::request::PullRequest;
use crate::settings::Settings;
use crate::tree;

const NAMES: &str = "names.json";

/// The images of one agent.
#[derive(Debug)]
pub struct Store {
    puller: Arc<Puller>,
    index: Mutex<Index>,
    /// Held while `names.json` is written, so that lookups don't wait for the disk.
    saving: Mutex<()>,
    /// Shared by pulls, whose layers belong to no image yet.
    pruning: Arc<RwLock<()>>,
}

type RunningPull = WeakShared<BoxFuture<'static, Result<Arc<Image>, String>>>;

#[derive(Debug, Default)]
struct Index {
    names: BTreeMap<String, Digest>,
    images: HashMap<Digest, Arc<Image>>,
    pulls: HashMap<(String, Option<Credentials>, bool), RunningPull>,
}

impl Store {
    /// Opens or creates the store for a format below `directory`. Blocks.
    ///
    /// # Errors
    /// The directory can't be used.
    pub fn open(
        directory: &Path,
        settings: Settings,
        format: LayerFormat,
    ) -> io::Result<Arc<Self>> {
        let backend = if format.overlay { "overlay" } else { "copy" };
        let owner = match (format.id_offset, format.subordinate_ids) {
            (Some(id), _) => id.to_string(),
            (None, Some((uid, gid))) => format!("rootless-{uid}-{gid}"),
            (None, None) => "rootless".to_owned(),
        };
        let directory = directory.join(format!("v1-{backend}-{owner}"));
        tree::remove(&directory.join(STAGING))?;
        for name in [CONFIGS, MANIFESTS, LAYERS, DOWNLOADS, STAGING, PROOFS] {
            // Users of the host must not reach the setuid programs of images.
            fs::DirBuilder::new().recursive(true).mode(0o700).create(directory.join(name))?;
        }
        let load = |entry: fs::DirEntry| {
            let bytes = fs::read(entry.path()).ok()?;
            let image = Image::new(
                Digest::of(&bytes),
                ImageConfig::parse(&bytes).ok()?,
                &directory.join(LAYERS),
            );
            image
                .layers
                .iter()
                .all(|layer| layer.exists())
                .then(|| (image.id.clone(), Arc::new(image)))
        };
        let index = Index {
            images: fs::read_dir(directory.join(CONFIGS))?.flatten().filter_map(load).collect(),
            names: serde_json::from_slice(&fs::read(directory.join(NAMES)).unwrap_or_default())
                .unwrap_or_default(),
            pulls: HashMap::new(),
        };
        let puller = Arc::new(Puller::new(directory, settings, format));
        Ok(Arc::new(Self {
            puller,
            index: Mutex::new(index),
            saving: Mutex::default(),
            pruning: Arc::default(),
        }))
    }

    /// How its layers are stored.
    pub fn format(&self) -> LayerFormat {
        self.puller.format
    }

    /// The parent of all layers.
    pub fn layers_directory(&self) -> PathBuf {
        self.puller.directory.join(LAYERS)
    }

    /// The image that an earlier agent started a container from, perhaps with another format. Blocks.
    pub fn by_id(&self, id: &Digest) -> Option<Arc<Image>> {
        if let Some(image) = self.index().images.get(id) {
            return Some(Arc::clone(image));
        }
        let mut formats = fs::read_dir(self.puller.directory.parent()?).ok()?.flatten();
        formats.find_map(|format| {
            let config = fs::read(format.path().join(CONFIGS).join(id.hex())).ok()?;
            let config = ImageConfig::parse(&config).ok()?;
            Some(Arc::new(Image::new(id.clone(), config, &format.path().join(LAYERS))))
        })
    }

    /// The image, if the request needs no pull.
    pub fn cached(&self, request: &PullRequest) -> Option<Arc<Image>> {
        let index = self.index();
        // Asking the masters is cheap, and a job should run what was pushed last.
        let may_have_moved = request.name.is_of_cluster() && request.name.digest().is_none();
        let id = index.names.get(&request.key()).filter(|_| !request.force && !may_have_moved)?;
        index.images.get(id).cloned()
    }

    /// Returns the image. Concurrent calls share one pull, which ends when all of them are dropped.
    ///
    /// # Errors
    /// The reason, for users.
    pub async fn get(self: &Arc<Self>, request: &PullRequest) -> Result<Arc<Image>, String> {
        if let Some(image) = self.cached(request) {
            return Ok(image);
        }
        let failed = |error| format!("pull the image {}: {error}", request.name);
        let pull = {
            let key = (request.key(), request.credentials.clone(), request.is_confined);
            let pulls = &mut self.index().pulls;
            pulls.retain(|_, pull| pull.upgrade().is_some_and(|it| it.peek().is_none()));
            pulls.get(&key).and_then(WeakShared::upgrade).unwrap_or_else(|| {
                let pull = Arc::clone(self).pull(request.clone());
                let pull =
                    pull.map(|result| result.map_err(|error| error.to_string())).boxed().shared();
                pulls.extend(pull.downgrade().map(|weak| (key, weak)));
                pull
            })
        };
        pull.await.map_err(failed)
    }

    async fn pull(self: Arc<Self>, request: PullRequest) -> io::Result<Arc<Image>> {
        if self.lacks_headroom()? {
            self.prune_unless_pulling(&request.name).await?;
        }
        let pulling = Arc::clone(&self.pruning).read_owned().await;
        let (image, config) = match Arc::clone(&self.puller).pull(request.clone()).await {
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                // The next attempt may fit.
                drop(pulling);
                return self.prune_unless_pulling(&request.name).await.and(Err(error));
            }
            pulled => pulled?,
        };
        if self.lacks_headroom()? {
            self.puller.settings.peers.clear();
        }
        spawn_blocking(move || {
            let _pulling = pulling;
            self.add(&request, image, &config)
        })
        .await?
    }

    fn lacks_headroom(&self) -> io::Result<bool> {
        let disk = rustix::fs::statvfs(&self.puller.directory)?;
        let usable = disk.f_blocks.saturating_sub(disk.f_bfree) + disk.f_bavail;
        Ok((disk.f_bavail as f64) < usable as f64 * self.puller.settings.disk_headroom)
    }

    fn add(&self, request: &PullRequest, image: Image, config: &[u8]) -> io::Result<Arc<Image>> {
        info!(image = %request.name, id = %image.id, "image pulled");
        if request.platform.is_none() && !image.platform.is_native() {
            let platform = image.platform.to_string();
            warn!(image = %request.name, platform, "the image declares another platform than the host's");
        }
        let _saving = self.saving.lock();
        whole_file::replace(&self.config_file(&image), config, 0o600)?;
        let mut index = self.index();
        index.names.insert(request.key(), image.id.clone());
        let image = Arc::clone(index.images.entry(image.id.clone()).or_insert(Arc::new(image)));
        let names = serde_json::to_vec(&index.names)?;
        drop(index);
        whole_file::replace(&self.puller.directory.join(NAMES), &names, 0o600).map(|()| image)
    }

    /// Removes the images that no container uses, after the pulls in progress.
    ///
    /// # Errors
    /// Some files are left.
    pub async fn prune(self: &Arc<Self>, kept: Vec<ImageName>) -> io::Result<()> {
        let (store, lock) = (Arc::clone(self), Arc::clone(&self.pruning).write_owned().await);
        spawn_blocking(move || store.sweep(&kept, &lock)).await?
    }

    async fn prune_unless_pulling(self: &Arc<Self>, kept: &ImageName) -> io::Result<()> {
        let is_idle = self.pruning.try_write().is_ok();
        if is_idle { self.prune(vec![kept.clone()]).await } else { Ok(()) }
    }

    fn sweep(&self, kept: &[ImageName], _: &OwnedRwLockWriteGuard<()>) -> io::Result<()> {
        self.puller.settings.peers.clear();
        let (mut used, ids): (HashSet<PathBuf>, _) = {
            let Index { names, images, .. } = &mut *self.index();
            let kept = kept.iter().chain(&self.puller.settings.kept);
            let kept: HashSet<_> = kept.map(ImageName::canonical).collect();
            let is_kept = |key: &str| key.split(' ').next().is_some_and(|name| kept.contains(name));
            let kept: HashSet<_> = names.iter().filter(|it| is_kept(it.0)).map(|it| it.1).collect();
            images.retain(|id, image| Arc::strong_count(image) > 1 || kept.contains(id));
            names.retain(|_, id| images.contains_key(id));
            let files = |it: &Arc<Image>| [it.layers.clone(), vec![self.config_file(it)]].concat();
            (images.values().flat_map(files).collect(), images.keys().cloned().collect())
        };
        used.extend(self.puller.documents.manifests_of(ids));
        let items: HashSet<_> = used.iter().filter_map(|it| it.file_name()).collect();
        for proof in fs::read_dir(self.puller.directory.join(PROOFS))?.flatten().map(|it| it.path())
        {
            if proof.file_stem().is_none_or(|it| !items.contains(it)) {
                fs::remove_file(proof)?;
            }
        }
        // A crash must not leave half a layer under its name.
        let doomed = self.puller.directory.join(STAGING).join("pruned");
        tree::remove(&doomed)?;
        for name in [DOWNLOADS, MANIFESTS, CONFIGS, LAYERS] {
            let paths =
                fs::read_dir(self.puller.directory.join(name))?.flatten().map(|it| it.path());
            for path in paths.filter(|path| !used.contains(path)) {
                fs::rename(path, &doomed)?;
                tree::remove(&doomed)?;
            }
        }
        Ok(())
    }

    fn config_file(&self, image: &Image) -> PathBuf {
        self.puller.directory.join(CONFIGS).join(image.id.hex())
    }

    fn index(&self) -> MutexGuard<'_, Index> {
        lock(&self.index)
    }
}
