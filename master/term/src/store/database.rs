//! The state store's database, in `redb`.
//!
//! Writes since the last [`StoreDatabase::sync`] aren't durable: after a crash they are applied
//! again from the Raft log. So a commit needs one write to the log and none here. The index of the
//! last applied entry is stored in the same transaction.
//!
//! Opening it verifies the checksums of all pages, and each later read from the file is verified too. After damage
//! every call fails.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meros_integrity::{CheckedDatabase, Damage, OpenError};
use meros_master_store::{LeaseId, Limits, State, StoredRecord, Write};
use meros_runtime::whole_file;
use redb::{
    Database, Durability, Legacy, ReadTransaction, ReadableDatabase, ReadableTable,
    TableDefinition, WriteTransaction,
};

use crate::log::raft::StorageError;

/// Namespace → owner, and the revision up to which the history was compacted.
/// `Legacy` keeps the encoding of `redb` 4, which the releases wrote.
pub(super) const NAMESPACES: TableDefinition<'_, &str, (Option<Legacy<&str>>, u64)> =
    TableDefinition::new("namespaces");
/// Lease → namespace and time to live in milliseconds.
const LEASES: TableDefinition<'_, u64, (&str, u64)> = TableDefinition::new("leases");
/// Namespace, key and revision.
pub(super) type RowKey = (&'static str, &'static str, u64);
/// The length of the value (`None`: the row was deleted), and the row's lease.
pub(super) type Row = (Option<u32>, Option<u64>);

/// All versions of rows since the last compaction.
pub(super) const ROWS: TableDefinition<'_, RowKey, Row> = TableDefinition::new("rows");
/// The values of these versions. Separate, so that the index is read without them.
pub(super) const VALUES: TableDefinition<'_, RowKey, &[u8]> = TableDefinition::new("values");
/// Namespace and revision → the transaction's ID and the keys that it changed.
pub(super) const REVISIONS: TableDefinition<'_, (&str, u64), (u128, Vec<&str>)> =
    TableDefinition::new("revisions");
/// The format and the database's position in the log.
pub(super) const NUMBERS: TableDefinition<'_, &str, u64> = TableDefinition::new("numbers");

const FORMAT_KEY: &str = "format";
/// The index of the last applied entry.
const APPLIED: &str = "applied";
/// The store's last revision.
pub(super) const REVISION: &str = "revision";

/// Format 1: the tables above.
const FORMAT: u64 = 1;
/// Every page that is written stays here until the cache is full, so a master that only appends
/// grows by this much. Kept small, because the operating system caches the file, too.
const CACHE_BYTES: usize = 8 << 20;

/// Why the state store can't run. Each message is one line for the operator.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("{doing} {}: {error}", .path.display())]
    Database {
        path: PathBuf,
        /// The failed action.
        doing: &'static str,
        #[source]
        error: Box<redb::Error>,
    },
    #[error("{} has format {found}, this release reads {FORMAT}: start it with the release that wrote it", .path.display())]
    Format { path: PathBuf, found: u64 },
    /// The database's content isn't what was written.
    #[error("{} is damaged: {damage}", .path.display())]
    Damaged { path: PathBuf, damage: Damage },
    /// The same on a master that can't repair it.
    #[error(
        "{} is damaged ({damage}), and no other master has a copy: check the disk, and restore a \
         backup with `meros init --restore` or `meros master restore`",
        .path.display()
    )]
    NoCopy { path: PathBuf, damage: Damage },
    #[error(transparent)]
    Member(#[from] StorageError),
    #[error("{}: {error}", .path.display())]
    Io {
        path: PathBuf,
        #[source]
        error: io::Error,
    },
    /// The log doesn't continue where the database ends.
    #[error(
        "the log goes on at {found}, but the database ends at {applied}: restore both from one backup"
    )]
    Gap {
        /// The first index in the log.
        found: u64,
        /// The last index in the database.
        applied: u64,
    },
    /// This release doesn't support an entry.
    #[error("{0}")]
    Entry(String),
    /// The Raft group has stopped.
    #[error("its log failed: {0}")]
    Group(String),
    /// The operating system refused a thread.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    #[error("its thread died")]
    Died,
}

impl StoreError {
    /// For an error with the file `path`.
    pub(super) fn io(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |error| Self::Io { path, error }
    }
}

pub(super) struct StoreDatabase {
    path: PathBuf,
    database: CheckedDatabase,
}

impl StoreDatabase {
    /// Opens the database at `path` or creates it.
    pub(super) fn open(path: &Path) -> Result<Self, StoreError> {
        let mut builder = Database::builder();
        builder.set_cache_size(CACHE_BYTES);
        let database =
            CheckedDatabase::open(path, builder).map_err(|error| open_error(path, error))?;
        meros_runtime::private::restrict(path);
        let database = Self { path: path.to_owned(), database };
        database.prepare()?;
        Ok(database)
    }

