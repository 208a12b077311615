//! Tells readers of a stream how often it was rotated.
//!
//! Format 1 is only the length of a hidden file: twice the number of finished rotations, plus 1 during one. A
//! reader that finds the same length before and after a read has read one version of the files.

use std::fs::File;
use std::io;

use super::file::open;

pub(super) const SUFFIX: &str = ".rotations-v1";

/// The name of that file for a stream such as `stdout`.
pub fn rotations_file(stream: &str) -> String {
    format!(".{stream}{SUFFIX}")
}

/// Counts `rotate` as a rotation, even if it fails: it has renamed the older files by then.
///
/// # Errors
/// Those of `rotate` and of the operating system.
pub fn count_rotation(
    sandbox: &File,
    stream: &str,
    rotate: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    let (file, length) = open(sandbox, &rotations_file(stream))?;
    let finished = length.next_multiple_of(2);
    file.set_len(finished + 1)?;
    rotate().and(file.set_len(finished + 2))
}
