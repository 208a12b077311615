//! A volume that gets each version of a sent folder. Blocks.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};

use meros_images::{Seed, owner};
use meros_proto::ids::ContainerId;
use rustix::fs::{FlockOperation, flock};

#[derive(Clone)]
pub(super) struct MergedVolume {
    pub(super) directory: PathBuf,
    /// `directory` may have yet to appear.
    pub(super) is_new: bool,
    pub(super) version: String,
    /// The host's id of the container's root, unless that is the agent's own.
    pub(super) owner: Option<u32>,
}

impl MergedVolume {
    pub(super) fn is_current(&self) -> bool {
        owner::act(|| Ok(meros_archive::is_merged(&self.directory, &self.version))).unwrap_or(false)
    }

    pub(super) fn merge(&self, source: &Path, container: &ContainerId) -> io::Result<()> {
        // Containers can't reach the parent, and so can't hold its lock.
        let turn = File::open(self.directory.with_file_name(""))?;
        flock(&turn, FlockOperation::LockExclusive)?;
        if self.is_new
            && let Some(seed) = Seed::begin(&self.directory, container.as_str())?
        {
            // Services with different users share it.
            fs::set_permissions(seed.path(), Permissions::from_mode(0o777))?;
            chown(seed.path(), self.owner, self.owner)?;
            seed.finish()?;
        }
        owner::act(|| meros_archive::merge(source, &self.version, &self.directory, self.owner))
    }
}
