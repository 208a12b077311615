//! Gives a task access to its sandbox and its volumes.
//!
//! A task without an image that starts as root and then changes its user isn't admitted as that
//! user. It reaches its sandbox only by relative paths, unless it first runs `setfacl -m u:USER:x
//! ..`, and a volume only if that user already owns files there.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io};

use super::gate;

/// So many entries of a volume are looked at for their owners.
const ENTRIES_MAX: usize = 256;

/// How a task reaches its directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Way {
    /// By their paths on the host.
    Path,
    Mount,
}

#[derive(Debug, Clone, Copy)]
pub struct TaskAccess {
    /// `None`: root, or the agent's own user.
    pub user: Option<u32>,
    pub way: Way,
}

impl TaskAccess {
    /// `sandbox` is the outermost one of a nested container.
    pub fn grant_sandbox(self, sandbox: &Path) -> io::Result<()> {
        self.user.map_or(Ok(()), |uid| self.grant(sandbox, uid))
    }

    /// A task of root may become another user. The owners of the volume's files show which.
    pub fn grant_volume(self, volume: &Path) -> io::Result<()> {
        let users = self.user.map_or_else(|| owners(volume), |uid| vec![uid]);
        match is_behind_gate(volume) {
            true => users.into_iter().try_for_each(|uid| self.grant(volume, uid)),
            false => gate::close_disk(volume, &users),
        }
    }

    fn grant(self, directory: &Path, uid: u32) -> io::Result<()> {
        match self.way {
            Way::Path => gate::admit(directory, uid),
            Way::Mount => gate::stop_denying(directory, uid),
        }
    }
}

/// Whether a volume is at `volumes/roles/ROLE/ID`, and so not a mounted disk.
pub(super) fn is_behind_gate(volume: &Path) -> bool {
    volume.ancestors().nth(2).is_some_and(|roles| roles.ends_with("volumes/roles"))
}

/// The other users that own a directory or its entries. Only root has tasks of other users.
pub(super) fn owners(directory: &Path) -> Vec<u32> {
    if !rustix::process::geteuid().is_root() {
        return Vec::new();
    }
    let entries = fs::read_dir(directory).into_iter().flatten().flatten().take(ENTRIES_MAX);
    let found = entries.map(|entry| entry.metadata()).chain([fs::symlink_metadata(directory)]);
    let mut owners: Vec<u32> = found.flatten().map(|it| it.uid()).filter(|uid| *uid != 0).collect();
    owners.sort_unstable();
    owners.dedup();
    owners
}
