//! Looks at the files below a directory, which tasks may change meanwhile. Blocks.

use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::path::Path;

use meros_agent_base::tree_walk::{Entry, TreeWalk};
use rustix::fs::{FileType, Mode, OFlags, openat, stat};

use crate::volumes::databases::find_database;

const SQLITE_HEADER: [u8; 16] = *b"SQLite format 3\0";
/// The smallest page of SQLite. Its files consist of whole pages.
const SQLITE_PAGE_BYTES: u64 = 512;

/// Two surveys of a directory are equal only if nothing in it has changed between them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::volumes) struct Survey {
    /// As restic counts: the lengths of regular files, once for each name.
    pub(super) bytes: u64,
    /// The latest change time, in seconds.
    pub(super) last_change: i64,
    /// Of the inodes and their change times, in any order.
    digest: u64,
}

impl Survey {
    pub(in crate::volumes) fn of(top: &Path) -> io::Result<Self> {
        // A missing directory isn't an empty one.
        stat(top)?;
        let mut survey = Self::default();
        TreeWalk::default().step(top, usize::MAX, |Entry { stat: found, .. }| {
            if FileType::from_raw_mode(found.st_mode) == FileType::RegularFile {
                survey.bytes = survey.bytes.saturating_add(found.st_size.unsigned_abs());
            }
            let mut hasher = DefaultHasher::new();
            (found.st_ino, found.st_ctime, found.st_ctime_nsec).hash(&mut hasher);
            survey.digest = survey.digest.wrapping_add(hasher.finish());
            survey.last_change = survey.last_change.max(found.st_ctime);
        });
        Ok(survey)
    }
}

/// What a copy takes on a disk, which is less than the files' lengths if they have holes.
pub(super) fn allocated_bytes(top: &Path) -> u64 {
    let mut blocks = 0_u64;
    TreeWalk::default().step(top, usize::MAX, |entry| {
        blocks = blocks.saturating_add(entry.stat.st_blocks.unsigned_abs());
    });
    blocks.saturating_mul(512)
}

/// Whether it has the files of a known database, or an SQLite file under any name.
pub(super) fn has_database(top: &Path) -> bool {
    let mut is_found = find_database(top).is_some();
    TreeWalk::default().step(top, usize::MAX, |entry| {
        is_found = is_found || is_sqlite(&entry).unwrap_or(false);
    });
    is_found
}

fn is_sqlite(Entry { folder, name, stat }: &Entry<'_>) -> io::Result<bool> {
    if !stat.st_size.unsigned_abs().is_multiple_of(SQLITE_PAGE_BYTES) {
        return Ok(false);
    }
    // A task may have replaced it by a link or a device.
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let found = File::from(openat(folder, *name, flags, Mode::empty())?);
    let mut header = [0; SQLITE_HEADER.len()];
    if found.metadata()?.is_file() {
        File::open(format!("/proc/self/fd/{}", found.as_raw_fd()))?.read_exact(&mut header)?;
    }
    Ok(header == SQLITE_HEADER)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_change_that_keeps_length_and_time_shows_and_sqlite_is_found_under_any_name() {
        let top = tempfile::tempdir().unwrap();
        let file = top.path().join("a/b/c/store");
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(&file, [1; 1024]).unwrap();
        let before = Survey::of(top.path()).unwrap();
        assert_eq!((before.bytes, Survey::of(top.path()).unwrap()), (1024, before));
        assert!(!has_database(top.path()));

        // The kernel's clock for files has ticks.
        std::thread::sleep(Duration::from_millis(20));
        let modified = file.metadata().unwrap().modified().unwrap();
        fs::write(&file, [&SQLITE_HEADER[..], &[1; 1008]].concat()).unwrap();
        File::open(&file).unwrap().set_modified(modified).unwrap();
        assert_ne!(Survey::of(top.path()).unwrap(), before);
        assert!(has_database(top.path()));
    }
}
