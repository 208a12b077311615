//! Brings the missing layers of one image into the store.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use futures_util::{StreamExt, TryStreamExt, stream};
use meros_plugin_api::pulls::Pull;
use meros_runtime::spawn::spawn_blocking;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio_util::sync::CancellationToken;

use crate::archive::Archive;
use crate::budget::Budget;
use crate::decompress;
use crate::digest::{Digest, HashingReader};
use crate::documents::Documents;
use crate::image::Image;
use crate::layer::{LayerFormat, Unpacker};
use crate::manifest::{Descriptor, ImageConfig, Selection};
use crate::proofs::Proofs;
use crate::registry::{Found, Search};
use crate::request::PullRequest;
use crate::settings::{Settings, Source};

/// As in Docker.
pub(crate) const PARALLEL_DOWNLOADS: usize = 3;

pub(crate) const LAYERS: &str = "layers";
/// Kept across restarts, so that downloads resume.
pub(crate) const DOWNLOADS: &str = "downloads";
pub(crate) const STAGING: &str = "staging";

#[derive(Debug)]
pub(crate) struct Puller {
    pub(crate) directory: PathBuf,
    pub(crate) settings: Arc<Settings>,
    pub(crate) format: LayerFormat,
    pub(crate) documents: Documents,
    /// Images that share a layer wait for one download of it.
    layer_locks: Mutex<HashMap<PathBuf, Weak<Mutex<()>>>>,
}

/// An image, and its layers that this pull has to provide.
struct Plan {
    image: Image,
    diff_ids: Vec<Digest>,
    missing: Vec<(usize, OwnedMutexGuard<()>)>,
    /// Of a confined pull, which also has to provide the layers that lack one.
    proofs: Option<Proofs>,
}

/// One pull, which threads that unpack share.
struct Job {
    request: PullRequest,
    progress: Pull,
    cancelled: CancellationToken,
}

/// An image, and the text of its configuration.
type Pulled = (Image, Vec<u8>);

impl Puller {
    pub(crate) fn new(directory: PathBuf, settings: Settings, format: LayerFormat) -> Self {
        let (documents, settings) = (Documents::new(&directory), Arc::new(settings));
        Self { directory, settings, format, documents, layer_locks: Mutex::default() }
    }

    /// Tries each source until one has provided the whole image. Dropping the future cancels the pull.
    pub(crate) async fn pull(self: Arc<Self>, request: PullRequest) -> io::Result<Pulled> {
        let progress = self.settings.pulls.begin(request.name.to_string());
        let job = Arc::new(Job { request, progress, cancelled: CancellationToken::new() });
        let _cancel = job.cancelled.clone().drop_guard();
        let mut search = Search::new(&self.settings, &job.request, &job.progress)?;
        while let Some(found) = search.next().await {
            let position = found.position;
            match self.pull_from(&found, &job).await {
                Err(error) if error.kind() != io::ErrorKind::StorageFull => {
                    search.reject(position, &error);
                }
                pulled => return pulled,
            }
        }
        let (mut reasons, mut kind) = (search.reasons(), io::ErrorKind::Other);
        if let Some(Source::Directory(directory)) = self.settings.replacement_for(&job.request.name)
        {
            match self.load_from(directory.clone(), &job).await {
                Ok(pulled) => return Ok(pulled),
                Err(error) => {
                    kind = error.kind();
                    reasons.insert(0, error.to_string());
                }
            }
        }
        Err(io::Error::new(kind, reasons.join("; ")))
    }

    async fn pull_from(self: &Arc<Self>, found: &Found<'_>, job: &Arc<Job>) -> io::Result<Pulled> {
        let mut selection = Selection::new(job.request.platform.clone());
        let proofs =
            job.request.is_confined.then(|| Proofs::new(&self.directory, &found.repository()));
        let (config, layers) =
            found.resolve(&mut selection, &self.documents, proofs.as_ref()).await?;
        let plan = self.plan(job, &config, layers.len(), &selection, proofs).await?;
        let files = self.download(job, found, &plan, &layers).await?;
        let (puller, job) = (Arc::clone(self), Arc::clone(job));
        let open = move |index: usize| take_verified(&files[index], &layers[index]);
        Ok((spawn_blocking(move || puller.unpack(&job, plan, open)).await??, config))
    }

    async fn load_from(self: &Arc<Self>, directory: PathBuf, job: &Arc<Job>) -> io::Result<Pulled> {
        let (staging, budget) = (self.directory.join(STAGING), self.budget(job));
        let PullRequest { name, platform, .. } = job.request.clone();
        let find = move || {
            let (archive, mut selection) =
                (Archive::find(&directory, &name, &staging, &budget)?, Selection::new(platform));
            archive.resolve(&name, &mut selection).map(|found| (archive, selection, found))
        };
        let (archive, selection, (config, layers)) = spawn_blocking(find).await??;
        let plan = self.plan(job, &config, layers.len(), &selection, None).await?;
        let (puller, job) = (Arc::clone(self), Arc::clone(job));
        let open = move |index: usize| archive.open(&layers[index]);
        Ok((spawn_blocking(move || puller.unpack(&job, plan, open)).await??, config))
    }

