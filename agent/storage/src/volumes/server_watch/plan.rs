//! Finds the databases that a container is about to get writable.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use meros_agent_containers::additions::Mount;
use meros_agent_containers::containerizer::LaunchSpec;
use meros_agent_core::messages::writable_host_path;
use meros_images::{VolumeFolder, owner};
use meros_volumes::{REDIS, expected_database, turns_on_redis_log};

use super::{Existing, ServerWatch, marker, modified};
use crate::volumes::databases::{Database, directories_of};
use crate::volumes::state::Volumes;
use crate::volumes::writers::{command_of, is_stateless, repository_of};

/// Stands for the path of a `VOLUME` that the latest image lacks.
const EARLIER_VOLUME: &str = "the VOLUME of its earlier image";

/// The writable folders of a container, before anybody has looked into them.
#[derive(Debug)]
pub struct Plan {
    pub(super) folders: Vec<Folder>,
    pub(super) turns_on_redis_log: bool,
}

#[derive(Debug)]
pub(super) struct Folder {
    pub(super) source: PathBuf,
    /// Where the container has it.
    pub(super) path: String,
    /// The container is expected to keep a database there.
    pub(super) is_for_database: bool,
    pub(super) allows_other_servers: bool,
    /// It is a `VOLUME` that the agent has kept of an earlier task.
    pub(super) is_of_image: bool,
}

impl Volumes {
    /// `None` if the container has no such folder, or no state. `mounts` are its volumes of the cluster.
    pub async fn plan_watch(&self, spec: &LaunchSpec, mounts: &[Mount]) -> Option<Plan> {
        if is_stateless(spec) {
            return None;
        }
        let kept = self.kept_image_volumes(spec).await;
        let (image, command) = (repository_of(spec), command_of(spec));
        let folder = |source: &Path, path: &str| Folder {
            source: source.to_owned(),
            path: path.to_owned(),
            is_for_database: expected_database(&image, path, &spec.env, &command).is_some(),
            allows_other_servers: false,
            is_of_image: false,
        };
        let of_host = spec.info.iter().flat_map(|info| &info.volumes).filter_map(|volume| {
            Some(folder(Path::new(writable_host_path(volume)?), volume.container_path()))
        });
        let of_cluster = mounts.iter().filter(|mount| !mount.read_only).map(|mount| Folder {
            allows_other_servers: self.writers.allows_other_servers(&mount.volume),
            ..folder(&mount.source, &mount.container_path)
        });
        let mut folders = Vec::from_iter(of_host.chain(of_cluster));
        // What a mount has taken the place of is outdated.
        let is_covered =
            |path: &str| folders.iter().any(|mount| Path::new(path).starts_with(&mount.path));
        let of_image = kept.iter().filter(|(path, _)| !is_covered(path));
        let of_image = Vec::from_iter(
            of_image.map(|(path, source)| Folder { is_of_image: true, ..folder(source, path) }),
        );
        folders.extend(of_image);
        (!folders.is_empty())
            .then(|| Plan { folders, turns_on_redis_log: turns_on_redis_log(&command) })
    }

    /// Each with its path in the latest container. Those that can't be read are left out.
    async fn kept_image_volumes(&self, spec: &LaunchSpec) -> Vec<(String, PathBuf)> {
        let Some(folder) = spec.image_volumes.clone().map(VolumeFolder) else { return Vec::new() };
        let listed = self.folder.run(move |_| {
            let names = folder.docker_volumes()?.into_iter();
            let in_daemon =
                Vec::from_iter(names.map(|name| (folder.path_of_docker_volume(&name), name)));
            Ok((folder.directories()?, in_daemon))
        });
        let (mut all, in_daemon) = listed.await.unwrap_or_default();
        for (path, name) in in_daemon {
            all.extend(self.directory_in_daemon(&name).await.map(|directory| (path, directory)));
        }
        for (path, _) in all.iter_mut().filter(|(path, _)| path.is_empty()) {
            EARLIER_VOLUME.clone_into(path);
        }
        all
    }
}

impl Plan {
    /// `None` if no folder has a database. Blocks.
    ///
    /// # Errors
    /// The container would start without one of them.
    pub fn begin(self) -> Result<Option<ServerWatch>, String> {
        let (mut directories, mut databases, mut refusal) = (Vec::new(), Vec::new(), None);
        let searched = owner::act(|| {
            for (index, folder) in self.folders.iter().enumerate() {
                let all = Vec::from_iter(directories_of(&folder.source));
                let found = all.iter().cloned().filter_map(Database::in_directory);
                let found = found.map(|database| Existing {
                    folder: index,
                    modified: modified(&database.directory),
                    is_marked: marker::exists(&database.directory),
                    database,
                });
                // An app that has run without such a `VOLUME` has given it up.
                databases.extend(found.filter(|it| it.is_marked || folder.path != EARLIER_VOLUME));
                directories.extend(all.into_iter().skip(1));
                refusal = refusal.take().or_else(|| self.ignored_snapshot(folder));
            }
            Ok(())
        });
        let (folders, began) = (self.folders, SystemTime::now());
        let is_needed = searched.is_ok() && !databases.is_empty();
        refusal.map_or(
            Ok(is_needed.then_some(ServerWatch { folders, began, directories, databases })),
            Err,
        )
    }

    /// Redis loads only its log if it is told to keep one, and later overwrites the snapshot.
    fn ignored_snapshot(&self, folder: &Folder) -> Option<String> {
        let has = |file: &str| folder.source.join(file).exists();
        let is_ignored = self.turns_on_redis_log
            && folder.is_for_database
            && has("dump.rdb")
            && !has("appendonly.aof")
            && !has("appendonlydir");
        is_ignored.then(|| {
            format!(
                "with --appendonly yes, {REDIS} would start without the keys in {}/dump.rdb. Start it without \
                 that option, run `redis-cli config set appendonly yes` in it, and then add the option",
                folder.path
            )
        })
    }
}
