//! Gives a new volume of the cluster the files that the image has at its path.
//!
//! The container can't be created before the volume's directory exists. So a second one, which never starts, has the
//! seed mounted, and the daemon copies into it: it knows the owners, also for an agent without root.

use std::io;
use std::path::Path;
use std::time::Duration;

use bollard::models::{ContainerCreateBody, HostConfig};
use bytes::Bytes;
use meros_images::Seed;
use meros_plugin_api::container_runtime::{ContainerLaunch, PersistentVolume, VolumeKind};
use meros_plugin_api::daemon_access::{DaemonAccess, FileKind};
use meros_proto::ids::ContainerId;
use meros_runtime::spawn::spawn_blocking;
use tokio::io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt};
use tokio::sync::mpsc;

use super::Container;
use crate::daemon::Refusal;
use crate::labels;
use crate::removals::Removals;
use crate::request::{Request, container_name, existing};

/// The seed is mounted in this folder, under the name that its files have in the daemon's archive.
const SEEDS: &str = "/.meros-seed";
const PIECE_BYTES: usize = 256 << 10;

/// The second container, which is removed when this is dropped.
struct Copier<'a> {
    id: ContainerId,
    removals: &'a Removals,
}

impl Drop for Copier<'_> {
    fn drop(&mut self) {
        self.removals.remove_after(Duration::ZERO, container_name(&self.id));
    }
}

impl Container {
    /// Is refused like the container itself if the daemon lacks the image.
    pub(super) async fn seed_volumes(
        &self,
        launch: &ContainerLaunch,
        request: &Request,
    ) -> Result<(), Refusal> {
        for volume in &launch.volumes {
            let VolumeKind::New { copies } = volume.kind else { continue };
            let failed = |why: String| {
                Refusal::new(500, format!("fill the volume at {:?}: {why}", volume.container_path))
            };
            let (directory, id) = (volume.directory.clone(), self.id.clone());
            let begun = blocking(move || Seed::begin(&directory, id.as_str())).await;
            let Some(seed) = begun.map_err(failed)? else { continue };
            let daemon = &self.context.daemon;
            let image = request.body.image.as_deref().unwrap_or_default();
            daemon.until_answered(|| daemon.image_config(image)).await?;
            self.fill(&seed, volume, copies, (launch, request)).await.map_err(failed)?;
            blocking(|| seed.finish()).await.map_err(failed)?;
        }
        Ok(())
    }

    async fn fill(
        &self,
        seed: &Seed,
        volume: &PersistentVolume,
        copies: bool,
        of: (&ContainerLaunch, &Request),
    ) -> Result<(), String> {
        let (daemon, mut path) = (&self.context.daemon, volume.container_path.clone());
        let mut copier = self.create_copier(seed, &path, of).await?;
        let mut found = None;
        if copies && path.is_absolute() {
            found = daemon.find(&copier.id, &path.to_string_lossy()).await?;
        }
        if let Some(FileKind::Link(target)) = found {
            found = daemon.find(&copier.id, &target).await?;
            path = target.into();
            copier = self.create_copier(seed, &path, of).await?;
        }
        if found == Some(FileKind::Folder) && path.file_name().is_some() {
            return self.copy(&copier.id, &path, seed).await;
        }
        let Some(user) = self.user_of(&container_name(&copier.id)).await else { return Ok(()) };
        let folder = folder_archive(name_of(&path), user).map_err(|it| it.to_string())?;
        let (sender, archive) = mpsc::channel(1);
        // There is room for it.
        let _ = sender.try_send(folder);
        drop(sender);
        daemon.write_archive(&copier.id, SEEDS, archive).await
    }

    /// It has the labels of a container that no agent expects, so the next one removes it after a crash.
    async fn create_copier(
        &self,
        seed: &Seed,
        path: &Path,
        (launch, request): (&ContainerLaunch, &Request),
    ) -> Result<Copier<'_>, String> {
        static COUNT: std::sync::atomic::AtomicU64 = std::sync::atomic::AtomicU64::new(0);
        let number = COUNT.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let id = ContainerId::parse(&format!("{}-seed-{number}", self.id));
        let id = id.map_err(|it| it.to_string())?;
        let own = ContainerLaunch { container: id.clone(), ..launch.clone() };
        let target = Path::new(SEEDS).join(name_of(path)).to_string_lossy().into_owned();
        let body = ContainerCreateBody {
            image: request.body.image.clone(),
            user: request.body.user.clone(),
            entrypoint: Some(vec![SEEDS.to_owned()]),
            labels: Some(labels::of(&own, &self.context.instance, &[]).collect()),
            host_config: Some(HostConfig {
                mounts: Some(vec![existing(seed.path(), target, false)]),
                network_mode: Some("none".to_owned()),
                ..HostConfig::default()
            }),
            ..ContainerCreateBody::default()
        };
        let request = Request { name: container_name(&id), body, ..request.clone() };
        let (daemon, copier) =
            (&self.context.daemon, Copier { id, removals: &self.context.removals });
        match daemon.until_answered(|| daemon.create(&request)).await {
            // A conflict: an earlier request was carried out, but its answer was lost.
            Err(refusal) if !refusal.is_conflict() => Err(refusal.to_string()),
            _ => Ok(copier),
        }
    }

    /// Through a file, since the daemon locks a container while it packs.
    async fn copy(&self, copier: &ContainerId, path: &Path, seed: &Seed) -> Result<(), String> {
        let (daemon, path) = (&self.context.daemon, path.to_string_lossy());
        let text = |error: io::Error| error.to_string();
        let spool = seed.path().with_extension("tar");
        let mut options = tokio::fs::File::options();
        options.read(true).write(true).create(true).truncate(true);
        let mut file = options.open(&spool).await.map_err(text)?;
        tokio::fs::remove_file(spool).await.map_err(text)?;

        let (sender, mut pieces) = mpsc::channel::<Bytes>(4);
        let store = async {
            while let Some(piece) = pieces.recv().await {
                file.write_all(&piece).await.map_err(text)?;
            }
            file.flush().await.map_err(text)?;
            file.rewind().await.map_err(text)
        };
        tokio::try_join!(daemon.read_archive(copier, &path, sender), store)?;

        let (sender, pieces) = mpsc::channel(4);
        let load = async move {
            loop {
                let mut piece = Vec::with_capacity(PIECE_BYTES);
                let length = file.read_buf(&mut piece).await.map_err(text)?;
                if length == 0 || sender.send(piece.into()).await.is_err() {
                    return Ok(());
                }
            }
        };
        tokio::try_join!(daemon.write_archive(copier, SEEDS, pieces), load).map(drop)
    }
}

fn name_of(path: &Path) -> &Path {
    path.file_name().map_or(Path::new("root"), Path::new)
}

/// An archive of one empty folder.
fn folder_archive(name: &Path, (uid, gid): (u32, u32)) -> io::Result<Bytes> {
    let (mut archive, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
    header.set_entry_type(tar::EntryType::Directory);
    header.set_mode(0o755);
    header.set_size(0);
    header.set_uid(uid.into());
    header.set_gid(gid.into());
    archive.append_data(&mut header, name, io::empty())?;
    archive.into_inner().map(Bytes::from)
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    spawn_blocking(work).await.map_err(io::Error::other).flatten().map_err(|it| it.to_string())
}
