//! What outlives the process: the core's rows in a state store of the SDK, one commit a batch.
//!
//! Either the masters keep them, and any process of the same framework can take over, or a file does, for
//! one that runs alone. [`schema`] says of which layout they are, and takes a file's rows along when
//! the masters begin to keep them; [`large`] has batches apply whole that are larger than the masters
//! take at once, and [`long_values`] splits values that are longer than they take. A framework may
//! choose a [`journal`] in place of single rows.

mod journal;
mod large;
mod long_values;
mod schema;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use bytes::Bytes;
use meros_runtime::durable::Durable;
use meros_sdk::state::{Change, Expect, File, StateError, StateStore, Transaction};

use journal::Journal;
use long_values::LongValues;
pub(crate) use schema::SchemaError;

/// The file in the work directory.
const FILE: &str = "state.redb";
/// Where the masters keep the core's rows, so that others have room beside them.
const PREFIX: &str = "state/";

/// The rows of the core, in a file or with the masters.
pub(crate) struct Rows {
    store: Box<dyn StateStore>,
    place: Place,
    long_values: LongValues,
    journal: Option<Journal>,
}

/// How rows are laid out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    /// A file has nothing else in it, and takes transactions of any size.
    File,
    /// The masters' store.
    Masters,
}

impl Rows {
    /// Opens the rows in `work_dir`, which is made if it isn't there. Blocks.
    ///
    /// # Errors
    /// When another process has them, or they are of another `kind` of framework.
    pub(crate) fn in_file(work_dir: &Path, kind: &str) -> Result<Self, StateError> {
        let file = File::open(work_dir.join(FILE), kind)?;
        Ok(Self {
            store: Box::new(file),
            place: Place::File,
            long_values: LongValues::default(),
            journal: None,
        })
    }

    /// Takes up the rows that the masters keep: finishes what another began, and brings their layout up
    /// to date. With none there yet, those of an earlier release in `work_dir` are taken along. Blocks.
    ///
    /// # Errors
    /// When the masters don't answer, somebody else leads already, or a later release wrote them.
    pub(crate) fn with_masters(
        store: impl StateStore,
        work_dir: &Path,
        kind: &str,
    ) -> Result<Self, SchemaError> {
        large::finish(&store)?;
        let long_values = LongValues::find(&store)?;
        let mut rows =
            Self { store: Box::new(store), place: Place::Masters, long_values, journal: None };
        rows.bring_up_to_date(work_dir, kind)?;
        Ok(rows)
    }

    /// Reads all rows. With `as_journal` the masters get a journal from now on. Blocks.
    ///
    /// # Errors
    /// When they can't be read.
    pub(crate) fn load(&mut self, as_journal: bool) -> Result<Vec<(String, Bytes)>, StateError> {
        let prefix = self.prefix();
        let mut stored = self.store.list(prefix)?;
        stored.iter_mut().try_for_each(|row| self.long_values.join(&*self.store, row))?;
        let strip = |(mut key, value): (String, Bytes)| (key.split_off(prefix.len()), value);
        if !as_journal || self.place == Place::File {
            return Ok(stored.into_iter().map(|row| strip((row.key, row.value))).collect());
        }
        let (journal, rows) = Journal::open(stored)?;
        self.journal = Some(journal);
        Ok(rows.into_iter().map(strip).collect())
    }

    fn prefix(&self) -> &'static str {
        match self.place {
            Place::File => "",
            Place::Masters => PREFIX,
        }
    }

    /// Writes rows (`None`: removes them), all or none.
    pub(crate) fn write(
        &mut self,
        rows: BTreeMap<String, Option<Vec<u8>>>,
    ) -> Result<(), StateError> {
        // Nobody else writes here: nothing is expected of the rows before.
        let change = |(key, value): (String, Option<Vec<u8>>)| {
            let (key, expect) = (format!("{}{key}", self.prefix()), Expect::Any);
            match value {
                Some(value) => Change::Put { key, value: value.into(), expect },
                None => Change::Delete { key, expect },
            }
        };
        let mut changes: Vec<Change> = rows.into_iter().map(change).collect();
        match self.place {
            Place::File => self.store.commit(Transaction::from(changes)).map(drop),
            Place::Masters => {
                if let Some(journal) = &mut self.journal {
                    changes = journal.append(changes, |key| {
                        let mut row = self.store.get(key)?.ok_or_else(|| journal::damaged(key))?;
                        self.long_values.join(&*self.store, &mut row)?;
                        Ok(row.value)
                    })?;
                }
                self.long_values.split(&mut changes);
                large::commit(&*self.store, changes)
            }
        }
    }
}

/// Stores the records of a core, each as a row.
pub struct RecordStore<R> {
    pub(crate) rows: Rows,
    pub(crate) row_of: fn(R) -> (String, Option<Vec<u8>>),
}

impl<R: Send + 'static> Durable for RecordStore<R> {
    type Record = R;

    fn commit(&mut self, records: Vec<R>) -> io::Result<()> {
        // Of several changes of a row the last one counts.
        self.rows.write(records.into_iter().map(self.row_of).collect()).map_err(io::Error::other)
    }
}

/// What the store said, when `error` is why a commit failed.
pub(crate) fn cause(error: &io::Error) -> Option<&StateError> {
    error.get_ref()?.downcast_ref()
}
