//! Gives names to the volumes that would end with the container, so that its successor gets them.
//!
//! The daemon still creates and fills them, so they stay on its disk, and an agent without root can have them deleted.

use std::collections::BTreeSet;
use std::io;
use std::path::{Component, Path, PathBuf};

use bollard::models::{ContainerCreateBody, Mount, MountType};
use meros_images::{KEPT_VOLUMES_MAX, VolumeFolder};
use meros_plugin_api::container_runtime::ContainerLaunch;
use meros_volumes::{Writer, expected_database, named_data_directory};

use super::Container;
use super::new_volumes::blocking;
use crate::daemon::Refusal;
use crate::request::Request;

impl Container {
    /// Is refused like the container itself if the daemon lacks the image.
    pub(super) async fn keep_image_volumes(
        &self,
        launch: &ContainerLaunch,
        request: &mut Request,
    ) -> Result<(), Refusal> {
        let Some(folder) = launch.image_volumes.clone().map(VolumeFolder) else { return Ok(()) };
        let (daemon, image) =
            (&self.context.daemon, request.body.image.as_deref().unwrap_or_default());
        let repository = Writer::repository_of(image);
        let image = daemon.until_answered(|| daemon.image_config(image)).await?;
        let (paths, id) =
            (anonymous(&request.body, &image.volumes.unwrap_or_default()), self.id.clone());
        if paths.is_empty() {
            return Ok(());
        }
        let beside_volume =
            paths.iter().find(|path| is_database_within_volume(launch, &repository, path));
        let beside_volume = beside_volume.cloned();
        let record = move || {
            // An instance that has its files there already goes on with them.
            if let Some(path) = beside_volume
                && folder.files_for(&path, Path::new(""))?.is_none()
            {
                return Err(io::Error::other(format!(
                    "Docker would keep the database in the image's VOLUME {0}, and not in the volume that is \
                     mounted above it. Remove the app, and create it with a new volume at {0}",
                    path.display()
                )));
            }
            let mount = |path: &PathBuf| {
                folder.add_path(path)?;
                Ok(Mount {
                    typ: Some(MountType::VOLUME),
                    source: Some(folder.docker_volume(&id, path)?),
                    target: Some(path.to_string_lossy().into_owned()),
                    ..Mount::default()
                })
            };
            folder.take(&id)?;
            paths.iter().take(KEPT_VOLUMES_MAX).map(mount).collect::<io::Result<Vec<_>>>()
        };
        let failed = |why| Refusal::new(500, format!("keep the volumes of its image: {why}"));
        let mounts = blocking(record).await.map_err(failed)?;
        request
            .body
            .host_config
            .get_or_insert_default()
            .mounts
            .get_or_insert_default()
            .extend(mounts);
        Ok(())
    }
}

/// Backups and moves of that volume would lack the database.
fn is_database_within_volume(launch: &ContainerLaunch, repository: &str, path: &Path) -> bool {
    let mut writable = launch.volumes.iter().filter(|volume| !volume.read_only);
    expected_database(repository, &path.to_string_lossy(), &[], &[]).is_some()
        && named_data_directory(repository, &launch.env, &[])
            .is_none_or(|it| Path::new(it).starts_with(path))
        && writable.any(|volume| {
            volume.container_path.is_absolute() && path.starts_with(&volume.container_path)
        })
}

/// The paths at which the daemon would make a plain volume without a name.
fn anonymous(body: &ContainerCreateBody, of_image: &[String]) -> BTreeSet<PathBuf> {
    let host = body.host_config.clone().unwrap_or_default();
    if host.volume_driver.is_some() || host.volumes_from.is_some() {
        return BTreeSet::new();
    }
    let binds = host.binds.iter().flatten().filter_map(|it| it.split(':').nth(1));
    let mounts = host.mounts.iter().flatten().filter_map(|it| it.target.as_deref());
    let in_memory = host.tmpfs.iter().flatten().map(|it| it.0.as_str());
    let taken =
        BTreeSet::from_iter(binds.chain(mounts).chain(in_memory).chain(["/"]).map(Path::new));
    let all = of_image.iter().chain(body.volumes.iter().flatten()).map(Path::new);
    all.filter(|it| it.is_absolute() && it.components().all(|it| it != Component::ParentDir))
        .filter(|it| !taken.contains(it))
        .map(|it| it.components().collect())
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_paths_without_a_mount_of_the_task_are_kept() {
        let of_image = ["/data/", "/", "relative", "/a/../b"].map(str::to_owned);
        for (host, expected) in [
            (json!({}), &["/data", "/own"][..]),
            (json!({"Binds": ["db:/data:ro"]}), &["/own"]),
            (json!({"Mounts": [{"Target": "/data"}], "Tmpfs": {"/own/": ""}}), &[]),
            (json!({"VolumesFrom": ["other"]}), &[]),
        ] {
            let (host_config, volumes) =
                (serde_json::from_value(host).unwrap(), Some(vec!["/own".into()]));
            let body = ContainerCreateBody { volumes, host_config, ..Default::default() };
            assert_eq!(anonymous(&body, &of_image), expected.iter().map(PathBuf::from).collect());
        }
    }
}
