//! Writes and syncs that fail on purpose, so that a test can see what each of them would do.
//!
//! Part of every build, where it costs a look at a flag beside a write to the disk.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};

use crate::sync::lock;

static IS_ANY: AtomicBool = AtomicBool::new(false);
/// Below which folder, and how many more succeed before one fails.
static FAULTS: Mutex<Vec<(PathBuf, u32)>> = Mutex::new(Vec::new());

/// Has one write or sync of logs below `folder` fail, once `after` others have succeeded.
pub fn fail_once(folder: &Path, after: u32) {
    faults().push((folder.to_owned(), after));
    IS_ANY.store(true, Ordering::Release);
}

/// Lets everything below `folder` succeed again. Whether the fault had happened by now.
pub fn heal(folder: &Path) -> bool {
    let mut faults = faults();
    let before = faults.len();
    faults.retain(|(of, _)| of != folder);
    faults.len() == before
}

/// Comes before each write and sync of the log at `path`.
pub(super) fn point(path: &Path) -> io::Result<()> {
    if !IS_ANY.load(Ordering::Acquire) {
        return Ok(());
    }
    let mut faults = faults();
    let Some(at) = faults.iter().position(|(of, _)| path.starts_with(of)) else { return Ok(()) };
    if faults[at].1 > 0 {
        faults[at].1 -= 1;
        return Ok(());
    }
    faults.remove(at);
    Err(io::Error::other("a fault that a test asked for"))
}

fn faults() -> MutexGuard<'static, Vec<(PathBuf, u32)>> {
    lock(&FAULTS)
}
