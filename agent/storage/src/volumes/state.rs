//! Which containers have which volumes.

use std::collections::{HashMap, HashSet};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, Weak};

use meros_agent_containers::additions::Mount;
use meros_agent_containers::runtimes::Runtimes;
use meros_images::Seed;
use meros_proto::ids::ContainerId;
use meros_runtime::sync::lock;
use tokio::sync::{Notify, OwnedMutexGuard, SetOnce};

use super::folder::{Folder, Name, Record};
use super::leader::{Leader, Session};
use crate::limits::{Arrival, Limits};

#[derive(Debug)]
pub struct Volumes {
    pub(super) folder: Folder,
    pub(super) drivers: Drivers,
    pub(super) leader: Leader,
    pub(super) limits: Limits,
    /// Made for the first volume.
    pub(super) key: SetOnce<Vec<u8>>,
    pub(super) making_key: tokio::sync::Mutex<()>,
    /// Held from the reading of the disk to the answer to its report.
    pub(super) reporting: tokio::sync::Mutex<()>,
    pub(super) uses: Mutex<Uses>,
    pub(super) writers: super::writers::Writers,
    /// A volume has lost its last container.
    pub(super) unused: Notify,
    /// A persistent volume or an image's was given up.
    pub(super) destroyed: Notify,
    slots: Mutex<HashMap<Name, Arc<tokio::sync::Mutex<Slot>>>>,
}

#[derive(Debug, Default)]
pub(super) struct Uses {
    by_container: HashMap<ContainerId, Vec<Name>>,
    by_volume: HashMap<Name, HashSet<ContainerId>>,
    /// The containers that have got all their volumes.
    pub(super) served: HashSet<ContainerId>,
    /// Volumes that have yet to be unmounted.
    pub(super) mounted: HashSet<Name>,
    /// The mounts of the containers of an earlier agent.
    recovered: HashMap<ContainerId, Vec<Mount>>,
    /// The ids of plugins' volumes that were deleted. A late order would hit a new one of the same name.
    pub(super) deleted: HashSet<String>,
}

/// What is known of a volume while its lock is held.
#[derive(Debug, Default)]
pub(super) struct Slot {
    /// A directory that was claimed in this session, and not released.
    pub(super) claimed: Option<(Weak<Session>, Record)>,
    /// The record of a driver's mount.
    pub(super) mounted: Option<Record>,
    /// That mount, if a container has had it since it was made.
    pub(super) opened: Option<Opened>,
}

/// A volume as a path of the host.
#[derive(Debug, Clone)]
pub(super) struct Opened {
    pub(super) path: PathBuf,
    /// The path appears with its [`Seed`](meros_images::Seed).
    pub(super) is_new: bool,
    /// The volume's author has chosen the path.
    pub(super) is_host_path: bool,
    /// That of a driver's mount, once it was seen.
    pub(super) device: Option<u64>,
}

impl Opened {
    pub(super) fn at(path: PathBuf) -> Self {
        Self { path, is_new: false, is_host_path: false, device: None }
    }
}

/// What drivers need of the agent.
#[derive(Debug)]
pub struct Drivers {
    pub runtimes: Runtimes,
    /// Instead of Docker's directories of plugins.
    pub plugins_dir: Option<PathBuf>,
    pub csi: meros_csi::Drivers,
    /// They say which ids and rights containers have.
    pub containers: meros_agent_containers::containerizer::Flags,
}

impl Volumes {
    /// Reads what an earlier agent left. Blocks.
    pub fn open(path: PathBuf, drivers: Drivers, limits: Limits) -> io::Result<Arc<Self>> {
        let (folder, mut uses, mut slots) = (Folder::at(path), Uses::default(), HashMap::new());
        let containers = folder.containers();
        for (container, mounts) in &containers {
            uses.add(container, mounts.iter().map(|it| it.volume.clone()).collect());
            uses.served.insert(container.clone());
        }
        let writers = super::writers::Writers::recover(&containers);
        uses.recovered = containers;
        for record in folder.records() {
            if record.spec.is_directory() {
                Seed::sweep(&folder.data(&record.id));
                continue;
            }
            uses.mounted.insert(record.key());
            let slot = Slot { mounted: Some(record.clone()), ..Slot::default() };
            slots.insert(record.key(), Arc::new(slot.into()));
        }
        Ok(Arc::new(Self {
            key: SetOnce::new_with(folder.key()?),
            making_key: tokio::sync::Mutex::default(),
            reporting: tokio::sync::Mutex::default(),
            folder,
            drivers,
            limits,
            leader: Leader::default(),
            uses: Mutex::new(uses),
            writers,
            unused: Notify::new(),
            destroyed: Notify::new(),
            slots: Mutex::new(slots),
        }))
    }

