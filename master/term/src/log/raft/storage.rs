//! A member's files: `log` contains its ID, votes and entries, `snapshot` the state before them.
//!
//! The snapshot is written before the log is truncated. After a crash in between, the log has entries
//! that the snapshot includes already, which is harmless. The header of both files names the group,
//! so that one group can't open another's files.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::{fs, io};

use meros_master_raft::{MemberId, PersistedState, Write, truncate_and_append};
use meros_proto::raft::{Ballot, Entry, Snapshot};
use meros_runtime::durable::Durable;
use meros_runtime::log_file::{LogFile, OpenError, Space};
use meros_runtime::sync::lock;
use meros_runtime::whole_file::sync_folder;

use super::record::LogRecord;

/// The log of a member that is being created. It tells an interrupted creation from a lost log.
const FIRST_LOG: &str = "first-log";
const REMEDY: &str = "If the other masters have a leader: `meros master remove` this one, and join it again \
    with an empty work directory. Otherwise `meros master recover` one of them, or restore a backup";

/// Why a member's files can't be used. Each message is one line for the operator.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// A file can't be read, or belongs to another group.
    #[error(transparent)]
    File(OpenError),
    /// A checksum is wrong. The member has forgotten votes or entries that the others count on, so it must not
    /// continue under its id.
    #[error("{} is damaged at byte {at} ({why}). {REMEDY}", .path.display())]
    Damaged { path: PathBuf, at: u64, why: String },
    #[error("{}: {error}", .path.display())]
    Io { path: PathBuf, error: io::Error },
    /// The files contradict each other.
    #[error("{}: {why}. {REMEDY}", .path.display())]
    Inconsistent { path: PathBuf, why: String },
}

impl StorageError {
    pub(super) fn missing_log(folder: &Path) -> Self {
        Self::Inconsistent { path: folder.to_owned(), why: "the log is missing".to_owned() }
    }
}

impl From<OpenError> for StorageError {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Corrupt { path, at, why } => Self::Damaged { path, at, why },
            other => Self::File(other),
        }
    }
}

pub(super) struct MemberStorage {
    member: MemberId,
    log: LogFile<LogRecord>,
    log_growth: usize,
    snapshots: Snapshots,
}

/// The file with the newest snapshot. It is written by two threads: one saves this member's own
/// snapshots, the other those from the leader.
#[derive(Clone)]
pub(super) struct Snapshots {
    path: PathBuf,
    name: String,
    /// The index of the snapshot in the file. Locked while it is written.
    newest: Arc<Mutex<u64>>,
}

impl MemberStorage {
    pub(super) fn exists_in(folder: &Path) -> bool {
        folder.join("log").exists()
    }

    /// Whether a member has existed in `folder`, and its log is gone.
    pub(super) fn has_lost_log(folder: &Path) -> bool {
        let exists = |name| folder.join(name).exists();
        exists("snapshot") && !exists("log") && !exists(FIRST_LOG)
    }

    /// Creates the files of a new member.
    pub(super) fn create(
        folder: &Path,
        group: &str,
        saved: &PersistedState,
    ) -> Result<(), StorageError> {
        let io = |error| StorageError::Io { path: folder.to_owned(), error };
        meros_runtime::private::make_folder(folder).map_err(io)?;
        let (first_log, log) = (folder.join(FIRST_LOG), folder.join("log"));
        let records = records(saved.member, saved.ballot, saved.entries.clone());
        LogFile::replace(&first_log, &log_name(group), &records).map_err(io)?;
        if saved.snapshot.index > 0 {
            Snapshots::of(folder, group, 0).write(&saved.snapshot).map_err(io)?;
        }
        // The log is last, because its existence makes the member exist.
        fs::rename(first_log, &log).and_then(|()| sync_folder(&log)).map_err(io)
    }

    pub(super) fn open(folder: &Path, group: &str) -> Result<(Self, PersistedState), StorageError> {
        let inconsistent =
            |why: &str| StorageError::Inconsistent { path: folder.to_owned(), why: why.to_owned() };
        let (log, records) = LogFile::open(&folder.join("log"), &log_name(group))?;
        let mut saved = PersistedState::default();
        for record in records {
            match record {
                LogRecord::Member(member) => saved.member = member,
                LogRecord::Ballot(ballot) => saved.ballot = ballot,
                LogRecord::Entry(entry) => truncate_and_append(&mut saved.entries, [entry]),
                LogRecord::Outline(_) | LogRecord::Piece(_) | LogRecord::End => {
                    return Err(inconsistent("a snapshot in the log"));
                }
            }
        }
        if saved.member == 0 {
            return Err(inconsistent("the log doesn't say whose it is"));
        }
        let mut snapshots = Snapshots::of(folder, group, 0);
        if snapshots.path.exists() {
            let (_, records) = LogFile::open_with(&snapshots.path, &snapshots.name, Space::NONE)?;
            saved.snapshot = LogRecord::into_snapshot(records)
                .ok_or_else(|| inconsistent("the snapshot is not whole"))?;
            snapshots = Snapshots::of(folder, group, saved.snapshot.index);
        }
        let log_growth = bytes_of(&saved.entries);
        Ok((Self { member: saved.member, log, log_growth, snapshots }, saved))
    }

    /// Returns once `write` is durable.
    pub(super) fn write(&mut self, write: Write) -> io::Result<()> {
        let Write { snapshot, ballot, entries } = write;
        if let Some(snapshot) = snapshot {
            self.snapshots.write(&snapshot)?;
            return self.truncate_log(ballot, entries);
        }
        self.log_growth += bytes_of(&entries);
        let entries = entries.into_iter().map(LogRecord::Entry);
        self.log.commit(std::iter::once(LogRecord::Ballot(ballot)).chain(entries).collect())
    }

    /// Replaces the log by the entries after a snapshot.
    pub(super) fn truncate_log(&mut self, ballot: Ballot, entries: Vec<Entry>) -> io::Result<()> {
        self.log_growth = 0;
        self.log.rewrite(&records(self.member, ballot, entries))
    }

    /// The bytes of entries that the log has gained since it was last truncated. All that it had when it was opened count.
    pub(super) fn log_growth(&self) -> usize {
        self.log_growth
    }

    pub(super) fn snapshots(&self) -> Snapshots {
        self.snapshots.clone()
    }
}

impl Snapshots {
    fn of(folder: &Path, group: &str, newest: u64) -> Self {
        let newest = Arc::new(Mutex::new(newest));
        Self { path: folder.join("snapshot"), name: format!("{group} snapshot"), newest }
    }

    pub(super) fn newest(&self) -> u64 {
        *lock(&self.newest)
    }

    /// Replaces an older snapshot. Does nothing if the file has a newer one.
    pub(super) fn write(&self, snapshot: &Snapshot) -> io::Result<()> {
        let mut newest = lock(&self.newest);
        if snapshot.index > *newest {
            LogFile::replace(&self.path, &self.name, &LogRecord::snapshot(snapshot))?;
            *newest = snapshot.index;
        }
        Ok(())
    }
}

fn bytes_of(entries: &[Entry]) -> usize {
    entries.iter().map(prost::Message::encoded_len).sum()
}

fn log_name(group: &str) -> String {
    format!("{group} raft log")
}

fn records(member: MemberId, ballot: Ballot, entries: Vec<Entry>) -> Vec<LogRecord> {
    let entries = entries.into_iter().map(LogRecord::Entry);
    [LogRecord::Member(member), LogRecord::Ballot(ballot)].into_iter().chain(entries).collect()
}
