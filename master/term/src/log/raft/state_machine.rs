//! The state machines that groups replicate.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use meros_master_raft::Committed;
use meros_proto::raft::Snapshot;

use super::node::RaftStatus;
use super::snapshot_transfer::SnapshotTransfer;

/// A replicated state machine: the registry or the state store.
///
/// Must be deterministic: it reads no clock and generates no IDs. It blocks its group's thread, so
/// it must delegate slow work.
pub trait StateMachine: Send + 'static {
    /// The minimum log size in bytes that triggers a snapshot.
    const LOG_BYTES: usize;

    /// Applies committed entries in log order.
    ///
    /// # Errors
    /// This release doesn't support an entry, or it is invalid. The member stops, because its state
    /// would diverge.
    fn apply(&mut self, committed: Vec<Committed>) -> Result<(), String>;

    /// Called when the member's status changes, after all entries that it was given to apply.
    fn status_changed(&mut self, _: &RaftStatus) {}

    /// Captures the state cheaply. The returned function encodes it as [`Snapshot::data`] on
    /// another thread.
    fn snapshot(&self) -> Box<dyn FnOnce() -> io::Result<Bytes> + Send>;

    /// Transfers state that isn't part of [`Snapshot::data`] between members.
    fn snapshot_transfer(&self) -> Arc<dyn SnapshotTransfer>;

    /// Replaces the state by a snapshot. State outside of [`Snapshot::data`] must be durable when
    /// this returns, and usable even if the member crashes before it has saved the snapshot.
    ///
    /// # Errors
    /// As [`StateMachine::apply`].
    fn restore(&mut self, snapshot: &Snapshot) -> Result<(), String>;
}