    /// The limits for new data, which adds to the use of `namespace` if there is one.
    pub(super) fn arrival(&self, namespace: Option<String>) -> Arrival {
        Arrival { limits: self.limits.clone(), directory: self.folder.path.clone(), namespace }
    }

    /// The containers of an earlier agent.
    pub fn containers_left(&self) -> Vec<ContainerId> {
        lock(&self.uses).recovered.keys().cloned().collect()
    }

    /// The mounts of one of them, which still exists. Call it before [`Volumes::run`].
    pub fn recover_container(&self, container: &ContainerId) -> Vec<Mount> {
        let mounts = lock(&self.uses).recovered.remove(container).unwrap_or_default();
        for Mount { volume, source, .. } in &mounts {
            if let Some(Ok(mut slot)) = lock(&self.slots).get(volume).map(|it| it.try_lock()) {
                slot.opened = Some(Opened::at(source.clone()));
            }
        }
        mounts
    }

    /// A container has ended, or won't start. Waits for no master and no driver.
    pub async fn release_container(&self, container: &ContainerId) -> io::Result<()> {
        if !lock(&self.uses).by_container.contains_key(container) {
            return Ok(());
        }
        self.writers.release(container);
        let id = container.clone();
        self.folder.run(move |it| it.remove_container(&id)).await.map_err(io::Error::other)?;
        lock(&self.uses).remove(container);
        self.unused.notify_one();
        Ok(())
    }

    /// Waits for a volume's lock.
    pub(super) async fn slot(&self, name: &Name) -> OwnedMutexGuard<Slot> {
        let slot = Arc::clone(lock(&self.slots).entry(name.clone()).or_default());
        slot.lock_owned().await
    }

    /// Runs `work` while nothing else writes or deletes the folder with this id.
    pub(super) async fn alone_in<T>(&self, id: &str, work: impl Future<Output = T>) -> T {
        let slot = self.lock_folder(id).await;
        let result = work.await;
        self.drop_slot(&(String::new(), id.to_owned()), slot);
        result
    }

    /// The lock of [`Self::alone_in`].
    pub(super) async fn lock_folder(&self, id: &str) -> OwnedMutexGuard<Slot> {
        // No namespace has this name.
        self.slot(&(String::new(), id.to_owned())).await
    }

    /// Gives up the lock of an empty slot, and forgets it unless somebody waits for it.
    pub(super) fn drop_slot(&self, name: &Name, slot: OwnedMutexGuard<Slot>) {
        let mut slots = lock(&self.slots);
        if Arc::strong_count(OwnedMutexGuard::mutex(&slot)) == 2 {
            slots.remove(name);
        }
    }
}

impl Uses {
    pub(super) fn add(&mut self, container: &ContainerId, volumes: Vec<Name>) {
        self.remove(container);
        for name in &volumes {
            self.by_volume.entry(name.clone()).or_default().insert(container.clone());
        }
        self.by_container.insert(container.clone(), volumes);
    }

    pub(super) fn remove(&mut self, container: &ContainerId) {
        self.recovered.remove(container);
        self.served.remove(container);
        for name in self.by_container.remove(container).unwrap_or_default() {
            let Some(users) = self.by_volume.get_mut(&name) else { continue };
            if users.remove(container) && users.is_empty() {
                self.by_volume.remove(&name);
            }
        }
    }

    pub(super) fn has_container(&self, container: &ContainerId) -> bool {
        self.by_container.contains_key(container)
    }

    pub(super) fn containers_of(
        &self,
        name: &Name,
    ) -> impl Iterator<Item = &ContainerId> + use<'_> {
        self.by_volume.get(name).into_iter().flatten()
    }

    /// The volumes that are not among `claimed`, each with the containers that have got it.
    pub(super) fn served_beyond(&self, claimed: &HashSet<Name>) -> Vec<(Name, Vec<ContainerId>)> {
        let others = self.by_volume.iter().filter(|(name, _)| !claimed.contains(*name));
        let served = others.map(|(name, all)| {
            (name.clone(), Vec::from_iter(all.intersection(&self.served).cloned()))
        });
        served.filter(|(_, containers)| !containers.is_empty()).collect()
    }

    pub(super) fn has_volume(&self, name: &Name) -> bool {
        self.by_volume.contains_key(name)
    }
}
