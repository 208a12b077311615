//! What makes a volume a path of the host: one file for each kind of storage.

mod csi;
mod directory;
mod host_path;
mod nfs;
mod plugin;

use std::path::Path;
use std::time::Duration;

use futures_util::future::BoxFuture;
use meros_volumes::Storage;

use super::folder::Record;
use super::state::{Drivers, Opened, Volumes};

/// How long a mount or a plugin's answer may take.
const STEP_WAIT_MAX: Duration = Duration::from_secs(60);

/// Its error is for the user.
pub(super) type Step<'a, T> = BoxFuture<'a, Result<T, String>>;

/// The steps of one volume. Each may be repeated, and only [`Driver::delete`] runs without a claim.
pub(super) trait Driver: Send + Sync {
    /// Follows each claim. Creates the storage of a new volume; any other's must exist.
    fn create<'a>(&'a self, _: &'a Creation) -> Step<'a, Scope> {
        Box::pin(async { Ok(Scope::Host) })
    }

    /// Whether [`Driver::mount`] has to be undone. Then the agent's containers share one mount.
    fn has_mounts(&self) -> bool {
        false
    }

    fn mount(&self) -> Step<'_, Opened>;

    /// Also follows a mount that has failed, or that a reboot has ended.
    fn unmount(&self) -> Step<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    /// Comes between the unmount and the release of the claim, and may need the leader.
    fn detach(&self) -> Step<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    /// Deletes the data, if it is the driver's own.
    fn delete(&self) -> Step<'_, ()> {
        Box::pin(async { Ok(()) })
    }
}

/// What a claim has found.
#[derive(Debug)]
pub(super) struct Creation {
    /// No task has had the volume.
    pub(super) is_new: bool,
    pub(super) is_shared: bool,
    /// The task may have a Docker volume of the same name.
    pub(super) may_adopt: bool,
    /// Earlier tasks like it had Docker's volumes, so it can't start without the daemon's answer.
    pub(super) needs_daemon: bool,
    /// The volume asks for that, and the task could do it with a mount of the host's path too.
    pub(super) creates_path: bool,
    /// The ids of removed volumes of the same name.
    pub(super) removed: Vec<String>,
}

/// Where a volume's data can be reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    Host,
    Global,
}

impl Drivers {
    pub(super) fn of<'a>(
        &'a self,
        volumes: &'a Volumes,
        record: &'a Record,
    ) -> Result<Box<dyn Driver + 'a>, String> {
        let folder = &volumes.folder;
        Ok(match record.spec.storage()? {
            Storage::Csi => Box::new(csi::Csi { volumes, record }),
            Storage::Directory => {
                Box::new(directory::Directory { folder, record, runtimes: &self.runtimes })
            }
            Storage::HostPath(path) => Box::new(host_path::HostPath(path)),
            Storage::Nfs { file_system, device, options } => {
                let point = folder.mount_point(&record.id);
                Box::new(nfs::Nfs { file_system, device, options, point })
            }
            Storage::Plugin(name) => {
                Box::new(plugin::Plugin { name, record, directory: self.plugins_dir.as_deref() })
            }
        })
    }
}

/// Doesn't touch the path, whose server may hang.
async fn is_mount_point(path: &Path) -> Result<bool, String> {
    let table = tokio::fs::read("/proc/self/mountinfo").await.map_err(|it| it.to_string())?;
    let escaped = path.to_string_lossy().replace('\\', "\\134").replace(' ', "\\040");
    Ok(String::from_utf8_lossy(&table).lines().any(|it| it.split(' ').nth(4) == Some(&escaped)))
}
