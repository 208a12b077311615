//! A `redb` database that returns no damaged data.
//!
//! `redb` stores a checksum of every page, but compares them only on request. That is done once, when the file is
//! opened. From then on [`CheckedFile`] notices if a page differs from what was verified or written.
//!
//! Damage that only affects the last commit before a crash looks like an unfinished commit, and undoes it, unless
//! that commit had two phases.

use std::fs::{File, TryLockError};
use std::io;
use std::ops::Bound::Unbounded;
use std::ops::Deref;
use std::os::unix::fs::OpenOptionsExt as _;
use std::panic::{self, AssertUnwindSafe};
use std::path::Path;
use std::sync::{Arc, OnceLock};

use redb::backends::FileBackend;
use redb::{Database, DatabaseError, StorageBackend as _, StorageError};

use crate::Damage;
use crate::checked_file::CheckedFile;

/// An open database. After damage was found, every access to its file fails.
#[derive(Debug)]
pub struct CheckedDatabase {
    database: Database,
    damage: Arc<OnceLock<Damage>>,
}

/// Why a database can't be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// It is open already, in this or another process.
    #[error("it is in use")]
    InUse,
    /// The file doesn't begin as a database does.
    #[error("it isn't a database")]
    NotADatabase,
    /// Its content isn't what was written.
    #[error(transparent)]
    Damaged(Damage),
    /// The file system has refused something.
    #[error(transparent)]
    Other(Box<redb::Error>),
}

impl CheckedDatabase {
    /// Opens the database at `path` and verifies all of it, or creates one that only its owner can read.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open(path: &Path, mut builder: redb::Builder) -> Result<Self, OpenError> {
        let failed = |error: io::Error| OpenError::Other(Box::new(redb::Error::Io(error)));
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false).mode(0o600);
        let file = options.open(path).map_err(failed)?;
        // A plain `redb` 5 locks ranges of the file. Ours, and `redb` 4 in the releases, lock all of it.
        let ranges = FileBackend::new(file.try_clone().map_err(failed)?);
        if ranges.query_lock_range(Unbounded, Unbounded).is_ok_and(|is_locked| is_locked) {
            return Err(OpenError::InUse);
        }
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => return Err(OpenError::InUse),
            Err(TryLockError::Error(error)) if error.kind() != io::ErrorKind::Unsupported => {
                return Err(failed(error));
            }
            _ => {}
        }
        let damage = Arc::new(OnceLock::new());
        let file = CheckedFile::new(file, Arc::clone(&damage)).map_err(failed)?;
        builder.set_check_integrity_on_open(true);
        // Some fields of the header have no checksum, and `redb` asserts that they make sense.
        let opened = panic::catch_unwind(AssertUnwindSafe(|| builder.create_with_backend(file)));
        match opened {
            Ok(Ok(database)) => Ok(Self { database, damage }),
            Ok(Err(error)) => Err(match damage.get() {
                Some(damage) => OpenError::Damaged(damage.clone()),
                None => classify(error),
            }),
            Err(_) => Err(OpenError::Damaged(Damage("its header is invalid".to_owned()))),
        }
    }

    /// The damage that was found since it was opened.
    pub fn damage(&self) -> Option<&Damage> {
        self.damage.get()
    }
}

impl Deref for CheckedDatabase {
    type Target = Database;

    fn deref(&self) -> &Database {
        &self.database
    }
}

