//! A file that verifies each block that it reads.
//!
//! The checksums are only in memory: a block gets its own when it is written, or read for the first time. So the
//! owner has to verify the content by other means when it opens the file.
//!
//! Invariant: after the first damage, nothing more is read or written.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock, RwLockWriteGuard};

use redb::BackendError;

use crate::Damage;

/// The size of `redb`'s smallest pages. It reads and writes only whole pages, except for its header.
const BLOCK_BYTES: usize = 4_096;
/// Stands for a block without a checksum, and is larger than any.
const UNKNOWN: u64 = u64::MAX;

#[derive(Debug)]
pub(crate) struct CheckedFile {
    file: File,
    /// One for each block. The lock is also held while the file is read or written, so that both agree.
    checksums: RwLock<Vec<AtomicU64>>,
    damage: Arc<OnceLock<Damage>>,
}

impl CheckedFile {
    /// `damage` is set when the first one is found. Takes over the lock on `file`.
    pub(crate) fn new(file: File, damage: Arc<OnceLock<Damage>>) -> io::Result<Self> {
        let mut checksums = Vec::new();
        checksums.resize_with(block_of(file.metadata()?.len()), || UNKNOWN.into());
        Ok(Self { file, checksums: RwLock::new(checksums), damage })
    }

    fn require_undamaged(&self) -> io::Result<()> {
        self.damage.get().map_or(Ok(()), |damage| Err(io::Error::other(damage.clone())))
    }

    fn lock_for_writing(&self) -> io::Result<RwLockWriteGuard<'_, Vec<AtomicU64>>> {
        let checksums = self.checksums.write().unwrap_or_else(PoisonError::into_inner);
        self.require_undamaged().map(|()| checksums)
    }

    /// Releases the file too, so that it can be opened again while handles on this one are left.
    fn report(&self, why: String) -> io::Error {
        let damage = self.damage.get_or_init(|| Damage(why));
        // Closing the file releases it at the latest.
        let _ = self.file.unlock();
        io::Error::other(damage.clone())
    }
}

impl redb::StorageBackend for CheckedFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.file.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let checksums = self.checksums.read().unwrap_or_else(PoisonError::into_inner);
        self.require_undamaged()?;
        if let Err(error) = self.file.read_exact_at(out, offset) {
            return Err(self.report(format!("byte {offset} can't be read: {error}")).into());
        }
        for (block, found) in whole_blocks(offset, out) {
            let Some(known) = checksums.get(block) else { continue };
            let first =
                known.compare_exchange(UNKNOWN, found, Ordering::Relaxed, Ordering::Relaxed);
            if first.is_err_and(|expected| expected != found) {
                let start = block * BLOCK_BYTES;
                let why = format!("the page at byte {start} has a wrong checksum");
                return Err(self.report(why).into());
            }
        }
        Ok(())
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        let mut checksums = self.lock_for_writing()?;
        self.file.set_len(length)?;
        checksums.resize_with(block_of(length), || UNKNOWN.into());
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.require_undamaged()?;
        Ok(self.file.sync_data()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let mut checksums = self.lock_for_writing()?;
        let touched = touched_blocks(offset, data.len());
        if checksums.len() < touched.end {
            checksums.resize_with(touched.end, || UNKNOWN.into());
        }
        checksums[touched].fill_with(|| UNKNOWN.into());
        self.file.write_all_at(data, offset)?;
        whole_blocks(offset, data).for_each(|(block, checksum)| checksums[block] = checksum.into());
        Ok(())
    }

    fn close(&self) -> Result<(), BackendError> {
        // A child process that hasn't executed its program yet would keep the lock. Some file systems have none.
        let _ = self.file.unlock();
        Ok(())
    }
}

fn block_of(offset: u64) -> usize {
    (offset / BLOCK_BYTES as u64) as usize
}

fn touched_blocks(offset: u64, length: usize) -> Range<usize> {
    block_of(offset)..block_of(offset + (length + BLOCK_BYTES - 1) as u64)
}

/// The number and the checksum of each block that `data` covers completely, if it begins at `offset`.
fn whole_blocks(offset: u64, data: &[u8]) -> impl Iterator<Item = (usize, u64)> {
    let start = offset.next_multiple_of(BLOCK_BYTES as u64);
    let (blocks, _) =
        data.get((start - offset) as usize..).unwrap_or_default().as_chunks::<BLOCK_BYTES>();
    (block_of(start)..).zip(blocks.iter().map(|block| u64::from(crc32c::crc32c(block))))
}
