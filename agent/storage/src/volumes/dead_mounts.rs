//! Ends the tasks whose mount has died with its plugin or CSI driver. Their successors get a new mount.
//!
//! No event says that a FUSE server has ended, so each such mount is looked at regularly. A restarted plugin may mount
//! the path again, while containers keep the dead file system: then the path has another device.

use std::collections::HashSet;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use meros_agent_base::mailbox::Mailbox;
use meros_agent_core::Input;
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::sync::lock;
use meros_volumes::Storage;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::folder::Name;
use super::state::Volumes;

const LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// A mount that hangs may come back, so it counts as alive.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(2);

impl Volumes {
    pub(super) async fn watch_mounts(self: &Arc<Self>, core: &Mailbox) {
        let (mut duties, mut looks) = (self.leader.duties.subscribe(), JoinSet::new());
        let mut busy = HashSet::new();
        loop {
            sleep(LOOK_INTERVAL).await;
            while let Some(Ok(name)) = looks.try_join_next() {
                busy.remove(&name);
            }
            let mounted = lock(&self.uses).mounted.clone();
            // Each mount has a claim, which comes with the duties.
            if mounted.is_empty() && duties.borrow_and_update().claims.is_empty() {
                let _ = duties.changed().await;
            }
            for name in mounted.into_iter().filter(|name| busy.insert(name.clone())) {
                let (own, core) = (Arc::clone(self), core.clone());
                looks.spawn(async move {
                    own.look_at_mount(&name, &core).await;
                    name
                });
            }
        }
    }

    async fn look_at_mount(&self, name: &Name, core: &Mailbox) {
        let mut slot = self.slot(name).await;
        let storage = slot.mounted.as_ref().map(|record| record.spec.storage());
        let has_server = matches!(storage, Some(Ok(Storage::Plugin(_) | Storage::Csi)));
        let Some(opened) = slot.opened.as_mut().filter(|_| has_server) else { return };
        let mut look = begin_look(opened.path.clone());
        let Ok(Ok(found)) = timeout(ANSWER_WAIT_MAX, &mut look).await else {
            drop(slot);
            // So that no second thread waits for the same mount.
            if !look.is_finished() {
                let _ = look.await;
            }
            return;
        };
        let is_dead = match found {
            Ok(device) => *opened.device.get_or_insert(device) != device,
            Err(error) if error.kind() == io::ErrorKind::NotFound => opened.device.is_some(),
            Err(error) => error.kind() == io::ErrorKind::NotConnected,
        };
        if is_dead {
            slot.opened = None;
            let containers = lock(&self.uses).containers_of(name).cloned().collect();
            warn!(?name, "ending the tasks of a volume whose mount is dead");
            // It fails when the agent stops.
            let _ = core.send(Input::Evict(containers)).await;
        }
    }
}

/// The device of a path that has just been mounted.
pub(super) async fn device_of(path: PathBuf) -> Option<u64> {
    timeout(ANSWER_WAIT_MAX, begin_look(path)).await.ok()?.ok()?.ok()
}

fn begin_look(path: PathBuf) -> JoinHandle<io::Result<u64>> {
    spawn_blocking(move || path.metadata().map(|metadata| metadata.dev()))
}
