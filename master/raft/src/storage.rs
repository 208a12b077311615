//! A member's copy of the log: a snapshot, and the entries around and after it.
//!
//! It contains the same as the driver's durable log. Some entries before the snapshot are kept for
//! members that are slightly behind, so that they don't need a snapshot.

use std::cell::Cell;
use std::collections::VecDeque;

use meros_proto::raft::entry::Payload;
use meros_proto::raft::{Ballot, Entry, Member, Snapshot};
use raft::{GetEntriesContext, RaftState, StorageError, eraftpb};

use crate::translate::{self, BadMessage};
use crate::{Committed, MemberId};

/// Factor by which more data is kept for a member that is about to need it.
const NEEDED_TIMES: u64 = 32;

/// The state that a member reads from its disk when it starts.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct PersistedState {
    pub member: MemberId,
    pub ballot: Ballot,
    /// The latest snapshot; index 0: none.
    pub snapshot: Snapshot,
    /// Consecutive entries that start at the snapshot's end or earlier.
    pub entries: Vec<Entry>,
}

impl PersistedState {
    /// Whether its entries follow its snapshot without a gap, and include all that it knows to be committed.
    pub fn is_whole(&self) -> bool {
        Storage::new(self.clone()).is_ok()
    }

    /// Creates a group with one member, whose state machine starts with `data`.
    pub fn founding(member: Member, data: bytes::Bytes) -> Self {
        // The log starts with a snapshot at index 1 instead of being empty. So every member that
        // joins must get this snapshot, and none can start with a log of its own.
        let (id, voters) = (member.id, vec![member]);
        Self {
            member: id,
            ballot: Ballot { term: 1, vote: 0, commit: 1 },
            snapshot: Snapshot { index: 1, term: 1, voters, learners: Vec::new(), data },
            entries: Vec::new(),
        }
    }

    /// All entries, as if they were committed: for recovery when the other members are lost for
    /// good.
    pub fn committed(&self) -> impl Iterator<Item = Committed> {
        self.entries.iter().map(|Entry { index, term, payload }| {
            let data = match payload {
                Some(Payload::Data(data)) => Some(data.clone()),
                _ => None,
            };
            Committed { index: *index, term: *term, data }
        })
    }

    /// A new member that waits to be added to a group.
    pub fn joining(member: MemberId) -> Self {
        Self { member, ..Self::default() }
    }
}

/// Appends `entries` to `log`, after removing existing entries from the same index on.
pub fn truncate_and_append(log: &mut Vec<Entry>, entries: impl IntoIterator<Item = Entry>) {
    for entry in entries {
        while log.last().is_some_and(|last| last.index >= entry.index) {
            log.pop();
        }
        log.push(entry);
    }
}

/// A member's copy of the log in memory.
pub(crate) struct Storage {
    ballot: Ballot,
    pub(crate) snapshot: Snapshot,
    /// Index and term of the entry before `entries`.
    before: (u64, u64),
    entries: VecDeque<eraftpb::Entry>,
    /// Another member needs a newer snapshot than this one.
    pub(crate) wants_snapshot: Cell<bool>,
}

impl Storage {
    /// # Errors
    /// The entries aren't consecutive, or committed ones are missing.
    pub(crate) fn new(saved: PersistedState) -> Result<Self, BadMessage> {
        let PersistedState { ballot, snapshot, entries, .. } = saved;
        let follows = |pair: &[Entry]| pair[0].index + 1 == pair[1].index;
        let reaches = entries.first().is_none_or(|first| first.index <= snapshot.index + 1);
        if !reaches || !entries.windows(2).all(follows) {
            return Err(BadMessage::Entries);
        }
        let at_snapshot = (snapshot.index, snapshot.term);
        let (mut before, mut entries) = match entries.first() {
            // The entry before these is the snapshot's last one.
            Some(first) if first.index == snapshot.index + 1 => (at_snapshot, entries),
            // Older entries kept for other members: the first one only serves as `before`.
            Some(first) => ((first.index, first.term), entries[1..].to_vec()),
            None => (at_snapshot, entries),
        };
        let term_there = match entries.iter().find(|entry| entry.index == snapshot.index) {
            Some(entry) => Some(entry.term),
            None if before.0 == snapshot.index => Some(before.1),
            None => None,
        };
        // The member crashed after storing a received snapshot, before it cleared its log.
        if term_there != Some(snapshot.term) {
            (before, entries) = (at_snapshot, Vec::new());
        }
        let entries = entries.iter().map(translate::entry_in).collect::<Result<_, _>>()?;
        let wants_snapshot = Cell::new(false);
        let storage = Self { ballot, snapshot, before, entries, wants_snapshot };
        let whole = storage.ballot.commit <= storage.last().max(storage.snapshot.index);
        if whole { Ok(storage) } else { Err(BadMessage::Lost) }
    }

