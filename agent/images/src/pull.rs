//! Brings the missing layers of one image into the store.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, Weak};

use futures_util::{StreamExt, TryStreamExt, stream};
use reqwest::{Client, Url};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

use crate::archive::Archive;
use crate::budget::Budget;
use crate::credentials::RegistryAuth;
use crate::decompress;
use crate::digest::{Digest, HashingReader};
use crate::image::Image;
use crate::manifest::{Descriptor, ImageConfig};
use crate::name::ImageName;
use crate::registry::{self, Repository};
use crate::settings::{Settings, Source};
use crate::unpack::{LayerFormat, Unpacker};

/// As in Docker.
const PARALLEL_DOWNLOADS: usize = 3;

pub(crate) const LAYERS: &str = "layers";
/// Kept across restarts, so that downloads resume.
pub(crate) const DOWNLOADS: &str = "downloads";
pub(crate) const STAGING: &str = "staging";

#[derive(Debug)]
pub(crate) struct Puller {
    pub(crate) directory: PathBuf,
    pub(crate) settings: Settings,
    pub(crate) format: LayerFormat,
    client: OnceLock<Client>,
    /// Images that share a layer wait for one download of it.
    layer_locks: Mutex<HashMap<PathBuf, Weak<Mutex<()>>>>,
}

/// An image, and its layers that this pull has to provide.
struct Plan {
    image: Image,
    diff_ids: Vec<Digest>,
    missing: Vec<(usize, OwnedMutexGuard<()>)>,
}

impl Puller {
    pub(crate) fn new(directory: PathBuf, settings: Settings, format: LayerFormat) -> Self {
        Self { directory, settings, format, client: OnceLock::new(), layer_locks: Mutex::default() }
    }

    /// Returns the image and the text of its configuration. Dropping the future cancels the pull.
    pub(crate) async fn pull(
        self: Arc<Self>,
        name: ImageName,
        auth: Option<RegistryAuth>,
    ) -> io::Result<(Image, Vec<u8>)> {
        let cancelled = CancellationToken::new();
        let _cancel = cancelled.clone().drop_guard();
        let budget =
            || Budget::new(&self.directory, self.settings.image_bytes_max, cancelled.clone());
        let (packed, unpacked) = (budget(), budget());
        match self.settings.source_of(&name)? {
            Source::Directory(directory) => {
                let staging = self.directory.join(STAGING);
                let find = move || {
                    let archive = Archive::find(&directory, &name, &staging, &packed)?;
                    archive.resolve(&name).map(|found| (archive, found))
                };
                let (archive, (config, layers)) = spawn_blocking(find).await??;
                let plan = self.plan(&config, layers.len()).await?;
                let unpack =
                    move || self.unpack(plan, &unpacked, |index| archive.open(&layers[index]));
                Ok((spawn_blocking(unpack).await??, config))
            }
            Source::Registry(url) => {
                let mut repository = self.connect(url, &name, auth).await;
                let mut resolved = repository.resolve(&name).await;
                // A mirror has `library/nginx`; a private registry that Mesos used has `nginx`.
                if resolved.is_err()
                    && self.settings.default_source.is_some()
                    && !name.to_pull().0.contains('/')
                {
                    name.to_pull().0.clone_into(&mut repository.name);
                    resolved = repository.resolve(&name).await.or(resolved);
                }
                let (config, layers) = resolved?;
                let plan = self.plan(&config, layers.len()).await?;
                let files = self.download(&repository, &plan, &layers, packed).await?;
                let unpack = move || {
                    self.unpack(plan, &unpacked, |index| {
                        take_verified(&files[index], &layers[index])
                    })
                };
                Ok((spawn_blocking(unpack).await??, config))
            }
        }
    }

