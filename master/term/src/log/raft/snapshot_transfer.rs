//! Transfers snapshots between members.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use meros_proto::raft::Snapshot;
use meros_runtime::spawn::spawn_blocking;

/// Larger data is split into chunks of this size.
const CHUNK_BYTES_MAX: usize = 1 << 20;
/// The maximum size of an in-memory snapshot.
const IN_MEMORY_MAX: usize = 2 << 30;

/// Sends and receives snapshots in chunks, so that they needn't fit into memory, over a separate
/// stream. Called on threads that may block.
pub trait SnapshotTransfer: Send + Sync + 'static {
    /// Passes the content of `snapshot` to `out`, in chunks. May send a later state instead; then
    /// the receiving state machine must know which entries it includes.
    fn send(
        &self,
        snapshot: &Snapshot,
        out: &mut dyn FnMut(Bytes) -> io::Result<()>,
    ) -> io::Result<()>;

    /// Starts to receive a snapshot.
    fn receive(&self) -> io::Result<Box<dyn SnapshotReceiver>>;
}

/// Receives a snapshot's chunks. Discards them if dropped before [`end`](Self::end).
pub trait SnapshotReceiver: Send {
    fn take(&mut self, chunk: Bytes) -> io::Result<()>;

    /// Completes `snapshot`, so that it can be restored.
    fn end(self: Box<Self>, snapshot: &mut Snapshot) -> io::Result<()>;
}

/// Receives one snapshot without blocking the async runtime.
pub(super) struct IncomingSnapshot {
    transfer: Arc<dyn SnapshotTransfer>,
    receiver: Option<Box<dyn SnapshotReceiver>>,
}

impl IncomingSnapshot {
    pub(super) fn new(transfer: Arc<dyn SnapshotTransfer>) -> Self {
        Self { transfer, receiver: None }
    }

    pub(super) async fn take(&mut self, chunk: Bytes) -> io::Result<()> {
        let (transfer, receiver) = (Arc::clone(&self.transfer), self.receiver.take());
        let receiving = spawn_blocking(move || {
            let mut receiver = receiver.map_or_else(|| transfer.receive(), Ok)?;
            receiver.take(chunk)?;
            Ok::<_, io::Error>(receiver)
        });
        self.receiver = Some(receiving.await??);
        Ok(())
    }

    /// Returns the completed `snapshot`.
    pub(super) async fn end(&mut self, mut snapshot: Snapshot) -> io::Result<Snapshot> {
        let (transfer, receiver) = (Arc::clone(&self.transfer), self.receiver.take());
        let ending = spawn_blocking(move || {
            let receiver = receiver.map_or_else(|| transfer.receive(), Ok)?;
            receiver.end(&mut snapshot)?;
            Ok(snapshot)
        });
        ending.await?
    }
}

/// For snapshots that consist of [`Snapshot::data`] only.
pub(super) struct InMemoryTransfer;

impl SnapshotTransfer for InMemoryTransfer {
    fn send(
        &self,
        snapshot: &Snapshot,
        out: &mut dyn FnMut(Bytes) -> io::Result<()>,
    ) -> io::Result<()> {
        let data = &snapshot.data;
        let starts = (0..data.len()).step_by(CHUNK_BYTES_MAX);
        let mut chunks =
            starts.map(|start| data.slice(start..data.len().min(start + CHUNK_BYTES_MAX)));
        chunks.try_for_each(out)
    }

    fn receive(&self) -> io::Result<Box<dyn SnapshotReceiver>> {
        Ok(Box::new(Vec::new()))
    }
}

impl SnapshotReceiver for Vec<u8> {
    fn take(&mut self, chunk: Bytes) -> io::Result<()> {
        if self.len() + chunk.len() > IN_MEMORY_MAX {
            return Err(io::Error::other("the snapshot is too large"));
        }
        self.extend_from_slice(&chunk);
        Ok(())
    }

    fn end(self: Box<Self>, snapshot: &mut Snapshot) -> io::Result<()> {
        snapshot.data = (*self).into();
        Ok(())
    }
}
