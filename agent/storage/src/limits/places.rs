//! Lists the directories that tasks write to, with their limits.
//!
//! With a Docker daemon, the agent must see the daemon's files, and changes to an image count only
//! with overlayfs. The anonymous volumes of jobs don't count there.

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use meros_agent_base::sandbox::{paths, volumes};
use meros_agent_containers::runtimes::Runtimes;
use meros_agent_core::limits::disk::Kind;
use meros_agent_core::view::View;
use meros_images::VolumeFolder;
use meros_link::usage::Policy;
use meros_plugin_api::daemon_volumes::DaemonVolume;
use meros_proto::containers::RuntimeKind;
use meros_proto::ids::ContainerId;
use meros_proto::resources::{DiskKind, Resource};

use super::consumers::{Consumer, namespace_of};
use super::host;
use super::state::bytes;
use crate::image_volumes::ImageVolumes;
use crate::volumes::{StoredVolume, Volumes};

/// A daemon that is slower than this is asked again at the next count.
const DAEMON_TIMEOUT: Duration = Duration::from_secs(2);

/// What knows where directories are.
#[derive(Debug, Clone)]
pub struct Places {
    pub work_dir: PathBuf,
    pub volumes: Arc<Volumes>,
    pub image_volumes: ImageVolumes,
    pub runtimes: Runtimes,
}

/// A directory to count.
#[derive(Debug, Clone)]
pub(super) struct Place {
    pub(super) kind: Kind,
    /// Names it in messages, as in "the volume data".
    pub(super) title: String,
    /// Of a volume of the cluster.
    pub(super) volume_id: Option<String>,
    /// The directory by which launches name it, if it outlasts its writers.
    pub(super) gate: Option<PathBuf>,
    pub(super) namespace: Option<String>,
    pub(super) bytes_max: Option<u64>,
    pub(super) writers: Vec<ContainerId>,
}

/// The directories of a daemon's volumes, by name. `None`: it has yet to be asked.
pub(super) type DaemonPaths = HashMap<String, Option<PathBuf>>;

/// The places of one count, by path.
pub(super) struct Listing<'a> {
    pub(super) places: BTreeMap<PathBuf, Place>,
    /// The volumes of the daemon that were needed.
    pub(super) daemon_paths: DaemonPaths,
    known: &'a DaemonPaths,
    policy: &'a Policy,
}

