//! Transfers the database to a master that lacks too much of the log, row by row in chunks.
//!
//! The sender reads in one transaction while the store continues; the receiver writes to a new file
//! next to its old database. Neither holds more than a chunk in memory. The transferred database
//! may include later entries than its snapshot, which the receiver then skips.
//!
//! The sender verifies what it reads, TLS protects the chunks, and the receiver's file has checksums of its own.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use meros_master_store::{LeaseId, Write};
use meros_proto::raft::Snapshot;
use meros_proto::state::piece::kept::Kept;
use meros_proto::state::{Piece, piece};
use prost::Message;

use super::database::StoreDatabase;
use super::worker::{Shared, WorkerInput};
use crate::log::raft::{SnapshotReceiver, SnapshotTransfer};

/// The approximate size of a chunk. A large value may exceed it.
const CHUNK_BYTES: usize = 1 << 20;

/// The file extension of incomplete databases.
const INCOMPLETE: &str = "arriving";

pub(super) struct DatabaseTransfer {
    /// Gone once the store has stopped.
    pub(super) shared: Weak<Shared>,
    pub(super) inputs: Sender<WorkerInput>,
    /// Where received databases are written.
    pub(super) folder: PathBuf,
}

/// A database from another master, before it replaces the old one.
pub(super) struct ReceivedDatabase {
    pub(super) database: StoreDatabase,
    /// The last entry that it includes. 0: it is incomplete.
    pub(super) applied: u64,
    shared: Weak<Shared>,
    _file: TemporaryFile,
}

/// Deletes incomplete databases after a crash.
pub(super) fn remove_leftovers(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == INCOMPLETE) {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// Deletes the file unless it was moved.
struct TemporaryFile(PathBuf);

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        // If this fails, the next start deletes it.
        let _ = fs::remove_file(&self.0);
    }
}

impl SnapshotTransfer for DatabaseTransfer {
    fn send(&self, _: &Snapshot, out: &mut dyn FnMut(Bytes) -> io::Result<()>) -> io::Result<()> {
        let database = self.shared.upgrade().ok_or_else(stopped)?.database();
        // The store may have stopped.
        export(&database, out).inspect_err(|_| drop(self.inputs.send(WorkerInput::ReadFailed)))
    }

    fn receive(&self) -> io::Result<Box<dyn SnapshotReceiver>> {
        Ok(Box::new(ReceivedDatabase::create(&self.folder, self.shared.clone())?))
    }
}

impl ReceivedDatabase {
    /// Creates an empty one in `folder`. [`SnapshotReceiver::end`] passes it to `shared`.
    pub(super) fn create(folder: &Path, shared: Weak<Shared>) -> io::Result<Self> {
        let path = folder.join(format!("{}.{INCOMPLETE}", uuid::Uuid::new_v4()));
        let (file, database) =
            (TemporaryFile(path.clone()), StoreDatabase::open(&path).map_err(io::Error::other)?);
        Ok(Self { database, applied: 0, shared, _file: file })
    }
}

impl SnapshotReceiver for ReceivedDatabase {
    fn take(&mut self, piece: Bytes) -> io::Result<()> {
        self.applied = import(&self.database, piece, |_, _| false)?;
        Ok(())
    }

    fn end(self: Box<Self>, _: &mut Snapshot) -> io::Result<()> {
        if self.applied == 0 {
            return Err(io::Error::other("the transferred database is incomplete"));
        }
        self.database.sync().map_err(io::Error::other)?;
        let shared = self.shared.upgrade().ok_or_else(stopped)?;
        shared.set_received(*self);
        Ok(())
    }
}

/// Passes a consistent copy of the database to `out`, in chunks.
pub(super) fn export(
    database: &StoreDatabase,
    out: &mut dyn FnMut(Bytes) -> io::Result<()>,
) -> io::Result<()> {
    let (mut piece, mut bytes) = (Piece::default(), 0);
    let all = database.for_each_write(&mut |write| {
        let kept = to_message(write);
        bytes += kept.encoded_len();
        piece.kept.push(kept);
        if bytes >= CHUNK_BYTES {
            bytes = 0;
            out(std::mem::take(&mut piece).encode_to_vec().into())?;
        }
        Ok(())
    });
    let (applied, revision) = all.map_err(io::Error::other)?;
    piece.end = Some(piece::End { applied, revision });
    out(piece.encode_to_vec().into())
}

/// Writes a chunk of [`export`]. Returns the last applied entry, or 0 if more chunks follow. Rows count as
/// deleted if their namespace and key `is_dropped`.
pub(super) fn import(
    database: &StoreDatabase,
    chunk: Bytes,
    mut is_dropped: impl FnMut(&str, &str) -> bool,
) -> io::Result<u64> {
    let Piece { mut kept, end } = Piece::decode(chunk)?;
    for one in &mut kept {
        if let Some(Kept::Version(row)) = &mut one.kept
            && is_dropped(&row.namespace, &row.key)
        {
            row.value = None;
        }
    }
    let writes = kept.into_iter().map(from_message).collect::<Option<_>>();
    let writes = writes.ok_or_else(|| io::Error::other("an invalid row"))?;
    let piece::End { applied, revision } = end.unwrap_or_default();
    database.write((applied, revision), writes).map_err(io::Error::other)?;
    Ok(applied)
}

fn to_message(write: Write) -> piece::Kept {
    let text = |text: &Arc<str>| text.to_string();
    let kept = match write {
        Write::Namespace { name, owner, compacted } => Kept::Namespace(piece::Namespace {
            name: text(&name),
            owner: owner.as_ref().map(text),
            compacted,
        }),
        Write::Lease { lease, namespace, ttl } => Kept::Lease(piece::Lease {
            id: lease.0,
            namespace: text(&namespace),
            ttl_ms: u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX),
        }),
        Write::Row { namespace, key, revision, value, lease } => Kept::Version(piece::Version {
            namespace: text(&namespace),
            key: text(&key),
            revision,
            value,
            lease: lease.map(|lease| lease.0),
        }),
        Write::Revision { namespace, revision, id, keys } => {
            Kept::Transaction(piece::Transaction {
                namespace: text(&namespace),
                revision,
                id: Bytes::copy_from_slice(&id.to_be_bytes()),
                keys: keys.iter().map(text).collect(),
            })
        }
        Write::ForgetRow { .. } | Write::ForgetRevision { .. } | Write::ForgetLease { .. } => {
            unreachable!("the database contains no deletions")
        }
    };
    piece::Kept { kept: Some(kept) }
}

/// Returns `None` for an invalid message.
fn from_message(message: piece::Kept) -> Option<Write> {
    Some(match message.kept? {
        Kept::Namespace(piece::Namespace { name, owner, compacted }) => {
            Write::Namespace { name: name.into(), owner: owner.map(Into::into), compacted }
        }
        Kept::Lease(piece::Lease { id, namespace, ttl_ms }) => Write::Lease {
            lease: LeaseId(id),
            namespace: namespace.into(),
            ttl: Duration::from_millis(ttl_ms),
        },
        Kept::Version(piece::Version { namespace, key, revision, value, lease }) => Write::Row {
            namespace: namespace.into(),
            key: key.into(),
            revision,
            value,
            lease: lease.map(LeaseId),
        },
        Kept::Transaction(piece::Transaction { namespace, revision, id, keys }) => {
            Write::Revision {
                namespace: namespace.into(),
                revision,
                id: u128::from_be_bytes((*id).try_into().ok()?),
                keys: keys.into_iter().map(Into::into).collect(),
            }
        }
    })
}

fn stopped() -> io::Error {
    io::Error::other("the state store has stopped")
}
