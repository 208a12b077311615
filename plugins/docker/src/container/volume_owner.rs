//! Gives persistent volumes to the user of a container, as the built-in runtime does.

use std::io::Read;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;

use meros_images::find_user;
use meros_plugin_api::container_runtime::{PersistentVolume, VolumeKind};

use super::Container;

/// An image may link its accounts to other files, as those of Nix do.
const LINKS_MAX: usize = 8;

impl Container {
    /// Call it between creation and start. A volume that belongs to another user than root stays as it is, since
    /// several tasks may share it.
    ///
    /// # Errors
    /// For the user.
    pub(super) async fn hand_over(&self, volumes: &[PersistentVolume]) -> Result<(), String> {
        let is_roots =
            |it: &&PersistentVolume| it.directory.metadata().is_ok_and(|it| it.uid() == 0);
        let volumes: Vec<_> = volumes
            .iter()
            .filter(|it| it.kind == VolumeKind::Agent && !it.read_only)
            .filter(is_roots)
            .collect();
        if volumes.is_empty() {
            return Ok(());
        }
        let Some((uid, gid)) = self.user_of(&self.name).await else { return Ok(()) };
        volumes.into_iter().try_for_each(|volume| {
            chown(&volume.directory, Some(uid), Some(gid)).map_err(|error| {
                format!(
                    "Failed to give the volume {:?} to user {uid}: {error}",
                    volume.container_path
                )
            })
        })
    }

    /// The user and group of the container with this name, unless it is root.
    pub(super) async fn user_of(&self, name: &str) -> Option<(u32, u32)> {
        let daemon = &self.context.daemon;
        let user = daemon.until_answered(|| daemon.inspect(name)).await.ok()?.config?.user;
        let user = user.filter(|it| !it.is_empty())?;
        let (passwd, group) =
            (self.read(name, "/etc/passwd").await, self.read(name, "/etc/group").await);
        // The daemon names an unknown user when it starts the container.
        let user = find_user(&user, &passwd, &group).ok()?;
        (user.uid != 0).then_some((user.uid, user.gid))
    }

    /// The beginning of a file of a container; empty if there is none.
    async fn read(&self, name: &str, path: &str) -> String {
        let (daemon, mut path, mut text) = (&self.context.daemon, path.to_owned(), Vec::new());
        for _ in 0..LINKS_MAX {
            let archive = daemon.until_answered(|| daemon.archive(name, &path)).await;
            let archive = archive.unwrap_or_default();
            let mut archive = tar::Archive::new(&archive[..]);
            let entry = archive.entries().ok().and_then(|mut all| all.next()?.ok());
            let Some(mut entry) = entry else { break };
            let Ok(Some(target)) = entry.link_name() else {
                // What was read before an error is used.
                let _ = entry.read_to_end(&mut text);
                break;
            };
            path = Path::new(&path).with_file_name("").join(target).to_string_lossy().into_owned();
        }
        String::from_utf8_lossy(&text).into_owned()
    }
}
