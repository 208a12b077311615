//! Counts a directory tree in steps, so that one with millions of files doesn't delay the others.

use std::collections::HashSet;
use std::path::Path;

use meros_agent_core::limits::disk::Size;
use rustix::fs::FileType;

use crate::tree_walk::{Entry, TreeWalk};

/// stat(2) counts in these, whatever the file system's blocks are.
const BLOCK_BYTES: u64 = 512;

/// What `du -s` counts: blocks that are taken, a file with several names once, and nothing behind links. What goes
/// meanwhile, or can't be read, isn't counted.
#[derive(Debug, Default)]
pub struct Walk {
    tree: TreeWalk,
    linked: HashSet<(u64, u64)>,
    sum: Size,
}

impl Walk {
    /// Reads whole directories until it has seen so many entries. Returns the size if it has finished; the next step
    /// then begins anew. Blocks.
    pub fn step(&mut self, root: &Path, entries_max: usize) -> Option<Size> {
        self.tree.step(root, entries_max, |Entry { stat: found, .. }| {
            let has_one_name = found.st_nlink == 1
                || FileType::from_raw_mode(found.st_mode) == FileType::Directory;
            if has_one_name || self.linked.insert((found.st_dev, found.st_ino)) {
                self.sum.bytes += found.st_blocks.unsigned_abs() * BLOCK_BYTES;
                self.sum.inodes += 1;
            }
        });
        self.tree.is_finished().then(|| std::mem::take(self).sum)
    }

    pub fn is_unfinished(&self) -> bool {
        !self.tree.is_finished()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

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
