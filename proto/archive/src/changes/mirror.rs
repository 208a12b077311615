//! Makes a copy on the same host, with a last pass that is short enough to stop the tree's writers for it.
//!
//! That pass reads only the files that may have changed, and syncs nothing.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, BufReader, BufWriter, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::thread;
use std::time::{SystemTime, UNIX_EPOCH};

use rustix::fs::{self, OFlags};

use super::listing::{CHUNK_BYTES, Kind, Listing, Name, Selection};
use super::receiver::apply_changes;
use super::scan::{list_all, names};
use super::sender::send_changes;
use super::tree::{Tree, naming};
use super::wire::{self, Order, broken, is_broken};

/// The numbers of ext4, XFS, Btrfs and F2FS. They give a file a new change time also for the first write to a mapped
/// page after a sync.
const EXACT_FILE_SYSTEMS: [u32; 4] = [0xEF53, 0x5846_5342, 0x9123_683E, 0xF2F5_2010];
/// A change time may lag behind the clock, and be rounded to seconds.
const LAG_SECONDS: i64 = 2;

/// A folder and its copy, which nothing else uses and which begins empty. Errors end its use.
pub struct Mirror {
    original: Tree,
    copy: Tree,
    /// What the copy has.
    copied: Listing,
    /// The files whose copy is current for as long as they keep this stamp.
    settled: HashMap<Name, Stamp>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Stamp {
    inode: u64,
    /// Seconds and nanoseconds. No program can set this time.
    changed: (i64, i64),
}

/// Syncs the file system of an open folder. Returns a time in seconds: a file with an earlier change time gets a new one
/// with its next write. `None` if this file system doesn't promise that.
///
/// # Errors
/// The sync has failed.
pub fn settle(folder: impl AsFd) -> io::Result<Option<i64>> {
    if !EXACT_FILE_SYSTEMS.contains(&(fs::fstatfs(&folder)?.f_type as u32)) {
        return Ok(None);
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    fs::syncfs(folder)?;
    Ok(Some(now.as_secs().cast_signed() - LAG_SECONDS))
}

impl Mirror {
    /// Copies nothing yet.
    pub fn new(mut original: Tree, mut copy: Tree) -> Self {
        original.seed = RandomState::new().hash_one(());
        (copy.seed, copy.is_live) = (original.seed, false);
        Self { original, copy, copied: Listing::new(), settled: HashMap::new() }
    }

    /// Copies what differs, while tasks may change the original. Returns the bytes of data that were copied.
    ///
    /// # Errors
    /// A file can't be read or written, or the original's reading was cancelled.
    pub fn copy_round(&mut self) -> io::Result<u64> {
        let original = &self.original;
        let before = original.act(|| settle(original.open_at(b".", OFlags::DIRECTORY)?))?;
        if self.copied.is_empty() {
            self.copied = list_all(&self.copy, |_| false)?;
        }
        let mut stamps = self.stamps()?;
        let (changed, bytes) = self.copy_changes(&stamps)?;
        self.copied = list_again(&self.copy, &self.copied, |name| changed.contains_key(name))?;
        stamps.retain(|_, stamp| before.is_some_and(|time| stamp.changed.0 < time));
        self.settled = stamps;
        Ok(bytes)
    }

    /// The last pass, after at least one round. The copy equals the original if nothing changes that meanwhile.
    ///
    /// # Errors
    /// As for a round.
    pub fn finish(self) -> io::Result<()> {
        self.copy_changes(&self.stamps()?).map(drop)
    }

    fn stamps(&self) -> io::Result<HashMap<Name, Stamp>> {
        let mut files = names(&self.original)?;
        files.retain(|(_, is_file)| *is_file);
        let stamps = self.original.act_on_each(&files, |(name, _), _| {
            let Some(file) = naming(name, self.original.find(name, OFlags::PATH))? else {
                return Ok(None);
            };
            let found = file.metadata()?;
            Ok(Some(Stamp { inode: found.ino(), changed: (found.ctime(), found.ctime_nsec()) }))
        })?;
        let pairs = files.into_iter().zip(stamps);
        Ok(pairs.filter_map(|((name, _), stamp)| Some((name, stamp?))).collect())
    }

    fn copy_changes(&self, stamps: &HashMap<Name, Stamp>) -> io::Result<(Selection, u64)> {
        let is_settled =
            |name: &Name| self.settled.get(name).is_some_and(|old| stamps.get(name) == Some(old));
        // A new file is copied whole, so it needs no checksums.
        let is_compared = |name: &Name| self.copied.contains_key(name) && !is_settled(name);
        let own = list_again(&self.original, &self.copied, is_compared)?;
        let (orders, out) = io::pipe()?;
        thread::scope(|scope| {
            let applying = thread::Builder::new().spawn_scoped(scope, || {
                let mut orders = BufReader::with_capacity(CHUNK_BYTES as usize, orders);
                self.copy.act(|| apply_changes(&self.copy, &mut orders))
            })?;
            let sent = self.send(&own, out);
            match (applying.join().map_err(|_| io::Error::other("a thread has failed"))?, sent) {
                (Err(error), _) if !is_broken(&error) => Err(error),
                (applied, sent) => sent.and_then(|sent| applied.map(|_| sent)),
            }
        })
    }

    fn send(&self, own: &Listing, out: io::PipeWriter) -> io::Result<(Selection, u64)> {
        let mut out = BufWriter::new(Cancellable { out, tree: &self.original });
        let sent = send_changes(&self.original, own, &self.copied, &mut out)?;
        wire::write(&mut out, &Order::End)?;
        out.flush().map_err(broken).map(|()| sent)
    }
}

/// Lists a tree, but reads only the files that `is_read` selects. The others keep the checksums that are `known`.
fn list_again(
    tree: &Tree,
    known: &Listing,
    is_read: impl Fn(&Name) -> bool,
) -> io::Result<Listing> {
    let mut listing = list_all(tree, &is_read)?;
    for (name, item) in &mut listing {
        if matches!(item.kind, Kind::File { .. })
            && !is_read(name)
            && let Some(old) = known.get(name)
        {
            item.chunks.clone_from(&old.chunks);
        }
    }
    Ok(listing)
}

/// Fails once the reading of its tree is cancelled.
struct Cancellable<'a> {
    out: io::PipeWriter,
    tree: &'a Tree,
}

impl Write for Cancellable<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match (self.tree.is_cancelled)() {
            true => Err(io::Error::other("it was cancelled")),
            false => self.out.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
