//! Checks the invariants of Raft against everything seen so far.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use meros_master_raft::{Committed, MemberId};
use meros_proto::raft::Entry;

use crate::linearizable::{Asked, Told};
use crate::replica::Replica;

/// The history of all members.
#[derive(Debug, Default)]
pub(crate) struct InvariantChecker {
    leaders: BTreeMap<u64, MemberId>,
    written: BTreeMap<(u64, u64), Entry>,
    chosen: BTreeMap<u64, Committed>,
    /// The state after each entry.
    replicas: BTreeMap<u64, Replica>,
    /// All requests by number: the call and its operation.
    pub(crate) asked: BTreeMap<u64, (u64, Asked)>,
    /// The results of all calls in the log, whether or not a client received them.
    pub(crate) came_to: BTreeMap<u64, Told>,
    /// The entry with which each call has changed the rows.
    changed_at: BTreeMap<u64, u64>,
    acknowledged: BTreeSet<Bytes>,
    pub(crate) reads: u64,
}

impl InvariantChecker {
    /// Election safety: at most one leader per term.
    pub(crate) fn leads(&mut self, member: MemberId, term: u64) {
        let leader = *self.leaders.entry(term).or_insert(member);
        assert_eq!(leader, member, "two leaders in term {term}");
    }

    /// Log matching: index and term identify an entry.
    pub(crate) fn writes(&mut self, entry: &Entry) {
        let first = self.written.entry((entry.index, entry.term)).or_insert_with(|| entry.clone());
        assert_eq!(first, entry, "two entries of one name");
    }

    /// State machine safety: the same entries lead to the same state on all members. Returns the
    /// client's result.
    pub(crate) fn applies(&mut self, replica: &mut Replica, entry: &Committed) -> Option<Told> {
        let first = self.chosen.entry(entry.index).or_insert_with(|| entry.clone());
        assert_eq!(first, entry, "two members applied different entries");
        let said = entry.data.as_deref().and_then(|data| data.try_into().ok());
        let asked = said.and_then(|said| self.asked.get(&u64::from_le_bytes(said)));
        let told = replica.apply(entry, asked);
        if let (Some((call, _)), Some((told @ Told::Done(_), has_changed))) = (asked, &told) {
            let result = self.came_to.entry(*call).or_insert_with(|| told.clone());
            // The store forgets a commit that changed nothing, so its repetition may change rows.
            if *has_changed {
                let index = *self.changed_at.entry(*call).or_insert(entry.index);
                assert_eq!(index, entry.index, "one call has changed the rows twice");
                result.clone_from(told);
            }
        }
        let first = self.replicas.entry(entry.index).or_insert_with(|| replica.clone());
        assert_eq!(first, replica, "the same entry led to different states");
        told.map(|(told, _)| told)
    }

    /// The state after the entry `index`.
    pub(crate) fn replica(&self, index: u64) -> Replica {
        self.replicas.get(&index).cloned().unwrap_or_else(|| Replica::new(index))
    }

    /// Records that a client got an answer for `data`.
    pub(crate) fn acknowledges(&mut self, data: Bytes) {
        assert!(self.acknowledged.insert(data), "one proposal was done twice");
    }

    /// Checks that no acknowledged entry is lost.
    pub(crate) fn is_whole(&self) {
        let chosen: BTreeSet<&Bytes> =
            self.chosen.values().filter_map(|entry| entry.data.as_ref()).collect();
        let lost = self.acknowledged.iter().find(|data| !chosen.contains(data));
        assert_eq!(lost, None, "an acknowledged proposal is gone");
    }

    /// The last entry that any member has applied.
    pub(crate) fn applied(&self) -> u64 {
        self.chosen.last_key_value().map_or(0, |(index, _)| *index)
    }

    pub(crate) fn terms(&self) -> u64 {
        self.leaders.len() as u64
    }

    pub(crate) fn acknowledged(&self) -> u64 {
        self.acknowledged.len() as u64
    }
}
