//! Finds the databases that a container is about to get writable.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use meros_agent_containers::additions::Mount;
use meros_agent_containers::containerizer::LaunchSpec;
use meros_agent_core::messages::writable_host_path;
use meros_images::{VolumeFolder, owner};
use meros_launcher::tree;
use meros_volumes::{REDIS, expected_database, turns_on_redis_log};

use super::marker::MISSED;
use super::{Existing, ServerWatch, modified, redis};
use crate::volumes::databases::{Database, directories_of};
use crate::volumes::server_process::ServerProcess;
use crate::volumes::state::Volumes;
use crate::volumes::writers::{command_of, is_stateless, repository_of};

/// The writable folders of a container, before anybody has looked into them.
#[derive(Debug)]
pub struct Plan {
    pub(super) folders: Vec<Folder>,
    pub(super) turns_on_redis_log: bool,
}

#[derive(Debug)]
pub(super) struct Folder {
    pub(super) source: PathBuf,
    /// Where the container has it. `None`: it is a `VOLUME` that the latest image lacks.
    pub(super) path: Option<PathBuf>,
    /// The container is expected to keep a database there.
    pub(super) is_for_database: bool,
    pub(super) other_servers: OtherServers,
    /// It is a `VOLUME` that the agent has kept of an earlier task.
    pub(super) is_of_image: bool,
}

/// What else runs on the agent when a container is prepared.
#[derive(Debug, Default)]
pub struct Company {
    /// The directories of the container that other tasks have writable.
    pub taken: Vec<PathBuf>,
    /// The first processes of those that are of the same app or image.
    pub twins: Vec<i32>,
    /// A watch has seen an earlier task with the same program start a server.
    pub is_known_server: bool,
}

/// What happens if the server of another container opens the same database in a folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OtherServers {
    AreAllowed,
    /// The other container is watched too, and the later server has to end.
    StayIfEarlier,
    /// Another container got the folder first. If that had no database then, nothing watches it.
    HavePrecedence,
}

impl Folder {
    /// How a message names a directory in it.
    pub(super) fn path_of(&self, directory: &Path) -> PathBuf {
        let top = self.path.as_deref().unwrap_or(Path::new("the VOLUME of its earlier image"));
        top.iter().chain(directory.strip_prefix(&self.source).into_iter().flatten()).collect()
    }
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
            path: (!path.is_empty()).then(|| path.into()),
            is_for_database: expected_database(&image, path, &spec.env, &command).is_some(),
            other_servers: OtherServers::StayIfEarlier,
            is_of_image: false,
        };
        let of_host = spec.info.iter().flat_map(|info| &info.volumes).filter_map(|volume| {
            Some(folder(Path::new(writable_host_path(volume)?), volume.container_path()))
        });
        let of_cluster = mounts.iter().filter(|mount| !mount.read_only).map(|mount| Folder {
            other_servers: match self.writers.allows_other_servers(&mount.volume) {
                true => OtherServers::AreAllowed,
                false => OtherServers::StayIfEarlier,
            },
            ..folder(&mount.source, &mount.container_path)
        });
        let mut folders = Vec::from_iter(of_host.chain(of_cluster));
        // What a mount has taken the place of is outdated.
        let is_covered = |path: &str| {
            folders
                .iter()
                .flat_map(|mount| &mount.path)
                .any(|mount| Path::new(path).starts_with(mount))
        };
        let of_image = kept.iter().filter(|(path, _)| !is_covered(path));
        let of_image = Vec::from_iter(
            of_image.map(|(path, source)| Folder { is_of_image: true, ..folder(source, path) }),
        );
        folders.extend(of_image);
        (!folders.is_empty())
            .then(|| Plan { folders, turns_on_redis_log: turns_on_redis_log(&command) })
    }

    /// Each with its path in the latest container, which may be empty. Those that can't be read are left out.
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
        all
    }
}

impl Plan {
    /// The directories of the host that the container gets writable.
    pub fn sources(&self) -> impl Iterator<Item = &Path> {
        self.folders.iter().map(|folder| folder.source.as_path())
    }

    /// `None` if there is nothing to watch. Blocks.
    ///
    /// # Errors
    /// The container would start without one of its databases, or beside its server.
    pub fn begin(mut self, is_job: bool, company: &Company) -> Result<Option<ServerWatch>, String> {
        let (mut directories, mut databases) = (Vec::new(), Vec::new());
        let searched = owner::act(|| {
            for (index, folder) in self.folders.iter_mut().enumerate() {
                let all = Vec::from_iter(directories_of(&folder.source));
                let found = Vec::from_iter(all.iter().cloned().filter_map(Database::in_directory));
                // The mode of a volume without a database says nothing yet.
                let is_guarded =
                    found.is_empty() || folder.other_servers != OtherServers::AreAllowed;
                if is_guarded && !is_job && company.taken.contains(&folder.source) {
                    folder.other_servers = OtherServers::HavePrecedence;
                }
                let found = found.into_iter().map(|database| Existing {
                    folder: index,
                    modified: modified(&database.directory),
                    is_marked: MISSED.exists(&database.directory),
                    redis_keys: (database.name == REDIS)
                        .then(|| redis::Keys::of(&database.directory)),
                    database,
                });
                // An app that has run without such a `VOLUME` has given it up.
                databases.extend(found.filter(|it| it.is_marked || folder.path.is_some()));
                directories.extend(all.into_iter().skip(1));
            }
            Ok(())
        });
        let refuse = |existing| {
            self.ignored_snapshot(existing).or_else(|| self.running_rival(existing, company))
        };
        if let Some(why) = databases.iter().find_map(refuse) {
            return Err(why);
        }
        let (folders, began) = (self.folders, SystemTime::now());
        let watch = ServerWatch { folders, began, is_job, directories, databases };
        Ok((searched.is_ok() && !watch.is_over()).then_some(watch))
    }

    /// Even a moment of a second server can damage a database, so a container that is likely to have one doesn't start.
    fn running_rival(&self, existing: &Existing, company: &Company) -> Option<String> {
        let (folder, database) = (&self.folders[existing.folder], &existing.database);
        if folder.other_servers == OtherServers::AreAllowed {
            return None;
        }
        let suspects = match company.is_known_server {
            true => tree::everyone(),
            false => company.twins.iter().copied().flat_map(tree::descendants).collect(),
        };
        let mut servers = suspects.into_iter().filter_map(ServerProcess::of);
        let rival =
            servers.find(|it| it.database == database.name && it.works_in(&database.directory))?;
        Some(rival.refuse_second_writer(&folder.path_of(&database.directory)))
    }

    /// If the command line shows that Redis will load the wrong file, it need not start at all.
    fn ignored_snapshot(&self, existing: &Existing) -> Option<String> {
        let (folder, directory) = (&self.folders[existing.folder], &existing.database.directory);
        let is_certain =
            self.turns_on_redis_log && folder.is_for_database && *directory == folder.source;
        existing.redis_keys.filter(|_| is_certain)?.why_missed(true, &folder.path_of(directory))
    }
}
