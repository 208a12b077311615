//! The inputs of a group.
//!
//! They are processed by the group's thread or, preferably, by a thread that waits for a commit:
//! passing the result from one thread to the other would take longer than the work.

use std::io;
use std::mem;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use meros_master_raft::{MemberId, RequestError};
use meros_proto::raft::{Change, Message, Snapshot};
use meros_runtime::sync::lock;
use tokio::sync::oneshot;

use super::driver::{PeerInfo, ReadSender};
use super::snapshot_transfer::SnapshotTransfer;

/// Further inputs are dropped, like packets on a network.
const INPUTS_MAX: usize = 8_192;

pub(super) enum GroupInput {
    Message(Message),
    PeerInfo(MemberId, PeerInfo),
    Unreachable(MemberId),
    SnapshotLost(MemberId),
    Read(ReadSender),
    Change(Change, oneshot::Sender<Result<(), RequestError>>),
    Transfer(MemberId),
    /// Transfer leadership to any member that can take over.
    Resign,
    SnapshotSaved(io::Result<Snapshot>),
}

/// Adds inputs. Never blocks.
#[derive(Clone)]
pub(super) struct GroupInbox {
    shared: Arc<Shared>,
    snapshot_transfer: Arc<dyn SnapshotTransfer>,
}

#[derive(Default)]
struct Shared {
    queue: Mutex<Queue>,
    /// Wakes the group's thread.
    for_thread: Condvar,
    /// Wakes threads that wait for a commit.
    for_committers: Condvar,
}

#[derive(Default)]
struct Queue {
    inputs: Vec<GroupInput>,
    committers: usize,
    /// Incremented whenever entries may have been committed.
    progress: u64,
    /// Whether the group has stopped.
    is_closed: bool,
}

impl GroupInbox {
    pub(super) fn new(snapshot_transfer: Arc<dyn SnapshotTransfer>) -> Self {
        Self { shared: Arc::default(), snapshot_transfer }
    }

    /// A message from another member. May be dropped, which Raft tolerates.
    pub(super) fn message(&self, message: Message) {
        let _ = self.send(GroupInput::Message(message));
    }

    /// A member has reported its address and properties.
    pub(super) fn peer_info(&self, member: MemberId, info: PeerInfo) {
        let _ = self.send(GroupInput::PeerInfo(member, info));
    }

    /// Messages to this member were lost.
    pub(super) fn unreachable(&self, member: MemberId) {
        let _ = self.send(GroupInput::Unreachable(member));
    }

    /// A snapshot on its way to this member was lost.
    pub(super) fn snapshot_lost(&self, member: MemberId) {
        let _ = self.send(GroupInput::SnapshotLost(member));
    }

    pub(super) fn snapshot_transfer(&self) -> Arc<dyn SnapshotTransfer> {
        Arc::clone(&self.snapshot_transfer)
    }

    /// The result of saving a snapshot. Never dropped, since no other snapshot is made until it
    /// arrives.
    pub(super) fn snapshot_saved(&self, saved: io::Result<Snapshot>) {
        self.put(lock(&self.shared.queue), GroupInput::SnapshotSaved(saved));
    }

    /// Adds any other input.
    ///
    /// # Errors
    /// Too many inputs wait, or the group has stopped. A sender for the answer is dropped.
    pub(super) fn send(&self, input: GroupInput) -> Result<(), RequestError> {
        let queue = lock(&self.shared.queue);
        if queue.is_closed || queue.inputs.len() >= INPUTS_MAX {
            return Err(RequestError::Busy);
        }
        self.put(queue, input);
        Ok(())
    }

    fn put(&self, mut queue: MutexGuard<'_, Queue>, input: GroupInput) {
        queue.inputs.push(input);
        let is_awaited = queue.committers > 0;
        drop(queue);
        match is_awaited {
            true => self.shared.for_committers.notify_one(),
            false => self.shared.for_thread.notify_one(),
        }
    }

    /// Waits for inputs for the group's thread, at most until `until`. `None`: the group has
    /// stopped.
    pub(super) fn take(&self, until: Option<Instant>) -> Option<Vec<GroupInput>> {
        let mut queue = lock(&self.shared.queue);
        loop {
            if queue.is_closed {
                return None;
            }
            let left = until.map(|until| until.saturating_duration_since(Instant::now()));
            if !queue.inputs.is_empty() || left.is_some_and(|left| left.is_zero()) {
                return Some(mem::take(&mut queue.inputs));
            }
            let condvar = &self.shared.for_thread;
            queue = match left {
                Some(left) => {
                    condvar.wait_timeout(queue, left).unwrap_or_else(PoisonError::into_inner).0
                }
                None => condvar.wait(queue).unwrap_or_else(PoisonError::into_inner),
            };
        }
    }

    /// The current progress, for [`GroupInbox::take_for_committer`].
    pub(super) fn progress(&self) -> u64 {
        lock(&self.shared.queue).progress
    }

    /// Waits for inputs for a thread that waits for a commit. Returns none once the group made
    /// progress after `progress`.
    pub(super) fn take_for_committer(&self, progress: u64) -> Vec<GroupInput> {
        let mut queue = lock(&self.shared.queue);
        queue.committers += 1;
        while queue.inputs.is_empty() && queue.progress == progress {
            let woken = self.shared.for_committers.wait(queue);
            queue = woken.unwrap_or_else(PoisonError::into_inner);
        }
        queue.committers -= 1;
        mem::take(&mut queue.inputs)
    }

    /// Entries may have been committed.
    pub(super) fn notify_progress(&self) {
        let mut queue = lock(&self.shared.queue);
        queue.progress += 1;
        if queue.committers > 0 {
            self.shared.for_committers.notify_all();
        }
    }

    /// Stops the group.
    pub(super) fn close(&self) {
        let mut queue = lock(&self.shared.queue);
        queue.is_closed = true;
        // Drops the senders for answers, which tells their callers.
        queue.inputs.clear();
        queue.progress += 1;
        drop(queue);
        self.shared.for_thread.notify_all();
        self.shared.for_committers.notify_all();
    }
}
