//! Notices a disk that takes no writes, also while the role has nothing to write to it.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant, SystemTime};
use std::{io, thread};

use tracing::warn;

use crate::sync::lock;

const INTERVAL: Duration = Duration::from_secs(5);
/// A busy disk takes some seconds too.
const HUNG_AFTER: Duration = Duration::from_secs(15);

/// When the write began that is under way.
type Pending = Mutex<Option<Instant>>;

/// Probes the disk of one folder until the last clone is dropped.
#[derive(Debug, Clone)]
pub struct DiskProbe {
    folder: PathBuf,
    pending: Arc<Pending>,
}

impl DiskProbe {
    /// The folder needn't exist yet. Each probe changes its time.
    pub fn start(folder: &Path) -> Self {
        let probe = Self { folder: folder.to_owned(), pending: Arc::default() };
        let (folder, pending) = (probe.folder.clone(), Arc::downgrade(&probe.pending));
        let named = thread::Builder::new().name("disk probe".to_owned());
        if let Err(error) = named.spawn(move || repeat(&folder, &pending)) {
            warn!(%error, "a hung disk won't be noticed");
        }
        probe
    }

    /// Set while the disk hangs.
    pub fn hung_folder(&self) -> Option<&Path> {
        let began = (*lock(&self.pending))?;
        (began.elapsed() > HUNG_AFTER).then_some(&self.folder)
    }
}

fn repeat(folder: &Path, pending: &Weak<Pending>) {
    loop {
        thread::sleep(INTERVAL);
        let Some(pending) = pending.upgrade() else { return };
        *lock(&pending) = Some(Instant::now());
        // A disk that refuses doesn't hang.
        let _ = touch(folder);
        *lock(&pending) = None;
    }
}

/// Needs no free space, and leaves no file.
fn touch(folder: &Path) -> io::Result<()> {
    let folder = File::open(folder)?;
    folder.set_modified(SystemTime::now())?;
    folder.sync_all()
}
