//! Measures the files below a directory, which tasks may change meanwhile. Blocks.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, fstat, open, stat, statat};

/// Counts as restic does: the lengths of regular files, once for each name. It skips what disappears.
pub(super) fn bytes_below(top: &Path) -> io::Result<u64> {
    let (mut folders, mut bytes) = (vec![(top.to_owned(), stat(top)?)], 0_u64);
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    while let Some((path, listed)) = folders.pop() {
        let Ok(folder) = open(&path, flags, Mode::empty()) else { continue };
        let opened = fstat(&folder)?;
        // A task may have replaced a parent by a link to the host's files.
        if (opened.st_dev, opened.st_ino) != (listed.st_dev, listed.st_ino) {
            continue;
        }
        for entry in Dir::read_from(&folder).into_iter().flatten().map_while(Result::ok) {
            let name = OsStr::from_bytes(entry.file_name().to_bytes());
            let Ok(found) = statat(&folder, name, AtFlags::SYMLINK_NOFOLLOW) else { continue };
            match FileType::from_raw_mode(found.st_mode) {
                FileType::Directory if name != "." && name != ".." => {
                    folders.push((path.join(name), found));
                }
                FileType::RegularFile => bytes = bytes.saturating_add(found.st_size.unsigned_abs()),
                _ => {}
            }
        }
    }
    Ok(bytes)
}
