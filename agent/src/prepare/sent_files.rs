//! Gives a container its own copy of files that were sent to the cluster, such as a Compose project's, or
//! merges them into one of its volumes.
//!
//! The copies are outside the sandbox, where a task could replace one with a link that a Docker daemon would follow.
//! A copy that may hold data goes to the next task of the instance, as do all writable ones of a container that keeps
//! its own files.

use std::fs::{self, File};
use std::io::{self, BufReader};
use std::os::unix::fs::lchown;
use std::path::{Path, PathBuf};

use futures_util::future::BoxFuture;
use meros_agent_containers::additions::{AddedFile, Additions, Mount};
use meros_agent_containers::containerizer::LaunchSpec;
use meros_agent_containers::runtimes::Runtimes;
use meros_archive::{Root, Unpacking};
use meros_images::{ClusterRegistry, Digest, VolumeFolder, download_from_cluster, tree};
use meros_proto::containers::RuntimeKind;
use meros_proto::ids::ContainerId;
use meros_proto::labels::FILES;
use meros_proto::v1::container_info::Type;
use meros_runtime::private;
use meros_runtime::spawn::spawn_blocking;
use meros_volumes::SentFiles;
use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, UTIME_NOW};
use tokio_util::sync::CancellationToken;

use super::hook::{Hook, Job};
use super::merged_volume::MergedVolume;

pub(crate) struct FileCopies {
    /// It has a folder for each container.
    pub(crate) folder: PathBuf,
    pub(crate) registry: ClusterRegistry,
    pub(crate) runtimes: Runtimes,
    /// The value of `--userns-remap`.
    pub(crate) id_offset: Option<u32>,
}

impl Hook for FileCopies {
    fn prepare<'a>(
        &'a self,
        job: &'a Job,
        additions: &'a mut Additions,
        stop: &'a CancellationToken,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let Some(label) = job.spec.labels.iter().find(|it| it.key() == FILES) else {
                return Ok(());
            };
            for (index, sent) in SentFiles::parse_all(label.value())?.into_iter().enumerate() {
                let place = self.folder_of(&job.spec.container).join(index.to_string());
                let failed = |error| format!("get the files for {:?}: {error}", sent.target);
                if sent.merge {
                    let merged = self.merge(&sent, place, &job.spec, &mut additions.mounts, stop);
                    merged.await.map_err(failed)?;
                    continue;
                }
                let copied = match folder_for_copy(&sent, &job.spec) {
                    Some(folder) => self.kept_copy(&sent, place, folder, &job.spec, stop).await,
                    None => self.copy(&sent, place, self.owner(&job.spec), stop).await,
                };
                let source = copied.map_err(failed)?;
                let (container_path, read_only) = (sent.target, sent.read_only);
                additions.files.push(AddedFile { source, container_path, read_only });
            }
            Ok(())
        })
    }

    fn release<'a>(&'a self, container: &'a ContainerId) -> BoxFuture<'a, io::Result<()>> {
        let folder = self.folder_of(container);
        Box::pin(async move {
            if folder.exists() {
                spawn_blocking(move || tree::remove(&folder)).await?
            } else {
                Ok(())
            }
        })
    }

    fn left(&self) -> Vec<ContainerId> {
        let entries = fs::read_dir(&self.folder).into_iter().flatten().flatten();
        entries.filter_map(|it| ContainerId::parse(it.file_name().to_str()?).ok()).collect()
    }
}

impl FileCopies {
    fn folder_of(&self, container: &ContainerId) -> PathBuf {
        self.folder.join(container.as_str())
    }

