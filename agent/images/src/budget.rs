//! The limits of one pull, which stop decompression bombs and keep it from filling the disk.

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use meros_proto::sizes;
use tokio_util::sync::CancellationToken;

/// Pulls leave this much of the disk to the agent's log and to tasks.
const FREE_BYTES_MIN: u64 = 64 << 20;
const DISK_CHECK_BYTES: u64 = 4 << 20;

pub(crate) struct Budget {
    directory: PathBuf,
    bytes_max: u64,
    used: AtomicU64,
    cancelled: CancellationToken,
}

impl Budget {
    pub(crate) fn new(directory: &Path, bytes_max: u64, cancelled: CancellationToken) -> Self {
        Self { directory: directory.to_owned(), bytes_max, used: AtomicU64::new(0), cancelled }
    }

    pub(crate) fn spend(&self, bytes: u64) -> io::Result<()> {
        let add = |used: u64| Some(used.saturating_add(bytes));
        let (Ok(before) | Err(before)) = self.used.try_update(Relaxed, Relaxed, add);
        let used = before.saturating_add(bytes);
        let reason = if self.cancelled.is_cancelled() {
            "the pull was cancelled".to_owned()
        } else if used > self.bytes_max {
            format!("the image has more than {} (--image-size-limit)", sizes::text(self.bytes_max))
        } else if before == 0 || before / DISK_CHECK_BYTES != used / DISK_CHECK_BYTES {
            return self.check_disk(bytes);
        } else {
            return Ok(());
        };
        Err(io::Error::other(reason))
    }

    fn check_disk(&self, bytes: u64) -> io::Result<()> {
        let disk = rustix::fs::statvfs(&self.directory)?;
        if disk.f_bavail * disk.f_frsize < bytes.saturating_add(FREE_BYTES_MIN) {
            return Err(io::Error::new(
                io::ErrorKind::StorageFull,
                "the disk of the image store is full",
            ));
        }
        Ok(())
    }

    /// Spends what is read.
    pub(crate) fn reader<R: Read>(&self, reader: R) -> impl Read {
        CountingReader(reader, self)
    }
}

struct CountingReader<'a, R>(R, &'a Budget);

impl<R: Read> Read for CountingReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.0.read(buffer)?;
        self.1.spend(length as u64).map(|()| length)
    }
}
