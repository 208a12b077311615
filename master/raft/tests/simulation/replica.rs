//! The replicated state machine: the state store, with its rows in memory.

use meros_master_raft::Committed;
use meros_master_store::{Limits, State};

use crate::linearizable::{Asked, Rows, Told};
use crate::{asking, rows};

/// The state after applying entries.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Replica {
    /// The last entry that was applied.
    pub(crate) applied: u64,
    state: State,
    pub(crate) rows: Rows,
}

impl Replica {
    /// An empty state, which no entry up to `applied` has changed.
    pub(crate) fn new(applied: u64) -> Self {
        Self { applied, state: State::new(Limits::default()), rows: Rows::new() }
    }

    /// Applies the next entry, and returns the client's result and whether it has changed
    /// anything; `None`: it is an internal entry of Raft.
    pub(crate) fn apply(
        &mut self,
        entry: &Committed,
        asked: Option<&(u64, Asked)>,
    ) -> Option<(Told, bool)> {
        assert_eq!(entry.index, self.applied + 1, "entries are applied one after the other");
        self.applied = entry.index;
        let (call, asked) = asked?;
        let commit = asking::commit((*call).into(), asked).expect("lists are in no log");
        let (told, writes) = rows::apply(&mut self.state, commit);
        let has_changed = !writes.is_empty();
        rows::write(&mut self.rows, writes);
        Some((told, has_changed))
    }
}
