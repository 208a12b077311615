//! A replica of the store: applies committed operations to the state in memory and to the database.

use std::path::Path;
use std::sync::Arc;

use meros_master_raft::Committed;
use meros_master_store::{Limits, Op, Refused, State, Write};
use meros_runtime::clock::Clock;

use super::database::{StoreDatabase, StoreError};
use crate::log::raft::entry;

pub(super) struct Replica {
    state: State,
    database: Arc<StoreDatabase>,
    /// The index of the last applied entry.
    applied: u64,
}

/// Applied entries that aren't in the database yet.
#[derive(Default)]
#[must_use]
pub(super) struct Applied {
    /// The index of the last one.
    last: Option<u64>,
    writes: Vec<Write>,
    pub(super) entries: Vec<AppliedEntry>,
    changed: Vec<(Arc<str>, u64)>,
}

/// An applied entry.
pub(super) struct AppliedEntry {
    pub(super) index: u64,
    pub(super) term: u64,
    /// Each operation with its revision or error.
    pub(super) ops: Vec<(Op, Result<u64, Refused>)>,
}

impl Replica {
    /// Opens the database at `path` or creates it.
    pub(super) fn open(path: &Path, limits: Limits) -> Result<Self, StoreError> {
        Self::over(StoreDatabase::open(path)?, limits)
    }

    pub(super) fn over(database: StoreDatabase, limits: Limits) -> Result<Self, StoreError> {
        let (state, applied) = database.recover(limits)?;
        Ok(Self { state, database: Arc::new(database), applied })
    }

    /// Makes the current state the start of a new group. Returns the index after which its log
    /// begins.
    pub(super) fn begin(&mut self) -> Result<u64, StoreError> {
        // At least 1: index 0 would mean that nothing precedes the log, and new members wouldn't
        // get the database.
        self.applied = self.applied.max(1);
        // No store makes a million revisions a second, so the time in microseconds is beyond all that
        // the lost group handed out, also if the same backup is restored twice.
        let mut writes = Vec::new();
        self.state.restart_at(Clock::start().now().wall.as_nanos() / 1_000, &mut writes);
        self.database.write((self.applied, self.state.revision()), writes)?;
        self.database.sync()?;
        Ok(self.applied)
    }

    /// Applies committed entries in memory; [`Replica::write`] must follow. Skips entries that the
    /// database already includes.
    pub(super) fn apply(&mut self, committed: Vec<Committed>) -> Result<Applied, StoreError> {
        let (mut entries, mut writes) = (Vec::new(), Vec::new());
        for Committed { index, term, data } in committed {
            if index <= self.applied {
                continue;
            }
            if index > self.applied + 1 {
                return Err(StoreError::Gap { found: index, applied: self.applied });
            }
            let mut ops = Vec::new();
            for op in entry::read::<Op>(index, &data.unwrap_or_default()) {
                let op = op.map_err(StoreError::Entry)?;
                let result = self.state.apply(&op, &mut writes);
                ops.push((op, result));
            }
            self.applied = index;
            entries.push(AppliedEntry { index, term, ops });
        }
        let changed = writes.iter().filter_map(|write| match write {
            Write::Revision { namespace, revision, .. } => Some((Arc::clone(namespace), *revision)),
            _ => None,
        });
        let changed = changed.collect();
        let last = entries.last().map(|entry: &AppliedEntry| entry.index);
        Ok(Applied { last, writes, entries, changed })
    }

    /// Writes applied entries to the database, atomically for readers. Returns the changed
    /// namespaces and their revisions, in order.
    pub(super) fn write(&self, applied: Applied) -> Result<Vec<(Arc<str>, u64)>, StoreError> {
        if let Some(last) = applied.last {
            self.database.write((last, self.state.revision()), applied.writes)?;
        }
        Ok(applied.changed)
    }

    /// Makes the database durable, so that the log can be truncated.
    pub(super) fn sync(&self) -> Result<(), StoreError> {
        self.database.sync()
    }

    pub(super) fn state(&self) -> &State {
        &self.state
    }

    pub(super) fn database(&self) -> Arc<StoreDatabase> {
        Arc::clone(&self.database)
    }

    pub(super) fn applied(&self) -> u64 {
        self.applied
    }
}
