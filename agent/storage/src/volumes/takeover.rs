//! Fills a new volume with the files that its task's predecessor had in an image's `VOLUME` at the same path.
//!
//! They are copied, so that a rollback finds them where they were. The volume then lacks what is written later, and
//! the task can't have it again.

use std::io;
use std::path::{Path, PathBuf};

use meros_agent_containers::additions::Mount;
use meros_agent_containers::containerizer::LaunchSpec;
use meros_archive::changes::Mirror;
use meros_images::{KeptFiles, Seed, VolumeFolder};
use meros_plugin_api::daemon_volumes::DaemonVolume;
use meros_proto::containers::RuntimeKind;
use tokio_util::sync::CancellationToken;

use super::state::Volumes;
use crate::trees::open_as_owner;

impl Volumes {
    /// Afterwards `mount` needs no seed if its volume has got the files.
    pub(super) async fn take_over(
        &self,
        spec: &LaunchSpec,
        mount: &mut Mount,
        stop: &CancellationToken,
    ) -> Result<(), String> {
        let Some(folder) = spec.image_volumes.clone().filter(|_| !mount.read_only) else {
            return Ok(());
        };
        let takeover = Takeover {
            folder: VolumeFolder(folder),
            path: Path::new(&mount.container_path).components().collect(),
            directory: mount.source.clone(),
        };
        let (same, is_new) = (takeover.clone(), mount.seed == Some(true));
        let original = match self.folder.run(move |_| same.find_original(is_new)).await? {
            None => return Ok(()),
            Some(KeptFiles::Directory(directory)) => directory,
            Some(KeptFiles::InDaemon(name)) => self.directory_in_daemon(&name).await?,
        };
        let (container, stop) = (spec.container.clone(), stop.clone());
        let copied = self.folder.run(move |_| takeover.copy(&original, container.as_str(), &stop));
        copied.await.map_err(|why| format!("take over the files of the image's VOLUME: {why}"))?;
        mount.seed = None;
        Ok(())
    }

    pub(super) async fn directory_in_daemon(&self, name: &str) -> Result<PathBuf, String> {
        let daemon = self.drivers.runtimes.get(RuntimeKind::Docker).and_then(|it| it.volumes());
        match daemon.ok_or("this agent doesn't use Docker")?.find_volume(name).await? {
            Some(DaemonVolume::Directory(directory)) => Ok(directory),
            _ => Err(format!("Docker's volume {name}, which has the app's files, can't be read")),
        }
    }
}

/// Its methods block.
#[derive(Clone)]
struct Takeover {
    folder: VolumeFolder,
    /// Where the container has the volume.
    path: PathBuf,
    directory: PathBuf,
}

impl Takeover {
    fn find_original(&self, is_new: bool) -> io::Result<Option<KeptFiles>> {
        if is_new {
            return self.folder.files_for(&self.path, &self.directory);
        }
        if self.folder.is_copy_outdated(&self.path, &self.directory)? {
            return Err(io::Error::other(
                "it has the files of an update that was undone, and the app has written others since. \
                 Remove the volume, or name another one",
            ));
        }
        Ok(None)
    }

    fn copy(&self, original: &Path, container: &str, stop: &CancellationToken) -> io::Result<()> {
        let Some(seed) = Seed::begin(&self.directory, container)? else { return Ok(()) };
        let open = |directory| {
            let stop = stop.clone();
            open_as_owner(directory, move || stop.is_cancelled())
        };
        Mirror::new(open(original)?, open(seed.path())?).copy_round()?;
        self.folder.set_copied(&self.path, &self.directory)?;
        seed.finish()
    }
}
