//! Backups of registry and state store, and recovery from a backup or from a single surviving
//! master.
//!
//! ```text
//! magic "MEROSCPY" | format u32 | body | crc32c u32 of all before
//!
//! format 1: the body is the registry's snapshot
//! format 2: the body has parts, each after its length as u64: the snapshot, then the store's chunks
//! format 3: the same parts, encrypted, after a first one whose own parts are the master's keys
//! ```
//!
//! Backups copy the store and then the registry. A restored or recovered master can't know what was handed out
//! since, so ids and revisions skip ahead by the clock, and all leases end. With a recovery key, the whole backup
//! is encrypted to its public half, and includes the keys that masters keep outside their logs.

#![allow(missing_docs, reason = "internal crate: names and types document themselves")]

mod keys;
mod recovery_key;
pub mod scheduled;

use std::io;
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};
use meros_master_core::registry::ops::JoinSecretsChanged;
use meros_master_term::log::StorageError;
use meros_master_term::log::raft::{self, Node, Registry};
use meros_master_term::store::{self, StoreError, StoreHandle};
use meros_master_term::{objects, trust};
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::work_dir::{WorkDir, WorkDirError};

pub use meros_master_blobs::saved::restore as restore_blob;

pub use self::recovery_key::{Recipient, RecoveryKey};

const MAGIC: &[u8] = b"MEROSCPY";
const REGISTRY_ONLY: u32 = 1;
const WITH_STORE: u32 = 2;
const ENCRYPTED: u32 = 3;

const LACKS_KEYS: &str = "this backup isn't encrypted, so it lacks the key of secrets, which a restore \
    would lose: `meros master recovery-key` changes that";
const REVEALS_KEY: &str = "this backup isn't encrypted, and whoever reads it can join the cluster as a \
    master: `meros master recovery-key` changes that";

/// Each message is one line for the operator.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// It isn't a backup, or is truncated or damaged.
    #[error("it is not a backup, or it is truncated or damaged")]
    NoBackup,
    /// It was made by a later release.
    #[error("a later release made this backup: restore it with that one")]
    Newer,
    #[error("it is encrypted: give its recovery key with --recovery-key-file")]
    NeedsKey,
    #[error("it is encrypted to another recovery key, whose public half is {0}")]
    OtherKey(Recipient),
    #[error("write the keys: {0}")]
    Keys(io::Error),
    #[error("record the pause of schedules: {0}")]
    Pause(io::Error),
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

/// What a restore has invalidated, because it may have been revoked after the backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Invalidated {
    pub api_tokens: bool,
    pub join_tokens: bool,
}

/// A backup that is whole.
#[derive(Debug, PartialEq, Eq)]
pub struct Contents<'a> {
    format: u32,
    body: &'a [u8],
}

impl Contents<'_> {
    /// Whether it includes what frameworks stored, such as Marathon's apps.
    pub fn has_store(&self) -> bool {
        self.format != REGISTRY_ONLY
    }

    pub fn is_encrypted(&self) -> bool {
        self.format == ENCRYPTED
    }
}

/// Returns a backup of the committed registry and, if given, of the state store, and a warning for the
/// operator. With a recovery key it is encrypted, and includes the keys in `work_dir`.
///
/// # Errors
/// The master's log has stopped, or another master leads the store.
pub async fn of(
    node: &Node<Registry>,
    store: &StoreHandle,
    work_dir: &Path,
) -> io::Result<(Vec<u8>, Option<&'static str>)> {
    // The store first, so that the registry and the keys cover everything that the store mentions.
    let chunks = store.export().await?;
    let (state, work_dir) =
        (node.read_state(|registry| registry.state().clone())?, work_dir.to_owned());
    let sealing = spawn_blocking(move || {
        let (registry, keys) = (Registry::encode(&state), keys::read(&work_dir)?);
        let Some(key) = state.recovery_key() else {
            let warning =
                if keys.is_empty() { state.trust().map(|_| REVEALS_KEY) } else { Some(LACKS_KEYS) };
            return Ok((seal(registry, chunks), warning));
        };
        let to = Recipient::from_bytes(key)
            .ok_or_else(|| io::Error::other("the recovery key is invalid"))?;
        Ok((seal_encrypted(&to, keys, registry, chunks), None))
    });
    sealing.await?
}

