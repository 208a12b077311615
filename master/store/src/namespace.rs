//! The rows of one namespace, and their recent history.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use crate::{LeaseId, Limits, Write};

/// New rows by key; `None`: the row is deleted.
pub(crate) type NewRows = BTreeMap<Arc<str>, Option<NewRow>>;

#[derive(Debug)]
pub(crate) struct NewRow {
    pub(crate) value: Bytes,
    pub(crate) lease: Option<LeaseId>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Namespace {
    pub(crate) owner: Option<Arc<str>>,
    pub(crate) rows: BTreeMap<Arc<str>, Row>,
    /// Size of all keys and values.
    pub(crate) bytes: u64,
    /// The number of its active leases.
    pub(crate) leases: u64,
    /// The transactions that are still readable, oldest first. Never empty after the first one.
    pub(crate) history: VecDeque<Transaction>,
    /// Size of the versions that are only in the history.
    pub(crate) history_bytes: u64,
    /// The transactions in the history, and the rows that each has changed.
    pub(crate) history_entries: u64,
    /// The last transaction removed from the history. The state after it is still readable.
    pub(crate) compacted: u64,
    /// Revisions of readable transactions by their client's transaction id, to detect repeated
    /// requests.
    pub(crate) revisions_by_id: BTreeMap<u128, u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Row {
    pub(crate) version: u64,
    /// Size of key and value.
    pub(crate) bytes: u64,
    pub(crate) lease: Option<LeaseId>,
}

/// A completed transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Transaction {
    pub(crate) revision: u64,
    pub(crate) id: u128,
    pub(crate) changed: Vec<ChangedRow>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ChangedRow {
    pub(crate) key: Arc<str>,
    /// The version that was replaced, and its size.
    pub(crate) before: Option<(u64, u64)>,
    /// Whether the row was deleted.
    pub(crate) deleted: bool,
}

/// What the store holds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// Size of all current keys and values.
    pub bytes: u64,
    /// The transactions that are still readable. Each has an entry in memory.
    pub history_revisions: u64,
    /// Size of the versions that are only in the history. Their values are on disk.
    pub history_bytes: u64,
}

impl Usage {
    pub(crate) fn of<'a>(namespaces: impl IntoIterator<Item = &'a Namespace>) -> Self {
        let none = Self::default();
        namespaces.into_iter().fold(none, |sum, it| sum.replacing(none, it.usage()))
    }

    /// A sum after one of its parts has changed from `old` to `new`.
    pub(crate) fn replacing(self, old: Self, new: Self) -> Self {
        Self {
            bytes: self.bytes - old.bytes + new.bytes,
            history_revisions: self.history_revisions - old.history_revisions
                + new.history_revisions,
            history_bytes: self.history_bytes - old.history_bytes + new.history_bytes,
        }
    }
}

impl Namespace {
    pub(crate) fn usage(&self) -> Usage {
        let history_revisions = self.history.len() as u64;
        Usage { bytes: self.bytes, history_revisions, history_bytes: self.history_bytes }
    }

    /// The size after these changes.
    pub(crate) fn bytes_after(&self, new_rows: &NewRows) -> u64 {
        new_rows.iter().fold(self.bytes, |bytes, (key, row)| {
            let before = self.rows.get(key).map_or(0, |row| row.bytes);
            bytes - before + row.as_ref().map_or(0, |row| size(key, row.value.len()))
        })
    }

    /// Applies a transaction. Deleted rows must exist.
    pub(crate) fn change(
        &mut self,
        name: &Arc<str>,
        (revision, id): (u64, u128),
        new_rows: NewRows,
        writes: &mut Vec<Write>,
    ) {
        self.bytes = self.bytes_after(&new_rows);
        let mut changed = Vec::with_capacity(new_rows.len());
        for (key, new) in new_rows {
            // The history shares the row's key instead of keeping a copy for each change.
            let key = self.rows.get_key_value(&key).map_or(key, |(known, _)| Arc::clone(known));
            let deleted = new.is_none();
            let before = match &new {
                Some(NewRow { value, lease }) => {
                    let bytes = size(&key, value.len());
                    let row = Row { version: revision, bytes, lease: *lease };
                    self.rows.insert(Arc::clone(&key), row)
                }
                None => self.rows.remove(&key),
            };
            let before = before.map(|row| (row.version, row.bytes));
            changed.push(ChangedRow { key: Arc::clone(&key), before, deleted });
            let (value, lease) = new.map_or((None, None), |new| (Some(new.value), new.lease));
            writes.push(Write::Row { namespace: Arc::clone(name), key, revision, value, lease });
        }
        let keys = changed.iter().map(|changed| Arc::clone(&changed.key)).collect();
        writes.push(Write::Revision { namespace: Arc::clone(name), revision, id, keys });
        self.add_transaction(Transaction { revision, id, changed });
    }

    pub(crate) fn add_transaction(&mut self, transaction: Transaction) {
        self.history_bytes += transaction.bytes_before();
        self.history_entries += transaction.entries();
        if transaction.id != 0 {
            self.revisions_by_id.insert(transaction.id, transaction.revision);
        }
        self.history.push_back(transaction);
    }

    /// Removes the oldest transactions until the history is within its limits and begins after the revision
    /// `through`. Returns whether any were removed.
    pub(crate) fn compact(
        &mut self,
        name: &Arc<str>,
        limits: &Limits,
        through: u64,
        writes: &mut Vec<Write>,
    ) -> bool {
        let mut any = false;
        while self.history.len() > 1
            && (self.history.len() > limits.history
                || self.history_bytes > limits.history_bytes
                || self.history[0].revision <= through)
        {
            let Some(transaction) = self.history.pop_front() else { break };
            self.history_bytes -= transaction.bytes_before();
            self.history_entries -= transaction.entries();
            self.compacted = transaction.revision;
            self.revisions_by_id.remove(&transaction.id);
            any = true;
            let forget = |key: &Arc<str>, revision| Write::ForgetRow {
                namespace: Arc::clone(name),
                key: Arc::clone(key),
                revision,
            };
            for changed in &transaction.changed {
                writes.extend(changed.before.map(|(version, _)| forget(&changed.key, version)));
                if changed.deleted {
                    writes.push(forget(&changed.key, transaction.revision));
                }
            }
            let revision = transaction.revision;
            writes.push(Write::ForgetRevision { namespace: Arc::clone(name), revision });
        }
        any
    }
}

impl Transaction {
    pub(crate) fn entries(&self) -> u64 {
        1 + self.changed.len() as u64
    }

    pub(crate) fn bytes_before(&self) -> u64 {
        self.changed.iter().filter_map(|changed| changed.before).map(|(_, bytes)| bytes).sum()
    }
}

/// The size of a row.
pub(crate) fn size(key: &str, value: usize) -> u64 {
    (key.len() + value) as u64
}