fn classify(error: DatabaseError) -> OpenError {
    match error {
        DatabaseError::Storage(StorageError::Corrupted(why)) => {
            OpenError::Damaged(Damage(format!("it fails the check of its pages: {why}")))
        }
        // No release has written an earlier format of `redb`.
        DatabaseError::UpgradeRequired(_) => {
            OpenError::Damaged(Damage("its header is invalid".to_owned()))
        }
        DatabaseError::Storage(StorageError::Io(error))
            if error.kind() == io::ErrorKind::InvalidData =>
        {
            OpenError::NotADatabase
        }
        other => OpenError::Other(Box::new(other.into())),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::FileExt as _;

    use redb::{ReadableDatabase as _, ReadableTable as _, TableDefinition};

    use super::*;

    const ROWS: TableDefinition<'_, u32, &str> = TableDefinition::new("rows");

    /// Without a cache, so that each read goes to the file.
    fn open(path: &Path) -> Result<CheckedDatabase, OpenError> {
        let mut builder = Database::builder();
        builder.set_cache_size(0);
        CheckedDatabase::open(path, builder)
    }

    fn put(database: &Database, rows: std::ops::Range<u32>) -> Result<(), redb::Error> {
        let write = database.begin_write()?;
        for row in rows {
            write.open_table(ROWS)?.insert(row, &*format!("sleep {row:04} {:100}", ""))?;
        }
        Ok(write.commit()?)
    }

    fn rows(database: &Database) -> Result<Vec<String>, redb::Error> {
        let table = database.begin_read()?.open_table(ROWS)?;
        table.iter()?.map(|row| Ok(row?.1.value().to_owned())).collect()
    }

    /// Changes `sleep 0042` to `sleep 1042`.
    fn change_row(path: &Path) {
        let (bytes, file) = (fs::read(path).unwrap(), File::options().write(true).open(path));
        let places = bytes.windows(10).enumerate().filter(|(_, text)| text == b"sleep 0042");
        let file = file.unwrap();
        let changed = places.map(|(at, _)| file.write_all_at(b"1", at as u64 + 6).unwrap());
        assert_ne!(changed.count(), 0);
    }

    #[test]
    fn a_changed_byte_in_a_file_of_plain_redb_is_refused_or_has_no_effect() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("rows");
        let expected = {
            let database = Database::create(&path).unwrap();
            put(&database, 0..100).unwrap();
            rows(&database).unwrap()
        };
        let whole = fs::read(&path).unwrap();
        let used = (320..whole.len()).filter(|at| whole[*at] != 0);
        let (step, mut refused) = (used.clone().count() / 60, 0);
        for at in (0..320).step_by(3).chain(used.step_by(step)) {
            let mut changed = whole.clone();
            changed[at] ^= 0x11;
            fs::write(&path, changed).unwrap();
            match open(&path) {
                Ok(database) => assert_eq!(rows(&database).unwrap(), expected, "byte {at}"),
                Err(OpenError::Damaged(_) | OpenError::NotADatabase) => refused += 1,
                Err(other) => panic!("byte {at}: {other}"),
            }
        }
        assert!(refused > 30, "{refused}");
    }

    #[test]
    fn damage_while_it_is_open_fails_reads_and_writes() {
        for is_reopened in [false, true] {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path().join("rows");
            let mut database = open(&path).unwrap();
            put(&database, 0..100).unwrap();
            if is_reopened {
                drop(database);
                database = open(&path).unwrap();
            }
            put(&database, 100..200).unwrap();
            assert_eq!((rows(&database).unwrap().len(), database.damage()), (200, None));
            assert!(matches!(open(&path), Err(OpenError::InUse)));

            change_row(&path);
            rows(&database).unwrap_err();
            assert!(database.damage().unwrap().0.contains("wrong checksum"));
            put(&database, 200..201).unwrap_err();
            assert!(matches!(open(&path), Err(OpenError::Damaged(_))));
        }
    }

    #[test]
    fn it_and_a_release_that_locks_the_whole_file_exclude_each_other() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("rows");
        let checked = open(&path).unwrap();
        let release = File::open(&path).unwrap();
        assert!(matches!(release.try_lock(), Err(TryLockError::WouldBlock)));
        drop(checked);
        release.try_lock().unwrap();
        assert!(matches!(open(&path), Err(OpenError::InUse)));
    }

    #[test]
    fn it_and_plain_redb_exclude_each_other() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("rows");
        let checked = open(&path).unwrap();
        assert!(matches!(Database::create(&path), Err(DatabaseError::DatabaseAlreadyOpen)));
        drop(checked);
        let _plain = Database::create(&path).unwrap();
        assert!(matches!(open(&path), Err(OpenError::InUse)));
    }
}