fn seal(registry: Bytes, store: Vec<Bytes>) -> Vec<u8> {
    match store.is_empty() {
        true => framed(REGISTRY_ONLY, |out| out.extend_from_slice(&registry)),
        false => framed(WITH_STORE, |out| put_parts([registry].into_iter().chain(store), out)),
    }
}

fn seal_encrypted(to: &Recipient, keys: Vec<Bytes>, registry: Bytes, store: Vec<Bytes>) -> Vec<u8> {
    let mut first = Vec::new();
    put_parts(keys, &mut first);
    let parts = [first.into(), registry].into_iter().chain(store);
    framed(ENCRYPTED, |out| to.encrypt(out, |out| put_parts(parts, out)))
}

fn framed(format: u32, write_body: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut backup = [MAGIC, &format.to_le_bytes()].concat();
    write_body(&mut backup);
    backup.extend(crc32c::crc32c(&backup).to_le_bytes());
    backup
}

fn put_parts(parts: impl IntoIterator<Item = Bytes>, out: &mut Vec<u8>) {
    for part in parts {
        out.extend((part.len() as u64).to_le_bytes());
        out.extend_from_slice(&part);
    }
}

/// The folder with the images and sent files of the backup in `file`.
pub fn blobs_beside(file: &Path) -> PathBuf {
    file.with_added_extension("blobs")
}

/// Checks a backup's integrity, which needs no key.
///
/// # Errors
/// [`BackupError::NoBackup`] or [`BackupError::Newer`].
pub fn check(backup: &[u8]) -> Result<Contents<'_>, BackupError> {
    let (rest, sum) = backup.split_last_chunk().ok_or(BackupError::NoBackup)?;
    let body = rest.strip_prefix(MAGIC).and_then(|rest| rest.split_first_chunk());
    let (format, body) = body.ok_or(BackupError::NoBackup)?;
    if crc32c::crc32c(rest) != u32::from_le_bytes(*sum) {
        return Err(BackupError::NoBackup);
    }
    match u32::from_le_bytes(*format) {
        format @ (REGISTRY_ONLY | WITH_STORE | ENCRYPTED) => Ok(Contents { format, body }),
        _ => Err(BackupError::Newer),
    }
}

fn take_parts(mut body: &[u8]) -> Result<Vec<&[u8]>, BackupError> {
    std::iter::from_fn(|| (!body.is_empty()).then(|| take_part(&mut body))).collect()
}

fn take_part<'a>(body: &mut &'a [u8]) -> Result<&'a [u8], BackupError> {
    let length = body.try_get_u64_le().ok().and_then(|length| usize::try_from(length).ok());
    length.and_then(|length| body.split_off(..length)).ok_or(BackupError::NoBackup)
}

