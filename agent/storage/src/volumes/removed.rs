//! Puts data into the trash that was no named volume: Marathon's persistent volumes, and those of images.
//!
//! Each becomes a retired copy of a volume that never existed. The masters give every such copy an entry.

use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use meros_agent_base::sandbox::removed_volumes::{self, RemovedVolume};
use meros_runtime::whole_file::sync_folder;
use meros_volumes::{History, Volume};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::folder::{Folder, Name, Record};
use super::state::Volumes;

const REPORT_PAUSE: Duration = Duration::from_secs(2);
/// Between attempts with a volume that couldn't be put into the trash.
const LOOK_INTERVAL: Duration = Duration::from_secs(60);

impl Volumes {
    /// Call it after such a volume was given up.
    pub fn note_destroyed(&self) {
        self.destroyed.notify_one();
    }

    pub(super) async fn collect_destroyed(&self) {
        loop {
            let list = |folder: &Folder| Ok(removed_volumes::waiting(work_dir_of(folder)));
            let mut names = Vec::new();
            for removed in self.folder.run(list).await.unwrap_or_default() {
                match self.put_into_trash(removed.clone()).await {
                    Ok(name) => names.push(name),
                    Err(reason) => {
                        warn!(reason, path = ?removed.path, "a volume isn't in the trash");
                    }
                }
            }
            while !names.is_empty() && self.report(&names).await.is_err() {
                sleep(REPORT_PAUSE).await;
            }
            let _ = timeout(LOOK_INTERVAL, self.destroyed.notified()).await;
        }
    }

    async fn put_into_trash(&self, removed: RemovedVolume) -> Result<Name, String> {
        self.make_key().await?;
        // If this agent hasn't heard of the namespace yet, those get the data who may read its disk anyway.
        let is_namespace = self.limits.knows_namespace(&removed.role);
        let namespace = if is_namespace { removed.role.clone() } else { "default".to_owned() };
        let name = self.folder.run(move |folder| retire(folder, namespace, removed)).await?;
        info!(namespace = name.0, name = name.1, "a removed volume is in the trash");
        Ok(name)
    }
}

fn work_dir_of(folder: &Folder) -> &Path {
    folder.path.parent().unwrap_or(&folder.path)
}

/// The data comes last, so that a crash only makes the next agent repeat this.
fn retire(folder: &Folder, namespace: String, removed: RemovedVolume) -> io::Result<Name> {
    let RemovedVolume { id, name, path, .. } = removed;
    let spec = Volume::default();
    let record = Record {
        id,
        namespace,
        name,
        spec,
        is_adopted: false,
        mount_point: None,
        is_retired: false,
    };
    folder.update(&record, |copy| copy.history = History::of_no_volume(&record.id))?;
    folder.write(&record)?;
    folder.retire(&record.id)?;
    let data = folder.data(&record.id);
    meros_images::owner::act(|| fs::rename(&path, &data))?;
    sync_folder(&data).map(|()| record.key())
}