    /// The host's id of the container's root, unless that is the agent's own.
    fn owner(&self, spec: &LaunchSpec) -> Option<u32> {
        let info = spec.info.as_deref()?;
        let is_in_built_in_image = match info.r#type() {
            Type::Docker => self.runtimes.get(RuntimeKind::Docker).is_none(),
            _ => info.mesos.iter().any(|it| it.image.is_some()),
        };
        self.id_offset.filter(|_| is_in_built_in_image && !spec.is_exempt_from_remapping())
    }

    async fn merge(
        &self,
        sent: &SentFiles,
        place: PathBuf,
        spec: &LaunchSpec,
        mounts: &mut [Mount],
        stop: &CancellationToken,
    ) -> io::Result<()> {
        // The agent would write there with its own rights.
        let mut own = mounts.iter_mut().filter(|it| !it.is_host_path);
        let mount = own.find(|it| it.container_path == sent.target);
        let mount = mount.ok_or_else(|| io::Error::other("no volume is mounted there"))?;
        let volume = MergedVolume {
            directory: mount.source.clone(),
            is_new: mount.seed.take().is_some(),
            version: sent.digest.clone(),
            owner: self.owner(spec),
        };
        let same = volume.clone();
        if spawn_blocking(move || same.is_current()).await? {
            return Ok(());
        }
        let (source, container) =
            (self.copy(sent, place, None, stop).await?, spec.container.clone());
        spawn_blocking(move || volume.merge(&source, &container).and(tree::remove(&source))).await?
    }

    /// The copy that the container's predecessor had, or else a new one that its successor will get.
    async fn kept_copy(
        &self,
        sent: &SentFiles,
        place: PathBuf,
        folder: VolumeFolder,
        spec: &LaunchSpec,
        stop: &CancellationToken,
    ) -> io::Result<PathBuf> {
        let (kept, container) =
            (folder.copy_of_sent(&sent.digest, &sent.target), spec.container.clone());
        let top = kept.join(SentFiles::TOP);
        let same = folder.clone();
        spawn_blocking(move || same.take(&container)).await??;
        if !kept.try_exists()? {
            self.copy(sent, place.clone(), self.owner(spec), stop).await?;
            let target = sent.may_hold_data().then(|| sent.target.clone());
            spawn_blocking(move || keep(&folder, &place, &kept, target.as_deref())).await??;
        }
        Ok(top)
    }

    /// Returns what is to be mounted.
    async fn copy(
        &self,
        sent: &SentFiles,
        place: PathBuf,
        owner: Option<u32>,
        stop: &CancellationToken,
    ) -> io::Result<PathBuf> {
        let (digest, download) =
            (Digest::try_from(sent.digest.clone())?, place.with_extension("tar"));
        private::make_folder(&self.folder)?;
        private::make_folder(place.parent().expect("it is in its container's folder"))?;
        let archive = download_from_cluster(&self.registry, (&sent.namespace, &digest), &download);
        let archive =
            stop.run_until_cancelled(archive).await.ok_or(io::ErrorKind::Interrupted)??;
        spawn_blocking(move || unpack(archive, &place, owner)).await?
    }
}

/// Where the container's successor finds its copy. `None`: the copy ends with the container.
fn folder_for_copy(sent: &SentFiles, spec: &LaunchSpec) -> Option<VolumeFolder> {
    match sent.may_hold_data() {
        true => spec.image_volumes.clone().map(VolumeFolder),
        false => spec.folder_for_own_files().filter(|_| !sent.read_only),
    }
}

/// Moves the new copy at `place` to `kept`. `target` is where containers have it, if it may hold data.
fn keep(folder: &VolumeFolder, place: &Path, kept: &Path, target: Option<&str>) -> io::Result<()> {
    if let Some(target) = target {
        let top = place.join(SentFiles::TOP);
        folder.delete_unchanged_copies(target)?;
        VolumeFolder::mark_as_data(place, &top, target)?;
        // A file that differs only in its mode replaces nothing that the app has written.
        if let Some(earlier) = folder.copy_of_same_file(place, target)? {
            fs::set_permissions(earlier.join(SentFiles::TOP), top.metadata()?.permissions())?;
            return fs::rename(earlier, kept);
        }
    }
    // After a loss of power, the copy is whole or missing.
    rustix::fs::syncfs(File::open(place)?)?;
    fs::rename(place, kept)
}

fn unpack(archive: File, place: &Path, owner: Option<u32>) -> io::Result<PathBuf> {
    tree::remove(place)?;
    fs::create_dir(place)?;
    let path = place.to_string_lossy().into_owned();
    let unpacking = Unpacking { path, name: None, keeps_owners: false };
    meros_archive::unpack(&Root::Own, &unpacking, BufReader::new(archive))?;
    let top = place.join(SentFiles::TOP);
    if !fs::symlink_metadata(&top).is_ok_and(|it| it.is_dir() || it.is_file()) {
        return Err(io::Error::other(format!(
            "the archive has no file or folder {}",
            SentFiles::TOP
        )));
    }
    hand_over(&top, owner).map(|()| top)
}

/// The archive has no times. With a fixed one, caches and build tools would take a changed file for the old one.
fn hand_over(path: &Path, owner: Option<u32>) -> io::Result<()> {
    if fs::symlink_metadata(path)?.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| hand_over(&entry?.path(), owner))?;
    }
    lchown(path, owner, owner)?;
    let now = Timespec { tv_sec: 0, tv_nsec: UTIME_NOW };
    let times = Timestamps { last_access: now, last_modification: now };
    Ok(rustix::fs::utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
}
