//! Keeps the `VOLUME`s of a task's image for the next task with the same label, framework and role.
//!
//! This decides who has which [`VolumeFolder`], and deletes them. The runtimes fill them, since only they know the image.
//!
//! Marathon labels each task with its instance, and the agent keeps a folder for each label, which either runtime
//! fills. A status says whether there is one, and only then does a restart wait for that agent
//! (`marathon/core/src/volumes/of_images.rs`).
//!
//! A framework can order that a folder lasts, as Marathon does for an instance with state. That framework and the
//! label are then its *owner*, and find it whatever the role of the task and the id of the agent are.
//!
//! Invariant: a folder has at most one container, and is deleted only after it has had none and no owner for a while in
//! this life of the agent. So the time in which a host is off doesn't count.

mod removal;

use std::collections::HashSet;
use std::collections::hash_map::{Entry, HashMap};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io};

use meros_agent_base::sandbox::paths;
use meros_agent_base::work_dir;
use meros_agent_containers::containerizer::LaunchSpec;
use meros_agent_containers::runtimes::Runtimes;
use meros_agent_core::effect::Launch;
use meros_images::{Digest, VolumeFolder};
use meros_proto::extension::KeepVolumes;
use meros_proto::ids::{AgentId, ContainerId, FrameworkId};
use meros_proto::labels::IMAGE_VOLUMES;
use meros_proto::v1;
use meros_runtime::sync::lock;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{debug, warn};

use self::removal::delete;
use crate::volumes::Volumes;

/// How long a folder waits for its next container.
const KEPT_FOR: Duration = Duration::from_secs(3600);
/// Between two rounds of deletions.
const PAUSE: Duration = Duration::from_secs(1);
/// How long deletions delay the end of an agent that leaves.
const LEAVE_WAIT_MAX: Duration = Duration::from_secs(10);

/// Clones share it.
#[derive(Debug, Clone, Default)]
pub struct ImageVolumes {
    folders: Arc<Mutex<Folders>>,
    released: Arc<Notify>,
}

#[derive(Debug, Default)]
struct Folders {
    holders: HashMap<PathBuf, ContainerId>,
    held: HashMap<ContainerId, PathBuf>,
    /// Only those without an owner.
    idle_since: HashMap<PathBuf, Instant>,
    /// The folder of each owner.
    owned: HashMap<String, PathBuf>,
    /// Those that go to the trash, and are deleted, as soon as their container has ended.
    discarded: HashSet<PathBuf>,
}

/// What the name of a folder is made of. A new id of the agent makes it another, since the task may have run elsewhere.
struct Name<'a> {
    agent: &'a AgentId,
    framework: &'a FrameworkId,
    role: Option<&'a str>,
    is_confined: bool,
    label: &'a str,
}

impl Name<'_> {
    fn path(&self, work_dir: &Path) -> PathBuf {
        let Self { agent, framework, role, is_confined, label } = self;
        let all = serde_json::json!([agent.as_str(), framework.as_str(), role, is_confined, label]);
        work_dir.join(work_dir::IMAGE_VOLUMES).join(Digest::of(all.to_string().as_bytes()).hex())
    }
}

fn owner(framework: &FrameworkId, label: &str) -> String {
    serde_json::json!([framework.as_str(), label]).to_string()
}

/// The framework's id, and the label.
fn parse_owner(owner: &str) -> Option<(String, String)> {
    serde_json::from_str(owner).ok()
}

/// The names of the tasks whose folders have to last, and may hold data. A label ends with that name. Blocks.
pub fn owned_in(work_dir: &Path) -> Vec<String> {
    let has_data = |folder: &VolumeFolder| {
        !folder.directories().is_ok_and(|all| all.is_empty())
            || !folder.docker_volumes().is_ok_and(|all| all.is_empty())
    };
    let all = paths::directories(&work_dir.join(work_dir::IMAGE_VOLUMES)).map(VolumeFolder);
    let owners = all.filter(has_data).filter_map(|folder| parse_owner(&folder.owner().ok()??));
    owners.filter_map(|(_, label)| Some(label.rsplit(' ').next()?.to_owned())).collect()
}

impl ImageVolumes {
    /// The folder that a task asks for.
    pub fn folder_of(
        &self,
        work_dir: &Path,
        launch: &Launch,
        task: &v1::TaskInfo,
    ) -> Option<PathBuf> {
        let label = task.labels.as_ref()?.labels.iter().find(|it| it.key() == IMAGE_VOLUMES)?;
        let role = launch.task.resources.allocations().keys().next().map(ToString::to_string);
        let name = Name {
            agent: &launch.agent,
            framework: &launch.task.key.framework,
            role: role.as_deref(),
            is_confined: meros_namespaces::is_confined(task),
            label: label.value(),
        };
        let owned = lock(&self.folders).owned.get(&owner(name.framework, name.label)).cloned();
        Some(owned.unwrap_or_else(|| name.path(work_dir)))
    }

