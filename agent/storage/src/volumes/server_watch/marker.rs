//! The file that says of a database that a server has started without it. Blocks.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::fs::fchown;
use std::path::Path;

use rustix::fs::{AtFlags, Mode, OFlags, ResolveFlags, fstat, open, openat, openat2, unlinkat};
use tracing::warn;

pub(super) const NAME: &str = "MEROS_MISSED";
const TEXT: &str = "A task with this folder has started a new database instead of this one, and Meros has ended it.\n\
                    Meros removes this file when a server opens this database. Delete it to go on with the new one.\n";

pub(super) fn exists(directory: &Path) -> bool {
    directory.join(NAME).symlink_metadata().is_ok()
}

pub(super) fn create(mount: &Path, directory: &Path) {
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    let written = open_within(mount, directory).and_then(|directory| {
        let mut file = File::from(openat(&directory, NAME, flags, Mode::from_raw_mode(0o644))?);
        // Start scripts change the owner of all files, and fail on one that the container's users don't have.
        let owner = fstat(&directory)?;
        fchown(&file, Some(owner.st_uid), Some(owner.st_gid))?;
        file.write_all(TEXT.as_bytes())
    });
    if let Some(error) = written.err().filter(|it| it.kind() != io::ErrorKind::AlreadyExists) {
        warn!(%error, ?directory, "could not mark a database that a task has missed");
    }
}

pub(super) fn remove(mount: &Path, directory: &Path) {
    let removed = open_within(mount, directory)
        .and_then(|directory| Ok(unlinkat(directory, NAME, AtFlags::empty())?));
    if let Some(error) = removed.err().filter(|it| it.kind() != io::ErrorKind::NotFound) {
        warn!(%error, ?directory, "could not remove the mark of a database");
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
