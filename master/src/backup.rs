//! Backups of registry and state store, and recovery from a backup or from a single surviving
//! master.
//!
//! ```text
//! magic "MEROSCPY" | format u32 | body | crc32c u32 of all before
//!
//! format 1: the body is the registry's snapshot
//! format 2: the body has parts, each after its length as u64: the snapshot, then the store's chunks
//! ```

use std::io;
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};
use meros_runtime::work_dir::{WorkDir, WorkDirError};

use crate::log::StorageError;
use crate::log::raft::{self, Node, Registry};
use crate::store::{self, StoreError, StoreHandle};

const MAGIC: &[u8] = b"MEROSCPY";
const REGISTRY_ONLY: u32 = 1;
const WITH_STORE: u32 = 2;

/// Each message is one line for the operator.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// It isn't a backup, or is truncated or damaged.
    #[error("it is not a backup, or it is truncated or damaged")]
    NoBackup,
    /// It was made by a later release.
    #[error("a later release made this backup: restore it with that one")]
    Newer,
    #[error(transparent)]
    WorkDir(#[from] WorkDirError),
    #[error("{} has a registry already: choose another with --work-dir", .0.display())]
    HasRegistry(PathBuf),
    #[error("{} has no registry: name the work directory of a master with --work-dir", .0.display())]
    NoRegistry(PathBuf),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("write the state store: {0}")]
    Store(#[from] StoreError),
    /// The registry's content is invalid.
    #[error("the registry can't be read: {0}")]
    InvalidState(String),
}

/// What a recovered master has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveredMaster {
    /// The cluster's ID.
    pub cluster: String,
    /// The number of known agents.
    pub agents: usize,
    /// Where the previous files were moved to.
    pub former: PathBuf,
}

/// The parts of a backup.
#[derive(Debug, PartialEq, Eq)]
pub struct Contents<'a> {
    registry: &'a [u8],
    store: Vec<&'a [u8]>,
}

impl Contents<'_> {
    /// Whether it includes what frameworks stored, such as Marathon's apps.
    pub fn has_store(&self) -> bool {
        !self.store.is_empty()
    }
}

/// Returns a backup of the committed registry and, if given, of the state store.
///
/// # Errors
/// The master's log has stopped, or another master leads the store.
pub(crate) async fn of(node: &Node<Registry>, store: Option<&StoreHandle>) -> io::Result<Vec<u8>> {
    // The store first, so that the registry covers every id that the store mentions.
    let chunks = match store {
        Some(store) => store.export().await?,
        None => Vec::new(),
    };
    let state = node.read_state(|registry| registry.state().clone())?;
    Ok(tokio::task::spawn_blocking(move || seal(Registry::encode(&state), chunks)).await?)
}

fn seal(registry: Bytes, store: Vec<Bytes>) -> Vec<u8> {
    let format = if store.is_empty() { REGISTRY_ONLY } else { WITH_STORE };
    let mut backup = [MAGIC, &format.to_le_bytes()].concat();
    for part in std::iter::once(registry).chain(store) {
        if format == WITH_STORE {
            backup.extend((part.len() as u64).to_le_bytes());
        }
        backup.extend_from_slice(&part);
    }
    backup.extend(crc32c::crc32c(&backup).to_le_bytes());
    backup
}

/// Checks a backup's integrity and returns its parts.
///
/// # Errors
/// [`BackupError::NoBackup`] or [`BackupError::Newer`].
pub fn check(backup: &[u8]) -> Result<Contents<'_>, BackupError> {
    let (rest, sum) = backup.split_last_chunk().ok_or(BackupError::NoBackup)?;
    let body = rest.strip_prefix(MAGIC).and_then(|rest| rest.split_first_chunk());
    let (format, mut body) = body.ok_or(BackupError::NoBackup)?;
    if crc32c::crc32c(rest) != u32::from_le_bytes(*sum) {
        return Err(BackupError::NoBackup);
    }
    match u32::from_le_bytes(*format) {
        REGISTRY_ONLY => Ok(Contents { registry: body, store: Vec::new() }),
        WITH_STORE => {
            let mut contents = Contents { registry: take_part(&mut body)?, store: Vec::new() };
            while !body.is_empty() {
                contents.store.push(take_part(&mut body)?);
            }
            Ok(contents)
        }
        _ => Err(BackupError::Newer),
    }
}

fn take_part<'a>(body: &mut &'a [u8]) -> Result<&'a [u8], BackupError> {
    let length = body.try_get_u64_le().ok().and_then(|length| usize::try_from(length).ok());
    length.and_then(|length| body.split_off(..length)).ok_or(BackupError::NoBackup)
}

/// Creates a master in `work_dir` that is the only one of its cluster and has the contents of
/// `backup`.
///
/// # Errors
/// See [`BackupError`]; then nothing has changed.
pub fn restore(work_dir: &Path, backup: &[u8]) -> Result<(), BackupError> {
    let contents = check(backup)?;
    let state = Registry::decode(contents.registry).map_err(BackupError::InvalidState)?;
    let held = WorkDir::take(work_dir)?;
    if raft::has_registry(&held) {
        return Err(BackupError::HasRegistry(work_dir.to_owned()));
    }
    // The registry last: a restore that was interrupted before it can be repeated.
    if contents.has_store() {
        store::restore(&held, &contents.store)?;
    }
    Ok(raft::create_single(&held, &state)?)
}

/// Makes the master of `work_dir` the only one of its cluster, after the majority was lost
/// permanently.
///
/// It keeps all of its registry entries, including those that may not be committed. Entries that
/// only the other masters had are lost, and none of those may be started again.
///
/// # Errors
/// See [`BackupError`]; then nothing has changed.
pub fn recover(work_dir: &Path) -> Result<RecoveredMaster, BackupError> {
    let held = WorkDir::take(work_dir)?;
    if !raft::has_registry(&held) {
        return Err(BackupError::NoRegistry(work_dir.to_owned()));
    }
    let (state, former) = raft::recover_as_single(&held)?;
    let cluster = state.cluster().map(|cluster| cluster.id.to_string()).unwrap_or_default();
    Ok(RecoveredMaster { cluster, agents: state.admitted().len(), former })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_or_changed_backup_is_rejected() {
        let snapshot = Registry::encode(&Default::default());
        let backup = seal(snapshot.clone(), vec!["rows".into(), "more".into()]);
        let contents = Contents { registry: &snapshot, store: vec![b"rows", b"more"] };
        assert_eq!(check(&backup).expect("it is whole"), contents);
        for cut in 0..backup.len() {
            assert!(matches!(check(&backup[..cut]), Err(BackupError::NoBackup)), "{cut}");
        }
        for at in 0..backup.len() {
            let mut changed = backup.clone();
            changed[at] ^= 0x55;
            check(&changed).expect_err("a byte is another one");
        }
    }

    #[test]
    fn a_restore_does_not_replace_an_existing_registry() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let backup = seal(Registry::encode(&Default::default()), Vec::new());
        let error = recover(dir.path()).expect_err("there is nothing yet");
        assert!(matches!(error, BackupError::NoRegistry(_)), "{error}");
        restore(dir.path(), &backup).expect("there is nothing yet");
        let error = restore(dir.path(), &backup).expect_err("it was just restored");
        assert!(matches!(error, BackupError::HasRegistry(_)), "{error}");
        let rescued = recover(dir.path()).expect("it was just restored");
        assert!(rescued.former.is_dir());
        recover(dir.path()).expect("again");
    }
}
