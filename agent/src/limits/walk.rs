//! Counts a directory tree in steps, so that one with millions of files doesn't delay the others.

use std::collections::HashSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use meros_agent_core::limits::disk::Size;

/// stat(2) counts in these, whatever the file system's blocks are.
const BLOCK_BYTES: u64 = 512;

/// What `du -s` counts: blocks that are taken, a file with several names once, and nothing behind links. What goes
/// meanwhile, or can't be read, isn't counted.
#[derive(Debug, Default)]
pub(crate) struct Walk {
    unread: Vec<PathBuf>,
    linked: HashSet<(u64, u64)>,
    sum: Size,
}

impl Walk {
    /// Reads whole directories until it has seen so many entries. Returns the size if it has finished; the next step
    /// then begins anew. Blocks.
    pub(crate) fn step(&mut self, root: &Path, entries_max: usize) -> Option<Size> {
        if self.unread.is_empty() {
            self.unread.push(root.to_owned());
        }
        let mut entries = 0;
        while let Some(directory) = self.unread.pop_if(|_| entries < entries_max) {
            // It may have been replaced by a link since the last step.
            let Some(own) = fs::symlink_metadata(&directory).ok().filter(|it| it.is_dir()) else {
                continue;
            };
            self.add(&own);
            for entry in fs::read_dir(&directory).into_iter().flatten().flatten() {
                entries += 1;
                let Ok(found) = entry.metadata() else { continue };
                if found.is_dir() {
                    self.unread.push(entry.path());
                } else if found.nlink() == 1 || self.linked.insert((found.dev(), found.ino())) {
                    self.add(&found);
                }
            }
        }
        self.unread.is_empty().then(|| std::mem::take(self).sum)
    }

    pub(super) fn is_unfinished(&self) -> bool {
        !self.unread.is_empty()
    }

    fn add(&mut self, found: &fs::Metadata) {
        self.sum.bytes += found.blocks() * BLOCK_BYTES;
        self.sum.inodes += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_steps_count_what_one_large_step_does() {
        let root = tempfile::tempdir().expect("a temporary directory");
        fs::create_dir_all(root.path().join("a/b")).expect("writable");
        fs::write(root.path().join("a/b/file"), vec![1; 100_000]).expect("writable");
        let mut walk = Walk::default();
        let whole = walk.step(root.path(), usize::MAX).expect("it has finished");
        assert!(whole.inodes == 4 && whole.bytes >= 100_000, "{whole:?}");
        let steps = [(); 3].map(|()| walk.step(root.path(), 1));
        assert_eq!(steps, [None, None, Some(whole)]);
    }
}
