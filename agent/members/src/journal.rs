//! The file from which a restarted agent knows its members and the leader's last word.
//!
//! A snapshot is followed by one entry for each batch, so a change costs the same in any cluster. Entries aren't
//! synced: no container outlives the host's page cache.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use meros_networks::{Barrier, View};
use meros_proto::networks::{Member, Update};
use meros_runtime::whole_file;
use prost::Message;

const VERSION: u32 = 1;
/// The file is rewritten when the entries outweigh both the snapshot and this.
const ENTRY_BYTES_MIN: usize = 256 << 10;

/// Each is preceded by its length as a varint.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Entry {
    /// Only in the snapshot.
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(message, repeated, tag = "2")]
    pub(super) updates: Vec<Update>,
    /// New and changed members of this host.
    #[prost(message, repeated, tag = "3")]
    pub(super) members: Vec<Own>,
    #[prost(fixed32, repeated, tag = "4")]
    pub(super) removed: Vec<u32>,
    /// The address that was handed out last. 0: as before.
    #[prost(fixed32, tag = "5")]
    pub(super) last: u32,
    /// `None`: as before.
    #[prost(message, optional, tag = "6")]
    pub(super) barriers: Option<Barriers>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Barriers {
    #[prost(message, repeated, tag = "1")]
    all: Vec<StoredBarrier>,
}

#[derive(Clone, PartialEq, Message)]
struct StoredBarrier {
    #[prost(string, repeated, tag = "1")]
    hosts: Vec<String>,
    #[prost(fixed32, repeated, tag = "2")]
    members: Vec<u32>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Own {
    #[prost(string, tag = "1")]
    pub(super) container: String,
    #[prost(message, required, tag = "2")]
    pub(super) member: Member,
}

#[derive(Debug)]
pub(super) struct Journal {
    path: PathBuf,
    /// With the bytes that may still be appended. `None`: the file must be rewritten first.
    open: Option<(File, usize)>,
}

impl Barriers {
    pub(super) fn of(view: &View) -> Self {
        let stored = |barrier: &Barrier| StoredBarrier {
            hosts: barrier.hosts.iter().cloned().collect(),
            members: barrier.members.iter().map(|it| it.to_bits()).collect(),
        };
        Self { all: view.barriers().map(stored).collect() }
    }

    pub(super) fn restore(&self, view: &mut View) {
        let barrier = |stored: &StoredBarrier| Barrier {
            hosts: stored.hosts.iter().cloned().collect(),
            members: stored.members.iter().map(|it| (*it).into()).collect(),
        };
        view.restore_barriers(self.all.iter().map(barrier).collect());
    }
}

impl Journal {
    /// Also returns its entries, without one that a crash has cut.
    ///
    /// # Errors
    /// It can't be read, or a later release wrote it.
    pub(super) fn open(path: &Path) -> io::Result<(Self, Vec<Entry>)> {
        let bytes = match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            read => read?,
        };
        let mut rest = &bytes[..];
        let next = || Entry::decode_length_delimited(&mut rest).ok();
        let entries = Vec::from_iter(std::iter::from_fn(next));
        if !bytes.is_empty() && entries.first().is_none_or(|it| it.version != VERSION) {
            let why = format!("{} is damaged or of a later release", path.display());
            return Err(io::Error::other(why));
        }
        Ok((Self { path: path.to_owned(), open: None }, entries))
    }

    /// `snapshot` includes `entry`. After an error the next call writes everything, even with an empty entry.
    pub(super) fn append(
        &mut self,
        entry: &Entry,
        snapshot: impl FnOnce() -> Entry,
    ) -> io::Result<()> {
        if self.open.is_some() && *entry == Entry::default() {
            return Ok(());
        }
        let bytes = entry.encode_length_delimited_to_vec();
        self.open = Some(match self.open.take().filter(|(_, room)| *room >= bytes.len()) {
            Some((mut file, room)) => {
                file.write_all(&bytes)?;
                (file, room - bytes.len())
            }
            None => {
                let bytes =
                    Entry { version: VERSION, ..snapshot() }.encode_length_delimited_to_vec();
                whole_file::replace(&self.path, &bytes, 0o600)?;
                (
                    OpenOptions::new().append(true).open(&self.path)?,
                    bytes.len().max(ENTRY_BYTES_MIN),
                )
            }
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(last: u32) -> Entry {
        Entry { last, ..Entry::default() }
    }

    #[test]
    fn a_cut_entry_is_dropped_and_nothing_is_appended_behind_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("journal");
        let lasts = || Vec::from_iter(Journal::open(&path).unwrap().1.iter().map(|it| it.last));
        let (mut journal, _) = Journal::open(&path).unwrap();
        (1..=3).for_each(|last| journal.append(&entry(last), || entry(10)).unwrap());
        assert_eq!(lasts(), [10, 2, 3]);
        let bytes = fs::read(&path).unwrap();
        fs::write(&path, &bytes[..bytes.len() - 1]).unwrap();
        assert_eq!(lasts(), [10, 2]);
        Journal::open(&path).unwrap().0.append(&entry(4), || entry(11)).unwrap();
        assert_eq!(lasts(), [11]);
    }

    #[test]
    fn the_file_stays_small_and_a_later_version_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let (mut journal, _) = Journal::open(file.path()).unwrap();
        let large = Entry { removed: vec![1; ENTRY_BYTES_MIN / 16], ..Entry::default() };
        (0..20).for_each(|_| journal.append(&large, || entry(1)).unwrap());
        assert!(fs::read(file.path()).unwrap().len() < 2 * ENTRY_BYTES_MIN);
        let later = Entry { version: VERSION + 1, ..Entry::default() };
        fs::write(file.path(), later.encode_length_delimited_to_vec()).unwrap();
        assert!(Journal::open(file.path()).unwrap_err().to_string().contains("later release"));
    }
}
