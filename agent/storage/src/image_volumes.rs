//! Keeps the `VOLUME`s of a task's image for the next task with the same label, framework and role.
//!
//! This decides who has which [`VolumeFolder`], and deletes them. The runtimes fill them, since only they know the image.
//!
//! Marathon labels each task with its instance, and the agent keeps a folder for each label, which either runtime
//! fills. A status says whether there is one, and only then does a restart wait for that agent
//! (`marathon/core/src/volumes/of_images.rs`).
//!
//! Invariant: a folder has at most one container, and is deleted only after it has had none for a while in this life
//! of the agent. So the time in which a host is off doesn't count.

use std::collections::hash_map::{Entry, HashMap};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io};

use meros_agent_base::sandbox::look::aside;
use meros_agent_base::sandbox::paths;
use meros_agent_base::work_dir;
use meros_agent_containers::containerizer::LaunchSpec;
use meros_agent_containers::runtimes::Runtimes;
use meros_agent_core::effect::Launch;
use meros_images::{Digest, VolumeFolder, tree};
use meros_proto::containers::RuntimeKind;
use meros_proto::ids::ContainerId;
use meros_proto::labels::IMAGE_VOLUMES;
use meros_proto::v1;
use meros_runtime::sync::lock;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};
use tracing::{debug, warn};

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
    idle_since: HashMap<PathBuf, Instant>,
}

/// The folder that a task asks for. A new id of the agent makes it another, since the task may have run elsewhere since.
pub fn folder_of(work_dir: &Path, launch: &Launch, task: &v1::TaskInfo) -> Option<PathBuf> {
    let label = task.labels.as_ref()?.labels.iter().find(|it| it.key() == IMAGE_VOLUMES)?;
    let role = launch.task.resources.allocations().keys().next().map(ToString::to_string);
    let (agent, framework) = (launch.agent.as_str(), launch.task.key.framework.as_str());
    let owner = serde_json::json!([
        agent,
        framework,
        role,
        meros_namespaces::is_confined(task),
        label.value()
    ]);
    Some(
        work_dir.join(work_dir::IMAGE_VOLUMES).join(Digest::of(owner.to_string().as_bytes()).hex()),
    )
}

impl ImageVolumes {
    /// Takes over the folders of an earlier agent. Blocks.
    pub fn recover(&self, work_dir: &Path, exists: impl Fn(&ContainerId) -> bool) {
        let mut folders = lock(&self.folders);
        for path in paths::directories(&work_dir.join(work_dir::IMAGE_VOLUMES)) {
            if let Some(container) = VolumeFolder(path.clone()).holder().filter(&exists) {
                folders.holders.insert(path.clone(), container.clone());
                folders.held.insert(container, path);
            } else {
                folders.idle_since.insert(path, Instant::now());
            }
        }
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

    /// Whether a runtime keeps any for this container.
    pub fn has_any(&self, container: &ContainerId) -> bool {
        lock(&self.folders).held.get(container).is_some_and(|it| it.exists())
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
        if path.exists() {
            folders.idle_since.insert(path, Instant::now());
            self.released.notify_one();
        }
    }

    /// Deletes the folders whose time is up, until it is dropped. `gc_delay` can shorten that time.
    pub async fn run(self, gc_delay: Duration, runtimes: Runtimes) {
        let kept_for = gc_delay.min(KEPT_FOR);
        loop {
            let oldest = lock(&self.folders).idle_since.values().min().copied();
            match oldest {
                Some(since) => sleep_until(since + kept_for + PAUSE).await,
                None => self.released.notified().await,
            }
            self.delete_idle(kept_for, &runtimes).await;
        }
    }

    /// The agent leaves the cluster, and its containers were removed. Nothing else would delete the daemon's volumes.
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
                // The daemon refuses while it keeps an ended container that had the volume.
                Err(reason) => debug!(reason, ?path, "volumes of an image are deleted later"),
            }
        }
    }

    /// Renames a folder whose time is up, so that no container gets a part of it. Its time begins again, for a retry.
    fn withdraw(&self, path: &Path, kept_for: Duration) -> Option<PathBuf> {
        let idle_since = &mut lock(&self.folders).idle_since;
        *idle_since.get_mut(path).filter(|it| it.elapsed() >= kept_for)? = Instant::now();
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

async fn delete(path: &Path, runtimes: &Runtimes) -> Result<(), String> {
    let folder = VolumeFolder(path.to_owned());
    for name in folder.docker_volumes().map_err(|it| it.to_string())? {
        let daemon = runtimes.get(RuntimeKind::Docker).and_then(|it| it.volumes());
        daemon.ok_or("this agent doesn't use Docker")?.remove_volume(&name).await?;
    }
    let removed = aside("image volumes", move || tree::remove(&folder.0)).await;
    removed.ok_or("no thread could be started")?.map_err(|it| it.to_string())
}
