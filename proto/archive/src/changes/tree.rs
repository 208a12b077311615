//! Access to the files below one folder.

use std::fs::{File, Metadata};
use std::io;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use rustix::fs::{self, Mode, OFlags, ResolveFlags, SeekFrom};
use rustix::io::Errno;

use crate::root::{Root, about, path_of};

/// That many reads wait for a disk at once.
const THREADS: usize = 4;

/// Runs a function with the rights to all files. That function starts no thread.
pub type Enter = fn(&mut dyn FnMut()) -> io::Result<()>;

/// A folder that is sent or received.
pub struct Tree {
    root: OwnedFd,
    enter: Enter,
    pub(super) is_cancelled: Box<dyn Fn() -> bool + Send + Sync>,
    /// Of the checksums. It is random, so no prepared contents have the same one.
    pub(super) seed: u64,
    /// Other processes may replace a file by a device at any time.
    pub(super) is_live: bool,
}

impl Tree {
    /// Long readings end once `is_cancelled`.
    ///
    /// # Errors
    /// It is no folder.
    pub fn open(
        folder: &Path,
        enter: Enter,
        is_cancelled: Box<dyn Fn() -> bool + Send + Sync>,
    ) -> io::Result<Self> {
        let root = Root::Own.find(folder, OFlags::DIRECTORY)?;
        Ok(Self { root, enter, is_cancelled, seed: 0, is_live: true })
    }

    pub(super) fn act<T>(&self, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let (mut work, mut result) = (Some(work), None);
        (self.enter)(&mut || result = work.take().map(|work| work()))?;
        result.unwrap_or_else(|| Err(io::ErrorKind::Interrupted.into()))
    }

    /// Does jobs on several threads, each with a buffer of its own. The results are in the order of the jobs.
    pub(super) fn act_on_each<J: Sync, T: Send>(
        &self,
        jobs: &[J],
        work: impl Fn(&J, &mut Vec<u8>) -> io::Result<T> + Sync,
    ) -> io::Result<Vec<T>> {
        let batches = Vec::from_iter(jobs.chunks((jobs.len() / 256).clamp(1, 64)));
        let next = AtomicUsize::new(0);
        let take_batches = || {
            let (mut buffer, mut done) = (Vec::new(), Vec::new());
            loop {
                let place = next.fetch_add(1, Ordering::Relaxed);
                let Some(batch) = batches.get(place) else { return Ok(done) };
                if (self.is_cancelled)() {
                    return Err(super::wire::broken("it was closed"));
                }
                let results = batch.iter().map(|job| work(job, &mut buffer));
                done.push((place, results.collect::<io::Result<Vec<T>>>()?));
            }
        };
        let mut done = thread::scope(|scope| {
            let start = |_| thread::Builder::new().spawn_scoped(scope, || self.act(take_batches));
            let (threads, mut done) = ((0..THREADS.min(jobs.len())).map(start), Vec::new());
            for thread in Vec::from_iter(threads) {
                done.extend(thread?.join().map_err(|_| io::Error::other("a thread has failed"))??);
            }
            io::Result::Ok(done)
        })?;
        done.sort_unstable_by_key(|it| it.0);
        Ok(done.into_iter().flat_map(|it| it.1).collect())
    }

    pub(super) fn open_at(&self, name: &[u8], flags: OFlags) -> Result<File, Errno> {
        let mode = if flags.contains(OFlags::CREATE) { 0o600 } else { 0 };
        let confined = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_XDEV;
        let flags = flags | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        fs::openat2(&self.root, name, flags, Mode::from(mode), confined).map(File::from)
    }

    /// `None`: a task has removed it, or replaced a folder above it.
    pub(super) fn find(&self, name: &[u8], flags: OFlags) -> io::Result<Option<File>> {
        match self.open_at(name, flags) {
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) if self.is_live => Ok(None),
            Err(Errno::XDEV) => Err(io::Error::other("another file system is mounted there")),
            found => Ok(Some(found?)),
        }
    }

    /// Opens for reading what was a regular file, if it still is.
    pub(super) fn read(&self, name: &[u8]) -> io::Result<Option<(File, Metadata)>> {
        let flags = if self.is_live { OFlags::PATH } else { OFlags::NONBLOCK };
        let Some(found) = self.find(name, flags)? else { return Ok(None) };
        let metadata = found.metadata()?;
        Ok(match (metadata.is_file(), self.is_live) {
            (false, _) => None,
            (true, false) => Some((found, metadata)),
            (true, true) => Some((File::open(path_of(&found))?, metadata)),
        })
    }
}

/// The first part of `range` that is no hole. It is empty at the range's end if there is none.
pub(super) fn next_data(
    (file, metadata): &(File, Metadata),
    range: Range<u64>,
) -> io::Result<Range<u64>> {
    if metadata.blocks() >= metadata.len() / 512 {
        return Ok(range);
    }
    let find = |what| match fs::seek(file, what) {
        Err(Errno::NXIO) => Ok(range.end),
        found => found.map(|it| it.min(range.end)),
    };
    let start = find(SeekFrom::Data(range.start))?;
    Ok(start..find(SeekFrom::Hole(start))?)
}

/// What a task has cut off meanwhile reads as zeros.
pub(super) fn read_range<'a>(
    file: &File,
    range: Range<u64>,
    buffer: &'a mut Vec<u8>,
) -> io::Result<&'a [u8]> {
    let length = (range.end - range.start) as usize;
    buffer.resize(buffer.len().max(length), 0);
    match file.read_exact_at(&mut buffer[..length], range.start) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => buffer.fill(0),
        read => read?,
    }
    Ok(&buffer[..length])
}

/// Puts a file's name before an error.
pub(super) fn naming<T>(name: &[u8], result: io::Result<T>) -> io::Result<T> {
    result.map_err(|error| about(String::from_utf8_lossy(name), error))
}
