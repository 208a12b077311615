//! A blob while it arrives: written and hashed as a stream, with little of it in memory.

use std::fmt::Display;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::whole_file;
use ring::digest::{Context, SHA256};
use tokio::sync::OwnedMutexGuard;
use tokio::time::timeout;

use crate::files::{Files, check_room, hash_rest};
use crate::{BlobError, Digest};

/// The largest blob.
const BLOB_BYTES_MAX: u64 = 32 << 30;
/// So much is written at once, while the next batch is received.
const BATCH_BYTES: usize = 1 << 20;
/// A sync of the masters' logs may have to wait for all unsynced data on their file system.
const UNSYNCED_BYTES_MAX: u64 = 16 << 20;
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// The bytes of a body. The error says why it has broken off.
pub(crate) type Body = futures_util::stream::BoxStream<'static, Result<Bytes, String>>;

/// A thread that writes keeps the lock, also if its request has ended.
pub(crate) type Locked = OwnedMutexGuard<Partial>;

pub(crate) struct Partial {
    path: PathBuf,
    file: File,
    hash: Context,
    pub(crate) bytes: u64,
    synced: u64,
    /// It has become a blob, or was given up.
    pub(crate) is_closed: bool,
}

pub(crate) fn body_of<E: Display>(
    pieces: impl Stream<Item = Result<Bytes, E>> + Send + 'static,
) -> Body {
    pieces.map(|piece| piece.map_err(|error| error.to_string())).fuse().boxed()
}

pub(crate) fn check_size(bytes: u64) -> Result<(), BlobError> {
    if bytes > BLOB_BYTES_MAX {
        let why = format!("a layer or file can have at most {} GiB", BLOB_BYTES_MAX >> 30);
        return Err(BlobError::TooLarge(why));
    }
    Ok(())
}

impl Partial {
    /// Creates the file, or goes on at its end. Blocks.
    pub(crate) fn open(files: &Files, path: &Path) -> io::Result<Self> {
        files.make_folders()?;
        let mut options = meros_runtime::private::options();
        let mut file = options.read(true).write(true).create(true).truncate(false).open(path)?;
        let mut hash = Context::new(&SHA256);
        let bytes = hash_rest(&mut file, &mut hash)?;
        Ok(Self { path: path.to_owned(), file, hash, bytes, synced: 0, is_closed: false })
    }

    /// Appends a body. `check` is asked before each write, with the size that it leads to. What has arrived of a
    /// broken body stays.
    pub(crate) async fn receive(
        mut partial: Locked,
        mut body: Body,
        check: impl Fn(u64) -> Result<(), BlobError>,
    ) -> Result<Locked, BlobError> {
        let mut batch = next_batch(&mut body).await?;
        while !batch.is_empty() {
            let bytes = partial.bytes + batch.len() as u64;
            check_size(bytes)?;
            check(bytes)?;
            let writing = spawn_blocking(move || partial.append(&batch).map(|()| partial));
            let next = next_batch(&mut body).await;
            partial = writing.await??;
            batch = next?;
        }
        Ok(partial)
    }

    pub(crate) fn verify(&self, expected: &Digest) -> Result<(), BlobError> {
        let found = Digest::of_hash(&self.hash);
        let wrong = || {
            BlobError::WrongDigest(format!("the content has the digest {found}, not {expected}"))
        };
        (found == *expected).then_some(()).ok_or_else(wrong)
    }

    /// Makes it a blob of this master. Blocks.
    pub(crate) fn place(&mut self, files: &Files) -> io::Result<()> {
        self.is_closed = true;
        let place = files.path_of(&Digest::of_hash(&self.hash));
        self.file.sync_all()?;
        fs::rename(&self.path, &place)?;
        whole_file::sync_folder(&place)
    }

    fn append(&mut self, batch: &[u8]) -> io::Result<()> {
        check_room(&self.file, batch.len() as u64)?;
        let bytes = self.bytes + batch.len() as u64;
        let mut written = self.file.write_all_at(batch, self.bytes);
        if written.is_ok() && bytes - self.synced >= UNSYNCED_BYTES_MAX {
            (written, self.synced) = (self.file.sync_data(), bytes);
        }
        // After a failure, the file may differ from what was hashed.
        self.is_closed |= written.is_err();
        self.hash.update(batch);
        self.bytes = bytes;
        written
    }
}

/// Empty at the end of the body.
async fn next_batch(body: &mut Body) -> Result<Vec<u8>, BlobError> {
    let broken = |why: &str| BlobError::Unavailable(format!("the upload has broken off: {why}"));
    let mut batch = Vec::new();
    while batch.len() < BATCH_BYTES {
        let piece =
            timeout(SILENCE_MAX, body.next()).await.map_err(|_| broken("nothing arrives"))?;
        let Some(piece) = piece else { break };
        batch.extend_from_slice(&piece.map_err(|why| broken(&why))?);
    }
    Ok(batch)
}