    /// Checks the format and creates missing tables.
    fn prepare(&self) -> Result<(), StoreError> {
        let create_tables = || -> Result<Option<u64>, redb::Error> {
            let write = self.database.begin_write()?;
            let found = {
                let mut numbers = write.open_table(NUMBERS)?;
                let found = numbers.get(FORMAT_KEY)?.map(|format| format.value());
                if found.is_none() {
                    numbers.insert(FORMAT_KEY, FORMAT)?;
                }
                found
            };
            if found.is_none() {
                write.open_table(NAMESPACES)?;
                write.open_table(LEASES)?;
                write.open_table(ROWS)?;
                write.open_table(VALUES)?;
                write.open_table(REVISIONS)?;
                write.commit()?;
            }
            Ok(found)
        };
        match create_tables().map_err(|error| self.error("open", error))? {
            Some(found) if found != FORMAT => {
                Err(StoreError::Format { path: self.path.clone(), found })
            }
            _ => Ok(()),
        }
    }

    /// Reads the state without values. Also returns the index of the last applied entry.
    pub(super) fn recover(&self, limits: Limits) -> Result<(State, u64), StoreError> {
        let read = || -> Result<(State, u64), redb::Error> {
            let read = self.database.begin_read()?;
            let applied = read.open_table(NUMBERS)?.get(APPLIED)?.map_or(0, |at| at.value());
            // `State::recover` takes an infallible iterator, so an error ends it and is returned
            // afterwards.
            let mut error = None;
            let records =
                stored_records(&read)?.map_while(|record| record.map_err(|e| error = Some(e)).ok());
            let state = State::recover(limits, records);
            match error {
                Some(error) => Err(error),
                None => Ok((state, applied)),
            }
        };
        read().map_err(|error| self.error("read", error))
    }

    /// Passes the whole content to `out`, in the order that [`State::recover`] requires. Returns
    /// the index of the last applied entry and the last revision.
    pub(super) fn for_each_write(
        &self,
        out: &mut dyn FnMut(Write) -> io::Result<()>,
    ) -> Result<(u64, u64), StoreError> {
        let mut read = || -> Result<(u64, u64), redb::Error> {
            let read = self.database.begin_read()?;
            let (values, revisions) = (read.open_table(VALUES)?, read.open_table(REVISIONS)?);
            for record in stored_records(&read)? {
                out(match record? {
                    StoredRecord::Namespace { name, owner, compacted } => {
                        Write::Namespace { name, owner, compacted }
                    }
                    StoredRecord::Lease { lease, namespace, ttl } => {
                        Write::Lease { lease, namespace, ttl }
                    }
                    StoredRecord::Row { namespace, key, revision, value: length, lease } => {
                        let value = values.get((&*namespace, &*key, revision))?;
                        let value = value.map(|value| Bytes::copy_from_slice(value.value()));
                        // Deleted rows have no value.
                        let value = length.map(|_| value.unwrap_or_default());
                        Write::Row { namespace, key, revision, value, lease }
                    }
                    StoredRecord::Revision { namespace, revision, id } => {
                        let found = revisions.get((&*namespace, revision))?;
                        let keys =
                            found.map(|found| found.value().1.into_iter().map(Arc::from).collect());
                        let keys = keys.unwrap_or_default();
                        Write::Revision { namespace, revision, id, keys }
                    }
                })?;
            }
            let numbers = read.open_table(NUMBERS)?;
            let number = |key| Ok::<_, redb::Error>(numbers.get(key)?.map_or(0, |at| at.value()));
            Ok((number(APPLIED)?, number(REVISION)?))
        };
        read().map_err(|error| self.error("read", error))
    }

    /// Moves the open database to `path`, replacing the one there.
    pub(super) fn move_to(&mut self, path: &Path) -> Result<(), StoreError> {
        fs::rename(&self.path, path)
            .and_then(|()| whole_file::sync_folder(path))
            .map_err(StoreError::io(path))?;
        path.clone_into(&mut self.path);
        Ok(())
    }

    /// Writes the result of all entries up to `applied`. Visible immediately, durable after the
    /// next [`StoreDatabase::sync`].
    pub(super) fn write(
        &self,
        (applied, revision): (u64, u64),
        writes: Vec<Write>,
    ) -> Result<(), StoreError> {
        let put = || -> Result<(), redb::Error> {
            let mut write = self.database.begin_write()?;
            write.set_durability(Durability::None)?;
            put_all(&write, writes)?;
            {
                let mut numbers = write.open_table(NUMBERS)?;
                numbers.insert(APPLIED, applied)?;
                numbers.insert(REVISION, revision)?;
            }
            Ok(write.commit()?)
        };
        put().map_err(|error| self.error("write", error))
    }