    /// Takes over the folders of an earlier agent. Blocks.
    pub fn recover(&self, work_dir: &Path, exists: impl Fn(&ContainerId) -> bool) {
        let mut folders = lock(&self.folders);
        for path in paths::directories(&work_dir.join(work_dir::IMAGE_VOLUMES)) {
            let folder = VolumeFolder(path.clone());
            if let Ok(Some(owner)) = folder.owner() {
                folders.owned.insert(owner, path.clone());
            }
            if let Some(container) = folder.holder().filter(&exists) {
                folders.holders.insert(path.clone(), container.clone());
                folders.held.insert(container, path);
            } else if expires(&path) {
                folders.idle_since.insert(path, Instant::now());
            }
        }
    }

    /// Makes a folder last, lets it expire again, or discards it. Blocks if that is a change. A label that ends
    /// with a space stands for all of the framework's labels that begin with it.
    ///
    /// # Errors
    /// Those of the operating system.
    pub fn obey(
        &self,
        work_dir: &Path,
        agent: &AgentId,
        framework: &FrameworkId,
        order: &KeepVolumes,
    ) -> io::Result<()> {
        if order.label.ends_with(' ') {
            let owners =
                Vec::from_iter(lock(&self.folders).owned.keys().filter_map(|it| parse_owner(it)));
            let meant = owners.into_iter().filter(|(own, label)| {
                own == framework.as_str()
                    && label.starts_with(&order.label)
                    && !label.ends_with(' ')
            });
            return meant
                .map(|(_, label)| KeepVolumes { label, ..order.clone() })
                .try_for_each(|order| self.obey(work_dir, agent, framework, &order));
        }
        let (owner, mut folders) = (owner(framework, &order.label), lock(&self.folders));
        match (folders.owned.get(&owner).cloned(), order.keep) {
            (None, true) => {
                let (role, label) = (Some(order.role.as_str()), order.label.as_str());
                let candidates = [false, true].map(|is_confined| {
                    Name { agent, framework, role, is_confined, label }.path(work_dir)
                });
                let existing = candidates.into_iter().filter(|path| path.exists());
                let Some(path) = existing.max_by_key(|path| folders.holders.contains_key(path))
                else {
                    return Ok(());
                };
                VolumeFolder(path.clone()).set_owner(Some(&owner))?;
                folders.idle_since.remove(&path);
                folders.discarded.remove(&path);
                folders.owned.insert(owner, path);
            }
            (Some(path), false) => {
                folders.owned.remove(&owner);
                let folder = VolumeFolder(path.clone());
                folder.set_trash_name(&order.role, &order.label)?;
                folder.set_owner(None)?;
                folders.discarded.extend(order.discard.then(|| path.clone()));
                if !folders.holders.contains_key(&path) {
                    folders.idle_since.insert(path, Instant::now());
                    self.released.notify_one();
                }
            }
            (Some(_), true) | (None, false) => {}
        }
        Ok(())
    }

    /// Gives a container that is about to start the folder that it asks for.
    ///
    /// # Errors
    /// For its framework.
    pub fn hold(&self, spec: &LaunchSpec) -> Result<(), String> {
        let Some(path) = &spec.image_volumes else { return Ok(()) };
        let mut folders = lock(&self.folders);
        match folders.holders.entry(path.clone()) {
            Entry::Occupied(other) if *other.get() != spec.container => {
                return Err(format!(
                    "the container {} still has the same label {IMAGE_VOLUMES}",
                    other.get()
                ));
            }
            entry => entry.or_insert_with(|| spec.container.clone()),
        };
        folders.idle_since.remove(path);
        folders.held.insert(spec.container.clone(), path.clone());
        Ok(())
    }

    /// The paths of a container's volumes, as its statuses have them. `None`: no runtime keeps any of its files.
    pub fn paths(&self, container: &ContainerId) -> Option<String> {
        let folder = VolumeFolder(self.folder(container).filter(|path| path.exists())?);
        Some(folder.paths().map_or_else(|| "true".to_owned(), |paths| paths.join(":")))
    }

    /// The folder that a container has. It exists only if its image has a `VOLUME`.
    pub fn folder(&self, container: &ContainerId) -> Option<PathBuf> {
        lock(&self.folders).held.get(container).cloned()
    }