    async fn connect(&self, url: Url, name: &ImageName, auth: Option<RegistryAuth>) -> Repository {
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let is_local = host == "localhost" || host.parse().is_ok_and(|it: IpAddr| it.is_loopback());
        let is_insecure = self.settings.insecure_registries.iter().any(|it| it == url.authority());
        let allows_http = !name.is_of_default_registry() && (is_local || is_insecure);
        let client = self.client.get_or_init(|| registry::client(self.settings.stall_timeout));
        Repository::connect(client.clone(), url, allows_http, name.repository(), auth).await
    }

    /// Locks from the lowest layer up. Chain ids form a tree, so that can't deadlock.
    async fn plan(&self, config: &[u8], layer_count: usize) -> io::Result<Plan> {
        let parsed = ImageConfig::parse(config)?;
        let diff_ids = parsed.rootfs.diff_ids.clone();
        if diff_ids.len() != layer_count {
            return Err(io::Error::other(
                "its manifest and configuration differ in the number of layers",
            ));
        }
        let image = Image::new(Digest::of(config), parsed, &self.directory.join(LAYERS));
        let mut missing = Vec::new();
        for (index, layer) in image.layers.iter().enumerate() {
            let mut locks = self.layer_locks.lock().await;
            locks.retain(|_, lock| lock.strong_count() > 0);
            let lock = locks.get(layer).and_then(Weak::upgrade).unwrap_or_default();
            locks.insert(layer.clone(), Arc::downgrade(&lock));
            drop(locks);
            let guard = lock.lock_owned().await;
            missing.extend((!layer.exists()).then_some((index, guard)));
        }
        Ok(Plan { image, diff_ids, missing })
    }

    async fn download(
        &self,
        repository: &Repository,
        plan: &Plan,
        layers: &[Descriptor],
        budget: Budget,
    ) -> io::Result<Vec<PathBuf>> {
        let file = |(layer, blob): (&PathBuf, &Descriptor)| {
            let name = layer.file_name().unwrap_or_default();
            self.directory.join(DOWNLOADS).join(name).with_extension(blob.digest.hex())
        };
        let files: Vec<PathBuf> = plan.image.layers.iter().zip(layers).map(file).collect();
        let missing: Vec<usize> = plan.missing.iter().map(|(index, _)| *index).collect();
        if let Some(bytes) =
            missing.iter().map(|index| layers[*index].size).reduce(u64::saturating_add)
        {
            budget.spend(bytes)?;
        }
        let download = |index: usize| repository.download(&layers[index], &files[index]);
        stream::iter(missing).map(Ok).try_for_each_concurrent(PARALLEL_DOWNLOADS, download).await?;
        Ok(files)
    }

    fn unpack<R: Read>(
        &self,
        plan: Plan,
        budget: &Budget,
        open: impl Fn(usize) -> io::Result<R>,
    ) -> io::Result<Image> {
        let Plan { image, diff_ids, missing } = plan;
        let unpack = |index: usize| {
            let staged = tempfile::tempdir_in(self.directory.join(STAGING))?;
            let mut tar = HashingReader::new(budget.reader(decompress::reader(open(index)?)?));
            let (root, lower) = (staged.path(), &image.layers[..index]);
            Unpacker { root, lower, format: self.format, budget }.unpack(&mut tar)?;
            tar.verify(&diff_ids[index])?;
            rustix::fs::syncfs(File::open(root)?)?;
            fs::rename(root, &image.layers[index])
        };
        for (index, _lock) in missing {
            crate::owner::act(|| unpack(index)).map_err(|error| {
                io::Error::new(error.kind(), format!("layer {}: {error}", index + 1))
            })?;
        }
        Ok(image)
    }
}

/// Removes the download, so that a corrupt one isn't resumed.
fn take_verified(download: &Path, blob: &Descriptor) -> io::Result<File> {
    let (checked, file) = (File::open(download)?, File::open(download)?);
    fs::remove_file(download)?;
    HashingReader::new(checked).verify(&blob.digest).map(|()| file)
}