    /// Makes all previous writes durable.
    pub(super) fn sync(&self) -> Result<(), StoreError> {
        let sync = || -> Result<(), redb::Error> {
            let mut write = self.database.begin_write()?;
            // Avoids a full scan of the database after a crash.
            write.set_quick_repair(true);
            Ok(write.commit()?)
        };
        sync().map_err(|error| self.error("sync", error))
    }

    /// Begins a read transaction.
    pub(super) fn read(&self) -> Result<ReadTransaction, redb::Error> {
        Ok(self.database.begin_read()?)
    }

    /// Fails if any thread has found damage in the file.
    pub(super) fn require_undamaged(&self) -> Result<(), StoreError> {
        let damaged = |damage: &Damage| StoreError::Damaged {
            path: self.path.clone(),
            damage: damage.clone(),
        };
        self.database.damage().map(damaged).map_or(Ok(()), Err)
    }

    fn error(&self, doing: &'static str, error: redb::Error) -> StoreError {
        let failed =
            || StoreError::Database { path: self.path.clone(), doing, error: Box::new(error) };
        self.require_undamaged().err().unwrap_or_else(failed)
    }
}

fn put_all(write: &WriteTransaction, writes: Vec<Write>) -> Result<(), redb::Error> {
    let mut namespaces = write.open_table(NAMESPACES)?;
    let mut leases = write.open_table(LEASES)?;
    let mut rows = write.open_table(ROWS)?;
    let mut values = write.open_table(VALUES)?;
    let mut revisions = write.open_table(REVISIONS)?;
    for write in writes {
        match write {
            Write::Namespace { name, owner, compacted } => {
                namespaces.insert(&*name, (owner.as_deref(), compacted))?;
            }
            Write::Row { namespace, key, revision, value, lease } => {
                let at = (&*namespace, &*key, revision);
                // Fits, because values are limited to much less.
                let length = value.as_ref().map(|value| value.len() as u32);
                rows.insert(at, (length, lease.map(|lease| lease.0)))?;
                if let Some(value) = value {
                    values.insert(at, &*value)?;
                }
            }
            Write::ForgetRow { namespace, key, revision } => {
                rows.remove((&*namespace, &*key, revision))?;
                values.remove((&*namespace, &*key, revision))?;
            }
            Write::Revision { namespace, revision, id, keys } => {
                let keys: Vec<&str> = keys.iter().map(|key| &**key).collect();
                revisions.insert((&*namespace, revision), (id, keys))?;
            }
            Write::ForgetRevision { namespace, revision } => {
                revisions.remove((&*namespace, revision))?;
            }
            Write::Lease { lease, namespace, ttl } => {
                let ttl = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
                leases.insert(lease.0, (&*namespace, ttl))?;
            }
            Write::ForgetLease { lease } => {
                leases.remove(lease.0)?;
            }
        }
    }
    Ok(())
}

/// The whole content without values, in the order that [`State::recover`] requires.
fn stored_records(
    read: &ReadTransaction,
) -> Result<impl Iterator<Item = Result<StoredRecord, redb::Error>> + use<>, redb::Error> {
    let namespaces = read.open_table(NAMESPACES)?.range_owned(..)?.map(|entry| {
        let (name, value) = entry?;
        let (owner, compacted) = value.value();
        Ok(StoredRecord::Namespace {
            name: name.value().into(),
            owner: owner.map(Arc::from),
            compacted,
        })
    });
    let leases = read.open_table(LEASES)?.range_owned(..)?.map(|entry| {
        let (lease, value) = entry?;
        let (namespace, ttl) = value.value();
        let (lease, ttl) = (LeaseId(lease.value()), Duration::from_millis(ttl));
        Ok(StoredRecord::Lease { lease, namespace: namespace.into(), ttl })
    });
    let rows = read.open_table(ROWS)?.range_owned(..)?.map(|entry| {
        let (at, value) = entry?;
        let ((namespace, key, revision), (length, lease)) = (at.value(), value.value());
        Ok(StoredRecord::Row {
            namespace: namespace.into(),
            key: key.into(),
            revision,
            value: length.map(|length| length as usize),
            lease: lease.map(LeaseId),
        })
    });
    let revisions = read.open_table(REVISIONS)?.range_owned(..)?.map(|entry| {
        let (at, value) = entry?;
        let (namespace, revision) = at.value();
        Ok(StoredRecord::Revision { namespace: namespace.into(), revision, id: value.value().0 })
    });
    Ok(namespaces.chain(leases).chain(rows).chain(revisions))
}

fn open_error(path: &Path, error: OpenError) -> StoreError {
    let path = path.to_owned();
    match error {
        OpenError::Damaged(damage) => StoreError::Damaged { path, damage },
        OpenError::NotADatabase => StoreError::Damaged { path, damage: Damage(error.to_string()) },
        OpenError::InUse => StoreError::Io { path, error: io::Error::other(error) },
        OpenError::Other(error) => StoreError::Database { path, doing: "open", error },
    }
}
