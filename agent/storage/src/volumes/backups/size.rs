//! Measures the files below a directory, which tasks may change meanwhile. Blocks.

use std::io;
use std::path::Path;

use meros_agent_base::tree_walk::{Entry, TreeWalk};
use rustix::fs::{FileType, stat};

/// Counts as restic does: the lengths of regular files, once for each name.
pub(super) fn bytes_below(top: &Path) -> io::Result<u64> {
    // A missing directory isn't an empty one.
    stat(top)?;
    let mut bytes = 0_u64;
    TreeWalk::default().step(top, usize::MAX, |Entry { stat: found, .. }| {
        if FileType::from_raw_mode(found.st_mode) == FileType::RegularFile {
            bytes = bytes.saturating_add(found.st_size.unsigned_abs());
        }
    });
    Ok(bytes)
}
