//! Gives persistent volumes to the user of a container, as the built-in runtime does.

use std::io::Read;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;

use meros_images::find_user;
use meros_plugin_api::container_runtime::PersistentVolume;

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
        let volumes: Vec<_> = volumes.iter().filter(|it| !it.read_only).filter(is_roots).collect();
        if volumes.is_empty() {
            return Ok(());
        }
        let user = self.inspect().await.ok().and_then(|found| found.config?.user);
        let Some(user) = user.filter(|it| !it.is_empty()) else { return Ok(()) };
        let (passwd, group) = (self.read("/etc/passwd").await, self.read("/etc/group").await);
        // The daemon names an unknown user when it starts the container.
        let Ok(user) = find_user(&user, &passwd, &group) else { return Ok(()) };
        volumes.into_iter().filter(|_| user.uid != 0).try_for_each(|volume| {
            chown(&volume.directory, Some(user.uid), Some(user.gid)).map_err(|error| {
                format!(
                    "Failed to give the volume {:?} to user {}: {error}",
                    volume.container_path, user.uid
                )
            })
        })
    }

    /// The beginning of a file of the container; empty if there is none.
    async fn read(&self, path: &str) -> String {
        let (daemon, mut path, mut text) = (&self.context.daemon, path.to_owned(), Vec::new());
        for _ in 0..LINKS_MAX {
            let archive = daemon.until_answered(|| daemon.archive(&self.name, &path)).await;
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
