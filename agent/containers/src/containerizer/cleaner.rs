//! Releases ended containers on a thread of its own, so that no status waits for files to be deleted.

use std::sync::{Arc, mpsc};
use std::{io, thread};

use meros_proto::ids::ContainerId;
use tokio_util::sync::DropGuard;

use super::provisioner::Provisioner;
use super::state::State;

/// Removal recurses as deep as a container has nested its directories.
const STACK_BYTES: usize = 256 << 20;

#[derive(Debug)]
pub(super) struct Cleaner {
    queue: mpsc::Sender<(ContainerId, State, Option<DropGuard>)>,
    thread: thread::JoinHandle<()>,
}

impl Cleaner {
    pub(super) fn start(provisioner: Arc<Provisioner>) -> io::Result<Self> {
        // The disk bounds the queue: each entry is an ended container whose files are still there.
        let (queue, ended) = mpsc::channel();
        let work =
            move || ended.iter().for_each(|(id, state, _done)| provisioner.release(&id, &state));
        Ok(Self {
            queue,
            thread: thread::Builder::new()
                .name("cleaner".to_owned())
                .stack_size(STACK_BYTES)
                .spawn(work)?,
        })
    }

    /// `done` is dropped afterwards.
    pub(super) fn release(&self, id: ContainerId, state: State, done: Option<DropGuard>) {
        // If the thread has panicked, the next agent cleans up.
        let _ = self.queue.send((id, state, done));
    }

    /// Blocks until the queue is empty.
    pub(super) fn finish(self) {
        drop(self.queue);
        let _ = self.thread.join();
    }
}