    /// Downloading and unpacking have one each.
    fn budget(&self, job: &Job) -> Budget {
        Budget::new(&self.directory, self.settings.image_bytes_max, job.cancelled.clone())
    }

    /// Locks from the lowest layer up. Chain ids form a tree, so that can't deadlock.
    async fn plan(
        &self,
        job: &Job,
        config: &[u8],
        layer_count: usize,
        selection: &Selection,
        proofs: Option<Proofs>,
    ) -> io::Result<Plan> {
        let parsed = ImageConfig::parse(config)?;
        selection.check(&parsed)?;
        let diff_ids = parsed.rootfs.diff_ids.clone();
        parsed.check_layer_count(layer_count)?;
        let image = Image::new(Digest::of(config), parsed, &self.directory.join(LAYERS));
        let mut missing = Vec::new();
        for (index, layer) in image.layers.iter().enumerate() {
            // A namespace's slow registry must not hold up the pulls of others.
            let key = proofs.as_ref().map_or_else(|| layer.clone(), |it| it.file(layer));
            let mut locks = self.layer_locks.lock().await;
            locks.retain(|_, lock| lock.strong_count() > 0);
            let lock = locks.get(&key).and_then(Weak::upgrade).unwrap_or_default();
            locks.insert(key, Arc::downgrade(&lock));
            drop(locks);
            let guard = lock.lock_owned().await;
            let is_usable = layer.exists() && proofs.as_ref().is_none_or(|it| it.has(layer));
            missing.extend((!is_usable).then_some((index, guard)));
        }
        job.progress.update(|it| {
            (it.layers, it.layers_unpacked, it.bytes, it.bytes_downloaded) =
                (missing.len(), 0, 0, 0);
        });
        Ok(Plan { image, diff_ids, missing, proofs })
    }

    async fn download(
        &self,
        job: &Job,
        repository: &Found<'_>,
        plan: &Plan,
        layers: &[Descriptor],
    ) -> io::Result<Vec<PathBuf>> {
        let file = |(layer, blob): (&PathBuf, &Descriptor)| {
            // A confined pull resumes only what came from its own repository.
            let own = plan.proofs.as_ref().map_or_else(|| layer.clone(), |it| it.file(layer));
            let name = own.file_name().unwrap_or_default().display();
            self.directory.join(DOWNLOADS).join(format!("{name}.{}", blob.digest.hex()))
        };
        let files: Vec<PathBuf> = plan.image.layers.iter().zip(layers).map(file).collect();
        let missing: Vec<usize> = plan.missing.iter().map(|(index, _)| *index).collect();
        if let Some(bytes) =
            missing.iter().map(|index| layers[*index].size).reduce(u64::saturating_add)
        {
            self.budget(job).spend(bytes)?;
            job.progress.update(|it| it.bytes = bytes);
        }
        let download = |index: usize| repository.download(&layers[index], &files[index]);
        stream::iter(missing).map(Ok).try_for_each_concurrent(PARALLEL_DOWNLOADS, download).await?;
        Ok(files)
    }

    fn unpack<R: Read>(
        &self,
        job: &Job,
        plan: Plan,
        open: impl Fn(usize) -> io::Result<R>,
    ) -> io::Result<Image> {
        let (Plan { image, diff_ids, missing, proofs }, budget) = (plan, &self.budget(job));
        let unpack = |index: usize| {
            let staged = tempfile::tempdir_in(self.directory.join(STAGING))?;
            let mut tar = HashingReader::new(budget.reader(decompress::reader(open(index)?)?));
            if image.layers[index].exists() {
                return tar.verify_layer(&diff_ids[index]);
            }
            let (root, lower) = (staged.path(), &image.layers[..index]);
            Unpacker::new(root, lower, self.format, budget).unpack(&mut tar)?;
            tar.verify(&diff_ids[index])?;
            rustix::fs::syncfs(File::open(root)?)?;
            // A pull from another repository may have been faster.
            let layer = &image.layers[index];
            fs::rename(root, layer)
                .or_else(|error| if layer.exists() { Ok(()) } else { Err(error) })
        };
        for (index, _lock) in missing {
            crate::owner::act(|| unpack(index)).map_err(|error| {
                io::Error::new(error.kind(), format!("layer {}: {error}", index + 1))
            })?;
            proofs.iter().try_for_each(|it| it.add(&image.layers[index]))?;
            job.progress.update(|it| it.layers_unpacked += 1);
        }
        Ok(image)
    }
}

/// Removes the download, so that a corrupt one isn't resumed.
pub(crate) fn take_verified(download: &Path, blob: &Descriptor) -> io::Result<File> {
    let (checked, file) = (File::open(download)?, File::open(download)?);
    fs::remove_file(download)?;
    HashingReader::new(checked).verify(&blob.digest).map(|()| file)
}
