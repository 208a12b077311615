//! Records the main process of each task that has no cgroup. Blocks briefly.
//!
//! After its launcher has died, such a task is found by a variable in its environment. But nginx, Redis and
//! PostgreSQL overwrite that memory with their titles.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use meros_agent_base::host;
use meros_launcher::tree;
use meros_proto::ids::ContainerId;
use meros_runtime::private;

const FOLDER: &str = "processes-v1";

/// A link for each process. Its name is the process's id, and its text `BOOT START CONTAINER`.
#[derive(Debug, Clone)]
pub(super) struct MainProcesses {
    folder: PathBuf,
    boot: String,
}

impl MainProcesses {
    pub(super) fn in_dir(work_dir: &Path) -> Self {
        Self { folder: work_dir.join(FOLDER), boot: host::boot_id() }
    }

    /// Without the record, the task is still found unless it hides its environment.
    pub(super) fn add(&self, container: &ContainerId, pid: i32) {
        let Some(started) = tree::started_at(pid) else { return };
        let (text, link) = (format!("{} {started} {container}", self.boot), self.path(pid));
        let _ = symlink(&text, &link).or_else(|_| {
            self.remove(pid);
            private::make_folder(&self.folder).and_then(|()| symlink(&text, &link))
        });
    }

    pub(super) fn remove(&self, pid: i32) {
        let _ = fs::remove_file(self.path(pid));
    }

    /// The containers whose processes still exist. The other records are removed.
    pub(super) fn list(&self) -> Vec<(String, i32)> {
        let entries = fs::read_dir(&self.folder).into_iter().flatten().flatten();
        let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        let container_of = |pid: i32| {
            let (text, started) = (fs::read_link(self.path(pid)).ok()?, tree::started_at(pid)?);
            Some(text.to_str()?.strip_prefix(&format!("{} {started} ", self.boot))?.to_owned())
        };
        let found = |pid| {
            let container = container_of(pid);
            if container.is_none() {
                self.remove(pid);
            }
            Some((container?, pid))
        };
        pids.filter_map(found).collect()
    }

    fn path(&self, pid: i32) -> PathBuf {
        self.folder.join(pid.to_string())
    }
}
