//! This master's blobs on its disk. All calls block.
//!
//! `sha256/DIGITS` is a verified blob, and the time of its last change is when it was last verified. `partial/` has
//! uploads, transfers, and files that are being deleted.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use meros_runtime::{private, whole_file};
use ring::digest::{Context, SHA256};
use tempfile::TempPath;
use tracing::error;

use crate::Digest;

/// In the work directory.
const FOLDER: &str = "blobs-v1";
/// Blobs leave so much of the disk to the masters' logs, or a tenth of a smaller disk.
const RESERVED_BYTES: u64 = 2 << 30;
const READ_BYTES: usize = 256 << 10;

#[derive(Debug, Clone)]
pub(crate) struct Files {
    folder: PathBuf,
}

impl Files {
    pub(crate) fn new(work_dir: &Path) -> Self {
        Self { folder: work_dir.join(FOLDER) }
    }

    pub(crate) fn path_of(&self, digest: &Digest) -> PathBuf {
        self.folder.join("sha256").join(digest.digits())
    }

    pub(crate) fn has(&self, digest: &Digest) -> bool {
        self.path_of(digest).is_file()
    }

    pub(crate) fn partial_path(&self, name: &str) -> PathBuf {
        self.folder.join("partial").join(name)
    }

    /// A new name among the partial files. Dropping it deletes the file.
    pub(crate) fn temporary(&self) -> io::Result<TempPath> {
        TempPath::try_from_path(self.partial_path(&uuid::Uuid::new_v4().to_string()))
    }

    /// Whether so many more bytes fit on its disk. Blocks.
    pub(crate) fn has_room_for(&self, bytes: u64) -> bool {
        let work_dir = self.folder.parent().unwrap_or(&self.folder);
        File::open(work_dir).and_then(|folder| check_room(&folder, bytes)).is_ok()
    }

    /// A master without blobs has no folder for them.
    pub(crate) fn make_folders(&self) -> io::Result<()> {
        let (whole, partial) = (self.folder.join("sha256"), self.folder.join("partial"));
        if whole.is_dir() && partial.is_dir() {
            return Ok(());
        }
        [&whole, &partial].into_iter().try_for_each(|it| private::make_folder(it))?;
        whole_file::sync_folder(&whole).and_then(|()| whole_file::sync_folder(&self.folder))
    }

    /// Each blob with the time since it was verified.
    pub(crate) fn whole(&self) -> impl Iterator<Item = (Digest, Duration)> {
        let named =
            |(path, age): (PathBuf, _)| Some((Digest::named(path.file_name()?.to_str()?)?, age));
        ages(&self.folder.join("sha256")).filter_map(named)
    }

    /// Each partial file with the time since it was written to.
    pub(crate) fn partial(&self) -> impl Iterator<Item = (PathBuf, Duration)> {
        ages(&self.folder.join("partial"))
    }

    /// Takes a blob's name away, which is quick also for a large one.
    pub(crate) fn set_aside(&self, digest: &Digest) -> io::Result<TempPath> {
        let aside = self.temporary()?;
        fs::rename(self.path_of(digest), &aside).map(|()| aside)
    }

    /// Reads a whole blob, and discards it if it is damaged.
    pub(crate) fn verify(&self, digest: &Digest) {
        let read = || {
            let (mut file, mut hash) = (File::open(self.path_of(digest))?, Context::new(&SHA256));
            hash_rest(&mut file, &mut hash)?;
            file.set_modified(SystemTime::now())?;
            io::Result::Ok(Digest::of_hash(&hash) == *digest)
        };
        if read().map_or_else(|error| is_damage(&error), |is_same| !is_same) {
            self.discard(digest);
        }
    }

    pub(crate) fn discard(&self, digest: &Digest) {
        error!(%digest, "a blob is damaged: it is deleted, and fetched from another master");
        drop(self.set_aside(digest));
    }
}

/// A lack of descriptors or memory says nothing about a file.
pub(crate) fn is_damage(error: &io::Error) -> bool {
    error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error())
}

/// Returns how many bytes it has read.
pub(crate) fn hash_rest(file: &mut File, hash: &mut Context) -> io::Result<u64> {
    let (mut buffer, mut total) = (vec![0; READ_BYTES], 0);
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(total),
            length => {
                hash.update(&buffer[..length]);
                total += length as u64;
            }
        }
    }
}

/// Fails if so many more bytes on the disk of `file` would leave less than is reserved.
pub(crate) fn check_room(file: &File, bytes: u64) -> io::Result<()> {
    let disk = rustix::fs::fstatvfs(file)?;
    let reserved = RESERVED_BYTES.min(disk.f_blocks.saturating_mul(disk.f_frsize) / 10);
    if disk.f_bavail.saturating_mul(disk.f_frsize) >= reserved + bytes {
        return Ok(());
    }
    let why = "it is nearly full, and the rest is for the masters' logs; `meros image prune` may make room";
    Err(io::Error::new(io::ErrorKind::StorageFull, why))
}

/// A time in the future counts as just as old: the clock was set back.
fn ages(folder: &Path) -> impl Iterator<Item = (PathBuf, Duration)> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten().filter_map(|entry| {
        let age = entry.metadata().ok()?.modified().ok()?.elapsed();
        Some((entry.path(), age.unwrap_or_else(|ahead| ahead.duration())))
    })
}
