//! A test's directory and ports, and the cleanup of all processes that refer to it.

#[path = "ports.rs"]
mod ports;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::mount::{UnmountFlags, unmount};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use self::ports::Ports;
use crate::leftovers::{self, mounts_in, processes_of};

/// The directory for all files of a test's cluster.
///
/// It must be dropped after the processes that use it.
pub(crate) struct Home {
    dir: TempDir,
    pub(crate) ports: Ports,
}

impl Home {
    pub(crate) fn new() -> Self {
        let dir = tempfile::Builder::new().prefix("meros-e2e-").tempdir().expect("a folder");
        std::fs::create_dir(dir.path().join("tmp")).expect("it is new");
        Self { dir, ports: Ports::default() }
    }

    pub(crate) fn path(&self) -> &Path {
        self.dir.path()
    }

    /// A path in the directory, as an argument.
    pub(crate) fn join(&self, name: &str) -> String {
        self.path().join(name).display().to_string()
    }

    /// The directory that the processes use for temporary files.
    pub(crate) fn temporary(&self) -> PathBuf {
        self.path().join("tmp")
    }

    /// Writes a file. Returns its path, as an argument.
    pub(crate) fn write(&self, name: &str, text: impl ToString) -> String {
        std::fs::write(self.path().join(name), text.to_string()).expect("the folder is ours");
        self.join(name)
    }

    /// Checks that a cluster whose agents had these cgroups has left nothing behind.
    ///
    /// # Panics
    /// When something is left.
    pub(crate) fn assert_nothing_left(&self, mut groups: Vec<PathBuf>) {
        let processes = processes_of(self.path());
        let processes: Vec<String> = processes.iter().map(ToString::to_string).collect();
        assert!(processes.is_empty(), "processes were left: {processes:#?}");
        groups.retain(|group| group.exists());
        assert!(groups.is_empty(), "cgroups were left: {groups:#?}");
        let mounts = mounts_in(self.path());
        assert!(mounts.is_empty(), "mounts were left: {mounts:#?}");
        let temporary = std::fs::read_dir(self.temporary()).expect("it was made by us");
        let temporary: Vec<_> = temporary.filter_map(Result::ok).collect();
        assert!(temporary.is_empty(), "temporary files were left: {temporary:#?}");
    }

    /// Ends the processes that a failed test has left.
    fn end_processes(&self) {
        let began = Instant::now();
        loop {
            let left = leftovers::processes_of(self.path());
            if left.is_empty() || began.elapsed() > Duration::from_secs(5) {
                return;
            }
            for pid in left.iter().filter_map(|found| Pid::from_raw(found.pid)) {
                // It may have ended by itself.
                let _ = kill_process(pid, Signal::KILL);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// A mount point, such as the file of a host's network, would stop the directory's removal.
    fn unmount_all(&self) {
        // The test's thread may have a mount namespace of its own.
        let mounts = std::fs::read_to_string("/proc/thread-self/mounts").unwrap_or_default();
        let points = mounts.lines().rev().filter_map(|line| line.split(' ').nth(1));
        for point in points.filter(|point| Path::new(point).starts_with(self.path())) {
            // It may have gone with the one that contains it.
            let _ = unmount(point, UnmountFlags::DETACH);
        }
    }
}

impl Drop for Home {
    fn drop(&mut self) {
        self.end_processes();
        self.unmount_all();
    }
}
