//! Visits the entries of a directory tree that tasks may change meanwhile. It follows no link, and skips what
//! disappears or can't be read.
//!
//! Each directory is opened by its whole path, so one whose path exceeds Linux's 4,096 bytes is
//! skipped with its contents. Those files count toward no limit on disk use.

use std::ffi::OsStr;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, Stat, fstat, lstat, open, statat};

/// A walk that can pause between two directories.
#[derive(Debug, Default)]
pub struct TreeWalk {
    unread: Vec<Listed>,
}

/// A file or a directory, which has this name in the open `folder`.
pub struct Entry<'a> {
    pub folder: &'a OwnedFd,
    pub name: &'a OsStr,
    pub stat: Stat,
}

/// A directory as its parent has listed it.
#[derive(Debug)]
struct Listed {
    path: PathBuf,
    device_and_inode: (u64, u64),
}

impl TreeWalk {
    /// Reads whole directories until it has seen so many entries. A finished walk begins anew at `root`. Blocks.
    pub fn step(&mut self, root: &Path, entries_max: usize, mut visit: impl FnMut(Entry<'_>)) {
        if self.is_finished() {
            self.unread.extend(lstat(root).map(|found| Listed::new(root.to_owned(), &found)));
        }
        let mut entries = 0;
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        while let Some(listed) = self.unread.pop_if(|_| entries < entries_max) {
            let Ok(folder) = open(&listed.path, flags, Mode::empty()) else { continue };
            // A task may have replaced a parent by a link to the host's files.
            let is_same = |opened: &Stat| (opened.st_dev, opened.st_ino) == listed.device_and_inode;
            let Some(opened) = fstat(&folder).ok().filter(is_same) else { continue };
            visit(Entry { folder: &folder, name: OsStr::new("."), stat: opened });
            for entry in Dir::read_from(&folder).into_iter().flatten().map_while(Result::ok) {
                let name = OsStr::from_bytes(entry.file_name().to_bytes());
                if name == "." || name == ".." {
                    continue;
                }
                entries += 1;
                let Ok(found) = statat(&folder, name, AtFlags::SYMLINK_NOFOLLOW) else { continue };
                match FileType::from_raw_mode(found.st_mode) {
                    FileType::Directory => {
                        self.unread.push(Listed::new(listed.path.join(name), &found));
                    }
                    _ => visit(Entry { folder: &folder, name, stat: found }),
                }
            }
        }
    }

    pub fn is_finished(&self) -> bool {
        self.unread.is_empty()
    }
}

impl Listed {
    fn new(path: PathBuf, found: &Stat) -> Self {
        Self { path, device_and_inode: (found.st_dev, found.st_ino) }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_parent_that_becomes_a_link_leads_to_no_other_files() {
        let home = tempfile::tempdir().expect("a temporary directory");
        let path = |below| home.path().join(below);
        for folder in ["own/a/b", "host/b/secret"] {
            fs::create_dir_all(path(folder)).expect("writable");
        }
        let (mut walk, mut visited) = (TreeWalk::default(), 0);
        walk.step(&path("own"), 2, |_| visited += 1);
        assert_eq!((visited, walk.is_finished()), (2, false));
        fs::rename(path("own/a"), path("aside")).expect("writable");
        std::os::unix::fs::symlink(path("host"), path("own/a")).expect("a link");
        walk.step(&path("own"), usize::MAX, |_| visited += 1);
        assert_eq!((visited, walk.is_finished()), (2, true));
    }
}