impl Places {
    /// Blocks.
    pub(super) fn list<'a>(
        &self,
        view: &View,
        consumers: &[Consumer],
        policy: &'a Policy,
        known: &'a DaemonPaths,
    ) -> Listing<'a> {
        let mut listing =
            Listing { places: BTreeMap::new(), daemon_paths: HashMap::new(), known, policy };
        for volume in self.volumes.stored() {
            listing.add_volume(volume, consumers);
        }
        for volume in view.resources.iter() {
            self.add_persistent(&mut listing, volume, None);
        }
        for consumer in consumers {
            self.add_own(&mut listing, view, consumer);
            for volume in consumer.resources.iter() {
                self.add_persistent(&mut listing, volume, Some(consumer));
            }
        }
        listing
    }

    /// Asks the daemon for the paths that are missing. Returns whether it has found any.
    pub(super) async fn find_in_daemon(&self, paths: &mut DaemonPaths) -> bool {
        let daemon = self.runtimes.get(RuntimeKind::Docker).and_then(|it| it.volumes());
        let (Some(daemon), mut has_found) = (daemon, false) else { return false };
        let asking = async {
            for (name, path) in paths.iter_mut().filter(|it| it.1.is_none()) {
                if let Ok(Some(DaemonVolume::Directory(found))) = daemon.find_volume(name).await {
                    (*path, has_found) = (Some(found), true);
                }
            }
        };
        let _ = tokio::time::timeout(DAEMON_TIMEOUT, asking).await;
        has_found
    }

    fn add_own(&self, listing: &mut Listing<'_>, view: &View, consumer: &Consumer) {
        let Consumer { container, executor: key, .. } = consumer;
        let place = |kind, title: &str| Place {
            kind,
            title: title.to_owned(),
            volume_id: None,
            gate: None,
            namespace: consumer.namespace.clone(),
            bytes_max: None,
            writers: vec![container.clone()],
        };
        if let Some(agent) = &view.agent {
            let sandbox =
                paths::run_dir(&self.work_dir, agent, &key.framework, &key.executor, container);
            listing.places.insert(sandbox, place(Kind::Sandbox, "its sandbox"));
        }
        let provisions = paths::provisions_dir(&self.work_dir);
        for own in consumer.nested.iter().chain([container]) {
            let files = provisions.join(own.as_str());
            // Copies of images, which have no work directory, aren't the task's doing.
            if files.join("work").exists() {
                listing.places.insert(files, place(Kind::Layer, "its file system"));
            } else if consumer.runtime == RuntimeKind::Docker
                && !files.exists()
                && let Some(layer) = host::layer_of(consumer.pid)
            {
                listing.places.insert(layer, place(Kind::DaemonLayer, "its file system"));
            }
            let sent =
                self.work_dir.join(meros_agent_base::work_dir::SENT_FILES).join(own.as_str());
            if sent.exists() {
                listing.places.insert(sent, place(Kind::Layer, "its copy of the sent files"));
            }
            let Some(folder) = self.image_volumes.folder(own).filter(|it| it.exists()) else {
                continue;
            };
            let kept = Place {
                gate: Some(folder.clone()),
                bytes_max: task_limit(consumer, listing.policy),
                ..place(Kind::ImageVolume, "the files that outlast its restarts")
            };
            for name in VolumeFolder(folder.clone()).docker_volumes().unwrap_or_default() {
                if let Some(path) = listing.in_daemon(name) {
                    listing.places.insert(path, kept.clone());
                }
            }
            listing.places.insert(folder, kept);
        }
    }

    fn add_persistent(
        &self,
        listing: &mut Listing<'_>,
        volume: &Resource,
        user: Option<&Consumer>,
    ) {
        let Some(disk) = volume.disk().filter(|_| volume.is_persistent_volume()) else { return };
        // A mount is as large as it is.
        if disk.source.as_ref().is_some_and(|it| it.kind != DiskKind::Path) {
            return;
        }
        let path = volumes::directory(&self.work_dir, volume);
        let place = listing.places.entry(path.clone()).or_insert_with(|| Place {
            kind: Kind::PersistentVolume,
            title: "its persistent volume".to_owned(),
            volume_id: None,
            gate: Some(path),
            namespace: volume.reserved_role().and_then(|it| namespace_of(it, listing.policy)),
            bytes_max: volume.as_scalar().map(|it| bytes(it.as_f64())).filter(|it| *it > 0),
            writers: Vec::new(),
        });
        place.writers.extend(user.map(|it| it.container.clone()));
    }
}

impl Listing<'_> {
    fn add_volume(&mut self, volume: StoredVolume, consumers: &[Consumer]) {
        let StoredVolume { id, namespace, name, directory, mut writers, is_in_trash } = volume;
        let Some(path) = directory.or_else(|| self.in_daemon(name.clone())) else { return };
        writers.retain(|writer| consumers.iter().any(|it| it.container == *writer));
        // A volume that the leader doesn't name is new, or in the trash, which the leader adds up.
        let limits = self.policy.volumes.get(&id);
        let counts = limits.is_some() || !writers.is_empty();
        let place = Place {
            kind: Kind::Volume,
            title: format!("the volume {name}{}", if is_in_trash { " in the trash" } else { "" }),
            gate: Some(path.clone()),
            namespace: Some(namespace)
                .filter(|it| counts && self.policy.namespaces.contains_key(it)),
            bytes_max: limits.and_then(|it| it.size_mib).map(bytes),
            volume_id: Some(id),
            writers,
        };
        self.places.insert(path, place);
    }

    fn in_daemon(&mut self, name: String) -> Option<PathBuf> {
        let path = self.known.get(&name).cloned().flatten();
        self.daemon_paths.insert(name, path.clone());
        path
    }
}

/// The bytes that a container has requested, apart from its persistent volumes.
pub(super) fn requested_disk(consumer: &Consumer) -> Option<u64> {
    let volumes = consumer.resources.persistent_volumes().disk().as_f64();
    Some(bytes(consumer.resources.disk().as_f64() - volumes)).filter(|it| *it > 0)
}

/// A task that names no disk has the most that its namespace allows one task.
pub(super) fn task_limit(consumer: &Consumer, policy: &Policy) -> Option<u64> {
    let of_namespace = || policy.namespaces.get(consumer.namespace.as_ref()?)?.task_disk_mib;
    requested_disk(consumer).or_else(|| of_namespace().map(bytes))
}
