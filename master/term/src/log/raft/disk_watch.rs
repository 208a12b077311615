//! Makes a leader resign while its disk hangs.
//!
//! Raft alone doesn't notice that: a group sends heartbeats until it has something to write, and
//! requests may be stuck at the audit log or the store's database before they reach a group. So a
//! leader that has other members writes to a file without a name once a second.
//!
//! The watch has threads of its own and takes no lock of a group, because the runtime's threads and
//! the groups' may be waiting for the disk.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tracing::warn;

use super::node::Node;
use super::state_machine::StateMachine;

const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// A disk counts as hung when a write takes this long. With the interval and an election, another
/// master leads within 10 s.
const HUNG_AFTER: Duration = Duration::from_secs(7);

/// Watches until it is dropped.
pub struct DiskWatch {
    stop: Option<Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl DiskWatch {
    /// Watches the disk of `folder` while this master leads one of the two groups.
    ///
    /// # Errors
    /// No thread can be started.
    pub fn start(
        folder: &Path,
        registry: Node<impl StateMachine>,
        store: Node<impl StateMachine>,
    ) -> io::Result<Self> {
        let (stop, stopped) = mpsc::channel();
        let mut probe = Probe { folder: folder.to_owned(), file: None };
        let watch = move || {
            while stays_silent(&stopped, PROBE_INTERVAL) {
                if registry.leads_others() || store.leads_others() {
                    probe.write_or_else(|| {
                        registry.resign();
                        store.resign();
                    });
                }
            }
        };
        let thread = thread::Builder::new().name("disk-watch".to_owned()).spawn(watch)?;
        Ok(Self { stop: Some(stop), thread: Some(thread) })
    }
}

impl Drop for DiskWatch {
    /// Waits for the thread, which keeps the store's database open.
    fn drop(&mut self) {
        self.stop = None;
        // A panic of the thread has been reported already.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

struct Probe {
    folder: PathBuf,
    file: Option<File>,
}

impl Probe {
    /// Returns when a write has ended. Calls `on_hang` each time that [`HUNG_AFTER`] passes meanwhile.
    fn write_or_else(&mut self, on_hang: impl Fn()) {
        let (finish, finished) = mpsc::channel();
        thread::scope(|scope| {
            // A disk that fails doesn't hang. The groups stop at their own next write.
            let write = || drop((self.write(), finish));
            if thread::Builder::new().spawn_scoped(scope, write).is_err() {
                return;
            }
            while stays_silent(&finished, HUNG_AFTER) {
                // The log may be on the same disk, so it comes second.
                on_hang();
                warn!("the disk hangs, so this master gives up the lead");
            }
        });
    }

    fn write(&mut self) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            missing => missing.insert(tempfile::tempfile_in(&self.folder)?),
        };
        file.write_all_at(b"probe", 0)?;
        file.sync_data()
    }
}

/// Whether `time` passes before the channel's sender is dropped.
fn stays_silent(channel: &Receiver<()>, time: Duration) -> bool {
    channel.recv_timeout(time) == Err(RecvTimeoutError::Timeout)
}
