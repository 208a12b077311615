//! Folders for data on its way into or out of a volume. None outlasts its agent.

use std::fs;
use std::sync::LazyLock;

use meros_images::tree;
use meros_runtime::spawn::spawn_blocking;

use crate::volumes::folder::Folder;
use crate::volumes::state::Volumes;

/// Tells this process's stages from those of earlier agents.
static RUN: LazyLock<String> = LazyLock::new(|| format!("{:016x}", rand::random::<u64>()));

/// Has the layout of the folder of volumes. Dropping it removes what is still there.
pub(super) struct Stage(pub(super) Folder);

impl Drop for Stage {
    fn drop(&mut self) {
        let path = self.0.path.clone();
        // After a failure, the next agent sweeps it.
        spawn_blocking(move || tree::remove(&path));
    }
}

impl Volumes {
    /// The folder doesn't exist yet.
    pub(super) fn new_stage(&self) -> Stage {
        let name = format!("{:016x}", rand::random::<u64>());
        Stage(Folder::at(self.of_backups("restores").join(&*RUN).join(name)))
    }

    pub(super) async fn sweep_stages(&self) {
        let folder = self.of_backups("restores");
        let sweep = self.folder.run(|_| {
            let mut earlier = fs::read_dir(folder)?.flatten().filter(|it| it.file_name() != **RUN);
            earlier.try_for_each(|it| tree::remove(&it.path()))
        });
        // They only take space.
        let _ = sweep.await;
    }
}
