//! Passes committed entries to the thread that applies them.

use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{Sender, sync_channel};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use meros_master_raft::Committed;
use meros_proto::raft::Snapshot;

use super::database_transfer::{DatabaseTransfer, ReceivedDatabase};
use super::worker::{Shared, WorkerInput};
use crate::log::raft::{RaftStatus, SnapshotTransfer, StateMachine};

/// The store's replicated state machine. It only forwards, because writing to a database would
/// block the Raft group.
pub struct StoreStateMachine {
    inputs: Sender<WorkerInput>,
    /// Gone once the store has stopped.
    shared: Weak<Shared>,
    database: PathBuf,
    /// The last entry in the last database that was received from another master.
    installed: u64,
}

impl StoreStateMachine {
    pub(super) fn new(
        inputs: Sender<WorkerInput>,
        shared: &Arc<Shared>,
        database: PathBuf,
    ) -> Self {
        Self { inputs, shared: Arc::downgrade(shared), database, installed: 0 }
    }

    fn send(&self, input: WorkerInput) {
        // If the thread has ended, its owner reports that. The entries stay in the log.
        let _ = self.inputs.send(input);
    }
}

impl StateMachine for StoreStateMachine {
    /// The log is also in memory until it is truncated.
    const LOG_BYTES: usize = 16 << 20;

    fn apply(&mut self, committed: Vec<Committed>) -> Result<(), String> {
        self.send(WorkerInput::Committed(committed));
        Ok(())
    }

    fn status_changed(&mut self, status: &RaftStatus) {
        self.send(WorkerInput::StatusChanged(status.clone()));
    }

    /// Waits until the database is durable. It is the snapshot itself.
    fn snapshot(&self) -> Box<dyn FnOnce() -> io::Result<Bytes> + Send> {
        let (inputs, database) = (self.inputs.clone(), self.database.clone());
        Box::new(move || {
            // Commits wait while the store's thread syncs, so most pages go to the disk before.
            // That thread has its own handle on the file, and learns of errors too.
            let _ = File::open(database).and_then(|file| file.sync_data());
            let (done, synced) = sync_channel(1);
            // If the thread has ended, `done` is dropped.
            let _ = inputs.send(WorkerInput::Sync(done));
            let synced = synced.recv().map(|()| Bytes::new());
            synced.map_err(|_| io::Error::other("the state store has stopped"))
        })
    }

    fn snapshot_transfer(&self) -> Arc<dyn SnapshotTransfer> {
        let folder = self.database.parent().expect("a file is in a folder").to_owned();
        Arc::new(DatabaseTransfer {
            shared: self.shared.clone(),
            inputs: self.inputs.clone(),
            folder,
        })
    }

    fn restore(&mut self, snapshot: &Snapshot) -> Result<(), String> {
        let received = self.shared.upgrade().and_then(|shared| shared.take_received());
        if let Some(ReceivedDatabase { mut database, applied, .. }) =
            received.filter(|it| it.applied > self.installed)
        {
            database.move_to(&self.database).map_err(|error| error.to_string())?;
            self.installed = applied;
            self.send(WorkerInput::Replaced(database));
        }
        // A database received for an earlier snapshot may include this one's entries.
        match self.installed >= snapshot.index {
            true => Ok(()),
            false => Err(format!("the database of the snapshot at {} is missing", snapshot.index)),
        }
    }
}