/// Creates a master in `work_dir` that is the only one of its cluster and has the contents of
/// `backup`. Only an encrypted one needs `key`.
///
/// # Errors
/// See [`BackupError`]; then nothing has changed.
pub fn restore(
    work_dir: &Path,
    backup: &[u8],
    key: Option<&RecoveryKey>,
) -> Result<Invalidated, BackupError> {
    let (contents, decrypted) = (check(backup)?, &mut Vec::new());
    let (keys, parts) = match contents.format {
        REGISTRY_ONLY => (Vec::new(), vec![contents.body]),
        WITH_STORE => (Vec::new(), take_parts(contents.body)?),
        _ => {
            *decrypted = key.ok_or(BackupError::NeedsKey)?.decrypt(contents.body)?;
            let mut body = decrypted.as_slice();
            (take_parts(take_part(&mut body)?)?, take_parts(body)?)
        }
    };
    let (registry, chunks) = parts.split_first().ok_or(BackupError::NoBackup)?;
    let mut state = Registry::decode(registry).map_err(BackupError::InvalidState)?;
    let held = WorkDir::take(work_dir)?;
    if raft::has_registry(&held) {
        return Err(BackupError::HasRegistry(work_dir.to_owned()));
    }
    let mut invalidated = Invalidated::default();
    // Scripts for earlier releases join the restored master with the tokens that they have.
    if contents.is_encrypted() {
        let change = JoinSecretsChanged { secrets: trust::new_secrets() };
        invalidated.join_tokens = state.apply(&change.into()).is_ok();
    }
    // The registry last: a restore that was interrupted before it can be repeated.
    keys::write(held.path(), &keys).map_err(BackupError::Keys)?;
    if !chunks.is_empty() {
        store::restore(&held, chunks, |key| {
            invalidated.api_tokens |= objects::is_token(key);
            objects::is_token(key)
        })?;
    }
    objects::PauseCause::Restore.record(held.path()).map_err(BackupError::Pause)?;
    raft::create_single(&held, &state)?;
    Ok(invalidated)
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
    let state = raft::read_for_recovery(&held)?;
    objects::PauseCause::Recovery.record(held.path()).map_err(BackupError::Pause)?;
    let former = raft::replace_by_single(&held, &state)?;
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
        let parts = take_parts(check(&backup).expect("it is whole").body).expect("it is whole");
        assert_eq!(parts, [&snapshot[..], b"rows", b"more"]);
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
    fn only_its_recovery_key_opens_an_encrypted_backup() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let (key, other) = (RecoveryKey::generate(), RecoveryKey::generate());
        let with_key = |name: &'static str| {
            let keys = vec![name.into(), "the key of secrets".into()];
            seal_encrypted(
                &key.recipient(),
                keys,
                Registry::encode(&Default::default()),
                Vec::new(),
            )
        };
        let backup = with_key("secrets");
        assert!(!backup.windows(7).any(|it| it == b"secrets"));
        let restored = |backup: &[u8], key| restore(dir.path(), backup, key);
        assert!(matches!(restored(&backup, None), Err(BackupError::NeedsKey)));
        assert!(matches!(restored(&backup, Some(&other)), Err(BackupError::OtherKey(_))));
        let body = check(&backup).expect("it is whole").body;
        let changed =
            framed(ENCRYPTED, |out| out.extend([&body[..70], &[!body[70]], &body[71..]].concat()));
        assert!(matches!(restored(&changed, Some(&key)), Err(BackupError::NoBackup)));
        assert!(matches!(restored(&with_key("../outside"), Some(&key)), Err(BackupError::Keys(_))));
        restored(&backup, Some(&key)).expect("it is its key");
        let written = std::fs::read(dir.path().join("keys/secrets")).expect("it was restored");
        assert_eq!(written, b"the key of secrets");
    }

    #[test]
    fn a_stored_encrypted_backup_is_restored() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let key = include_str!("../../../tests/formats/0.3.0/recovery-key").parse().expect("a key");
        let backup = include_bytes!("../../../tests/formats/0.3.0/encrypted-backup");
        let invalidated = restore(dir.path(), backup, Some(&key)).expect("it is whole");
        assert_eq!(invalidated, Invalidated { api_tokens: false, join_tokens: true });
        assert_eq!(
            std::fs::read(dir.path().join("keys/sample")).expect("it was restored"),
            b"a key"
        );
    }

    #[test]
    fn a_restore_does_not_replace_an_existing_registry() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let backup = seal(Registry::encode(&Default::default()), Vec::new());
        let error = recover(dir.path()).expect_err("there is nothing yet");
        assert!(matches!(error, BackupError::NoRegistry(_)), "{error}");
        restore(dir.path(), &backup, None).expect("there is nothing yet");
        let error = restore(dir.path(), &backup, None).expect_err("it was just restored");
        assert!(matches!(error, BackupError::HasRegistry(_)), "{error}");
        let rescued = recover(dir.path()).expect("it was just restored");
        assert!(rescued.former.is_dir());
        recover(dir.path()).expect("again");
    }
}