    pub(crate) fn last(&self) -> u64 {
        self.before.0 + self.entries.len() as u64
    }

    /// Appends entries, after removing existing ones from the same index on.
    pub(crate) fn append(&mut self, entries: Vec<eraftpb::Entry>) {
        let Some(first) = entries.first() else { return };
        let kept = first.index.saturating_sub(self.before.0 + 1);
        self.entries.truncate(usize::try_from(kept).unwrap_or(usize::MAX));
        self.entries.extend(entries);
    }

    /// Replaces everything by a snapshot from another member.
    pub(crate) fn restore(&mut self, snapshot: Snapshot) {
        self.before = (snapshot.index, snapshot.term);
        self.entries.clear();
        self.snapshot = snapshot;
    }

    /// Replaces the snapshot by a newer one of our own. Removes entries before it, except for the
    /// last `keep_bytes` and, up to a multiple of that, those after `needed`.
    pub(crate) fn compact(&mut self, snapshot: Snapshot, keep_bytes: u64, needed: u64) {
        let older = self.entries.iter().take_while(|entry| entry.index <= snapshot.index);
        let mut bytes: u64 = older.map(|entry| entry.data.len() as u64).sum();
        while self.before.0 < snapshot.index
            && (bytes > keep_bytes || keep_bytes == 0)
            && (self.before.0 < needed || bytes > NEEDED_TIMES * keep_bytes)
            && let Some(entry) = self.entries.pop_front()
        {
            bytes -= entry.data.len() as u64;
            self.before = (entry.index, entry.term);
        }
        self.snapshot = snapshot;
        self.wants_snapshot.set(false);
    }

    /// The contents for the driver's log, including one entry that only serves as `before`.
    pub(crate) fn entries(&self) -> Vec<Entry> {
        let (index, term) = self.before;
        let first = (index != self.snapshot.index).then_some(Entry { term, index, payload: None });
        let entries = self.entries.iter().cloned().map(translate::entry_out);
        first.into_iter().chain(entries).collect()
    }

    fn entry(&self, index: u64) -> Option<&eraftpb::Entry> {
        let at = index.checked_sub(self.before.0 + 1)?;
        self.entries.get(usize::try_from(at).ok()?)
    }
}

impl raft::Storage for Storage {
    fn initial_state(&self) -> raft::Result<RaftState> {
        let ballot = eraftpb::HardState {
            term: self.ballot.term,
            vote: self.ballot.vote,
            commit: self.ballot.commit.max(self.snapshot.index),
            ..Default::default()
        };
        Ok(RaftState::new(ballot, translate::conf_state(&self.snapshot)))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        bytes_max: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<eraftpb::Entry>> {
        if low <= self.before.0 {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        let mut found = (low..high).map_while(|index| self.entry(index).cloned()).collect();
        raft::util::limit_size(&mut found, bytes_max.into());
        Ok(found)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        match self.entry(index) {
            Some(entry) => Ok(entry.term),
            None if index == self.before.0 => Ok(self.before.1),
            None if index < self.before.0 => Err(raft::Error::Store(StorageError::Compacted)),
            None => Err(raft::Error::Store(StorageError::Unavailable)),
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.before.0 + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last())
    }

    fn snapshot(&self, wanted: u64, to: u64) -> raft::Result<eraftpb::Snapshot> {
        let mut members = self.snapshot.voters.iter().chain(&self.snapshot.learners);
        // A member rejects a snapshot whose members don't include it.
        if self.snapshot.index < wanted || !members.any(|member| member.id == to) {
            self.wants_snapshot.set(true);
            return Err(raft::Error::Store(StorageError::SnapshotTemporarilyUnavailable));
        }
        Ok(translate::snapshot_in(&self.snapshot))
    }
}
