//! The files by which one start of a server tells the next one what is wrong with a database. Blocks.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::fs::fchown;
use std::path::Path;

use rustix::fs::{AtFlags, Mode, OFlags, ResolveFlags, fstat, open, openat, openat2, unlinkat};
use tracing::warn;

pub(super) struct Marker {
    pub(super) name: &'static str,
    /// For a user who finds the file.
    text: &'static str,
}

pub(super) const MISSED: Marker = Marker {
    name: "MEROS_MISSED",
    text: "A task with this folder has started a new database instead of this one, and Meros has ended it.\n\
           Meros removes this file when a server opens this database. Delete it to go on with the new one.\n",
};

pub(super) const OUTDATED_LOG: Marker = Marker {
    name: "MEROS_OUTDATED_LOG",
    text: "The append-only log in this folder is older than dump.rdb, so Meros ends a Redis that loads it.\n\
           `redis-cli config set appendonly yes` writes a new log. Delete this file to go on with the old one.\n",
};

impl Marker {
    pub(super) fn exists(&self, directory: &Path) -> bool {
        directory.join(self.name).symlink_metadata().is_ok()
    }

    /// Replaces an earlier one, so that it has the current time.
    pub(super) fn create(&self, mount: &Path, directory: &Path) {
        self.remove(mount, directory);
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let written = open_within(mount, directory).and_then(|directory| {
            let mode = Mode::from_raw_mode(0o644);
            let mut file = File::from(openat(&directory, self.name, flags, mode)?);
            // Start scripts change the owner of all files, and fail on one that the container's users don't have.
            let owner = fstat(&directory)?;
            fchown(&file, Some(owner.st_uid), Some(owner.st_gid))?;
            file.write_all(self.text.as_bytes())
        });
        if let Err(error) = written {
            warn!(%error, ?directory, name = self.name, "could not mark a database");
        }
    }

    pub(super) fn remove(&self, mount: &Path, directory: &Path) {
        let removed = open_within(mount, directory)
            .and_then(|directory| Ok(unlinkat(directory, self.name, AtFlags::empty())?));
        if let Some(error) = removed.err().filter(|it| it.kind() != io::ErrorKind::NotFound) {
            warn!(%error, ?directory, name = self.name, "could not remove the mark of a database");
        }
    }
}

/// The task may have put a link in the place of the directory.
fn open_within(mount: &Path, directory: &Path) -> io::Result<OwnedFd> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let within = Path::new(".").join(directory.strip_prefix(mount).map_err(io::Error::other)?);
    let top = open(mount, flags, Mode::empty())?;
    Ok(openat2(
        top,
        within,
        flags,
        Mode::empty(),
        ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS,
    )?)
}