    /// A container's end is on record.
    pub fn release(&self, container: &ContainerId) {
        let mut folders = lock(&self.folders);
        let Some(path) = folders.held.remove(container) else { return };
        folders.holders.remove(&path);
        if path.exists() && expires(&path) {
            folders.idle_since.insert(path, Instant::now());
            self.released.notify_one();
        }
    }

    /// Deletes the folders whose time is up, until it is dropped. `gc_delay` can shorten that time.
    pub async fn run(self, gc_delay: Duration, runtimes: Runtimes, trash: Arc<Volumes>) {
        let kept_for = gc_delay.min(KEPT_FOR);
        loop {
            let oldest = lock(&self.folders).idle_since.values().min().copied();
            let released = self.released.notified();
            match oldest {
                Some(since) => drop(timeout_at(since + kept_for, released).await),
                None => released.await,
            }
            sleep(PAUSE).await;
            self.delete_idle(kept_for, &runtimes).await;
            trash.note_destroyed();
        }
    }

    /// The agent leaves the cluster, and its containers were removed. Nothing else would delete the daemon's volumes.
    /// Folders with an owner stay, like named volumes, for the next agent with this work directory.
    pub async fn delete_all(&self, runtimes: &Runtimes) {
        if timeout(LEAVE_WAIT_MAX, self.delete_idle(Duration::ZERO, runtimes)).await.is_err() {
            warn!("some volumes of images are left to the next agent");
        }
    }

    async fn delete_idle(&self, kept_for: Duration, runtimes: &Runtimes) {
        let idle = Vec::from_iter(lock(&self.folders).idle_since.keys().cloned());
        for path in idle {
            let Some(path) = self.withdraw(&path, kept_for) else { continue };
            match delete(&path, runtimes).await {
                Ok(()) => drop(lock(&self.folders).idle_since.remove(&path)),
                // The daemon refuses while it keeps an ended container that had the volume, or the trash's disk is full.
                Err(reason) => debug!(reason, ?path, "volumes of an image are deleted later"),
            }
        }
    }

    /// Renames a folder whose time is up, so that no container gets a part of it. Its time begins again, for a retry.
    fn withdraw(&self, path: &Path, kept_for: Duration) -> Option<PathBuf> {
        let Folders { idle_since, discarded, .. } = &mut *lock(&self.folders);
        let since = idle_since.get_mut(path)?;
        if !discarded.remove(path) && since.elapsed() < kept_for {
            return None;
        }
        *since = Instant::now();
        let withdrawn = path.with_file_name(format!("deleted-{:032x}", rand::random::<u128>()));
        if let Err(error) = fs::rename(path, &withdrawn) {
            match error.kind() {
                io::ErrorKind::NotFound => drop(idle_since.remove(path)),
                _ => warn!(%error, ?path, "could not delete the volumes of an image"),
            }
            return None;
        }
        idle_since.remove(path);
        idle_since.insert(withdrawn.clone(), Instant::now());
        Some(withdrawn)
    }
}

/// A folder whose owner can't be read has to last too.
fn expires(path: &Path) -> bool {
    matches!(VolumeFolder(path.to_owned()).owner(), Ok(None))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_with_an_owner_outlasts_its_container_and_the_agent_until_it_is_given_up() {
        let work_dir = tempfile::tempdir().unwrap();
        let work_dir = work_dir.path();
        let (agent, framework) = (&AgentId::parse("a").unwrap(), &FrameworkId::parse("f").unwrap());
        let name = Name { agent, framework, role: Some("shop"), is_confined: true, label: "db" };
        let (path, container) = (name.path(work_dir), ContainerId::parse("first").unwrap());
        VolumeFolder(path.clone()).take(&container).unwrap();
        let order = |keep| KeepVolumes {
            label: "db".to_owned(),
            role: "shop".to_owned(),
            keep,
            discard: false,
        };
        let is_idle =
            |volumes: &ImageVolumes| lock(&volumes.folders).idle_since.contains_key(&path);

        let volumes = ImageVolumes::default();
        volumes.recover(work_dir, |_| true);
        volumes.obey(work_dir, agent, framework, &order(true)).unwrap();
        volumes.release(&container);
        assert!(!is_idle(&volumes));

        let volumes = ImageVolumes::default();
        volumes.recover(work_dir, |_| false);
        let stranger = FrameworkId::parse("stranger").unwrap();
        volumes.obey(work_dir, agent, &stranger, &order(false)).unwrap();
        assert!(!is_idle(&volumes));
        volumes.obey(work_dir, agent, framework, &order(false)).unwrap();
        assert!(is_idle(&volumes));
        volumes.obey(work_dir, agent, framework, &order(true)).unwrap();
        assert!(!is_idle(&volumes));
    }
}
