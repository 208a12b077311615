//! Deletes a [`VolumeFolder`]. If it had to last, its data goes to the trash.

use std::io;
use std::path::Path;

use meros_agent_base::sandbox::look::aside;
use meros_agent_base::sandbox::removed_volumes;
use meros_agent_containers::runtimes::Runtimes;
use meros_images::{VolumeFolder, tree};
use meros_plugin_api::daemon_volumes::{DaemonVolume, DaemonVolumes};
use meros_proto::containers::RuntimeKind;
use tracing::warn;

/// Moves the directories of a folder that had to last towards the trash. Blocks.
fn discard(folder: &VolumeFolder) -> io::Result<()> {
    for (mount_point, directory) in folder.directories()? {
        move_to_trash(folder, &mount_point, &directory)?;
    }
    Ok(())
}

pub(super) async fn delete(path: &Path, runtimes: &Runtimes) -> Result<(), String> {
    let folder = VolumeFolder(path.to_owned());
    let same = folder.clone();
    blocking(move || discard(&same)).await?;
    for name in folder.docker_volumes().map_err(|error| error.to_string())? {
        let daemon = runtimes.get(RuntimeKind::Docker).and_then(|runtime| runtime.volumes());
        let daemon = daemon.ok_or("this agent doesn't use Docker")?;
        if folder.trash_name().is_none() || save_from_daemon(&folder, &*daemon, &name).await? {
            daemon.remove_volume(&name).await?;
        } else {
            warn!(name, "a volume can't go to the trash, and stays in the Docker daemon");
        }
    }
    blocking(move || tree::remove(&folder.0)).await
}

/// Returns whether the daemon's volume has no data left. Only root can take it, and only on the same file system.
async fn save_from_daemon(
    folder: &VolumeFolder,
    daemon: &dyn DaemonVolumes,
    name: &str,
) -> Result<bool, String> {
    let directory = match daemon.find_volume(name).await? {
        Some(DaemonVolume::Directory(directory)) => directory,
        other => return Ok(other.is_none()),
    };
    let (folder, name) = (folder.clone(), name.to_owned());
    blocking(move || {
        let moved = move_to_trash(&folder, &folder.path_of_docker_volume(&name), &directory);
        Ok(moved.unwrap_or(false)
            || match directory.read_dir() {
                Ok(mut entries) => entries.next().is_none(),
                Err(error) => error.kind() == io::ErrorKind::NotFound,
            })
    })
    .await
}

/// Returns whether `directory` was moved. A label ends with its task's name.
fn move_to_trash(folder: &VolumeFolder, mount_point: &str, directory: &Path) -> io::Result<bool> {
    let (Some((role, label)), Some(work_dir)) = (folder.trash_name(), folder.0.ancestors().nth(2))
    else {
        return Ok(false);
    };
    let task = label.rsplit(' ').next().unwrap_or_default();
    removed_volumes::take(work_dir, &role, &format!("image-{task}-{mount_point}"), directory)
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    let done = aside("image volumes", work).await;
    done.ok_or("no thread could be started")?.map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use meros_agent_base::work_dir;

    use super::*;

    #[test]
    fn only_a_folder_that_had_to_last_has_volumes_for_the_trash() {
        let work_dir = tempfile::tempdir().unwrap();
        let folder = VolumeFolder(work_dir.path().join(work_dir::IMAGE_VOLUMES).join("folder"));
        fs::create_dir_all(folder.0.join("0a/data/orders")).unwrap();
        discard(&folder).unwrap();
        assert_eq!(removed_volumes::waiting(work_dir.path()), []);

        folder.set_trash_name("shop", "instance 1 db").unwrap();
        discard(&folder).unwrap();
        let [removed] = &removed_volumes::waiting(work_dir.path())[..] else { panic!("one waits") };
        assert_eq!([&removed.role, &removed.name], ["shop", "image-db"]);
        assert!(removed.path.join("orders").exists());
    }
}
