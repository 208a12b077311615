//! Deletes a [`VolumeFolder`]. If it had to last, its data goes to the trash.

use std::fs::File;
use std::io;
use std::path::Path;

use meros_agent_base::sandbox::look::aside;
use meros_agent_base::sandbox::removed_volumes;
use meros_agent_containers::runtimes::Runtimes;
use meros_archive::changes::{Mirror, Tree};
use meros_images::{VolumeFolder, owner, tree};
use meros_plugin_api::daemon_volumes::{DaemonVolume, DaemonVolumes};
use meros_proto::containers::RuntimeKind;
use meros_runtime::private;
use tracing::warn;

use crate::limits::host;

/// Moves the directories of a folder that had to last towards the trash. Blocks.
fn discard(folder: &VolumeFolder) -> io::Result<()> {
    if folder.trash_name().is_none() {
        return Ok(());
    }
    for (mount_point, directory) in folder.directories()? {
        // The named volumes, which have the trash, may be on a disk of their own.
        if !move_to_trash(folder, &mount_point, &directory)? {
            copy_to_trash(folder, &mount_point, &directory)?;
            tree::remove(&directory)?;
        }
    }
    Ok(())
}

pub(super) async fn delete(path: &Path, runtimes: &Runtimes) -> Result<(), String> {
    let folder = VolumeFolder(path.to_owned());
    let same = folder.clone();
    blocking(move || discard(&same)).await?;
    let names = folder.docker_volumes().map_err(|error| error.to_string())?;
    if !names.is_empty() {
        let daemon = runtimes.get(RuntimeKind::Docker).and_then(|runtime| runtime.volumes());
        remove_from_daemon(&folder, &*daemon.ok_or("this agent doesn't use Docker")?, names)
            .await?;
    }
    blocking(move || tree::remove(&folder.0)).await
}

/// The daemon keeps a volume for as long as an ended container has it. That must not delay the others' way to the trash.
async fn remove_from_daemon(
    folder: &VolumeFolder,
    daemon: &dyn DaemonVolumes,
    names: Vec<String>,
) -> Result<(), String> {
    let mut outcome = Ok(());
    for name in names {
        let removed = async {
            if folder.trash_name().is_none() || save_from_daemon(folder, daemon, &name).await? {
                daemon.remove_volume(&name).await?;
            }
            Ok(())
        };
        outcome = outcome.and(removed.await);
    }
    outcome
}

/// Returns whether the daemon's volume is no longer needed. Only root can read it, so another agent leaves it there.
/// After any other failure, such as a full disk, the folder stays for another attempt.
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
    let copy = move || {
        // The daemon keeps a volume for as long as an ended container has it, so this is repeated.
        let saved = folder.0.join(&name).with_extension("saved");
        if saved.try_exists()? {
            return Ok(true);
        }
        // No rename leads out of a daemon's folder, which is often a mount of its own.
        match copy_to_trash(&folder, &folder.path_of_docker_volume(&name), &directory) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                warn!(%error, name, "a volume can't go to the trash, and stays in the Docker daemon");
                Ok(false)
            }
            copied => copied.and_then(|()| File::create(saved)).map(|_| true),
        }
    };
    blocking(copy).await
}

fn copy_to_trash(folder: &VolumeFolder, mount_point: &str, directory: &Path) -> io::Result<()> {
    if owner::act(|| Ok(directory.read_dir()?.next().is_none()))? {
        return Ok(());
    }
    let copy = removed_volumes::place_for_copy(work_dir_of(folder), directory)?;
    let open = |path: &Path| {
        let copy = copy.clone();
        let is_short = move || host::disk(&copy).is_some_and(|(_, disk)| disk.is_short());
        let enter = |work: &mut dyn FnMut()| {
            owner::act(|| {
                work();
                Ok(())
            })
        };
        Tree::open(path, enter, Box::new(is_short))
    };
    let fill = || {
        private::make_folder(&copy)?;
        let on_its_disk = File::open(&copy)?;
        Mirror::new(open(directory)?, open(&copy)?).copy_round()?;
        rustix::fs::syncfs(on_its_disk)?;
        match move_to_trash(folder, mount_point, &copy)? {
            true => Ok(()),
            false => Err(io::Error::other("its copy can't be moved to the trash")),
        }
    };
    tree::remove(&copy)?;
    fill().and(tree::remove(&copy))
}

fn work_dir_of(folder: &VolumeFolder) -> &Path {
    folder.0.ancestors().nth(2).unwrap_or(&folder.0)
}

/// Returns whether `directory` was moved. A label ends with its task's name.
fn move_to_trash(folder: &VolumeFolder, mount_point: &str, directory: &Path) -> io::Result<bool> {
    let Some((role, label)) = folder.trash_name() else { return Ok(false) };
    let task = label.rsplit(' ').next().unwrap_or_default();
    removed_volumes::take(
        work_dir_of(folder),
        &role,
        &format!("image-{task}-{mount_point}"),
        directory,
    )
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
    use std::path::PathBuf;

    use meros_agent_base::work_dir;
    use meros_plugin_api::container_runtime::BoxFuture;

    use super::*;

    /// Has its volumes in this folder, and an ended container for each.
    struct BusyDaemon(PathBuf);

    impl DaemonVolumes for BusyDaemon {
        fn find_volume<'a>(
            &'a self,
            name: &'a str,
        ) -> BoxFuture<'a, Result<Option<DaemonVolume>, String>> {
            Box::pin(async move { Ok(Some(DaemonVolume::Directory(self.0.join(name)))) })
        }

        fn remove_volume<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<(), String>> {
            Box::pin(async { Err("the volume is in use".to_owned()) })
        }
    }

    #[tokio::test]
    async fn each_volume_of_a_daemon_goes_to_the_trash_once_although_none_can_be_removed_yet() {
        let top = tempfile::tempdir().unwrap();
        let folder = VolumeFolder(top.path().join(work_dir::IMAGE_VOLUMES).join("folder"));
        let (daemon, names) = (BusyDaemon(top.path().join("daemon")), ["earlier", "later"]);
        fs::create_dir_all(&folder.0).unwrap();
        folder.set_trash_name("shop", "instance 1 db").unwrap();
        for name in names {
            fs::create_dir_all(daemon.0.join(name).join(name)).unwrap();
        }
        for _ in 0..2 {
            let removed =
                remove_from_daemon(&folder, &daemon, names.map(str::to_owned).into()).await;
            assert_eq!(removed.unwrap_err(), "the volume is in use");
            let trash = removed_volumes::waiting(top.path());
            let copies = |name| trash.iter().filter(|it| it.path.join(name).exists()).count();
            assert_eq!(names.map(copies), [1, 1]);
        }
    }

    #[test]
    fn volumes_reach_a_trash_on_another_disk() {
        let (work_dir, disk) =
            (tempfile::tempdir().unwrap(), tempfile::tempdir_in("/dev/shm").unwrap());
        std::os::unix::fs::symlink(disk.path(), work_dir.path().join(work_dir::VOLUMES)).unwrap();
        let folder = VolumeFolder(work_dir.path().join(work_dir::IMAGE_VOLUMES).join("folder"));
        fs::create_dir_all(folder.0.join("0a/data/orders")).unwrap();
        folder.set_trash_name("shop", "instance 1 db").unwrap();
        discard(&folder).unwrap();
        let [removed] = &removed_volumes::waiting(work_dir.path())[..] else { panic!("one waits") };
        assert!(removed.path.join("orders").exists());
    }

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
