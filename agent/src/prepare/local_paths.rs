//! Refuses a task whose database is in a host path that other hosts have too, while another instance uses that path.
//!
//! Its framework knows of the other instance, and only the agent knows the file system.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use futures_util::future::BoxFuture;
use meros_agent_base::sandbox::look::aside;
use meros_agent_containers::additions::Additions;
use meros_proto::labels::{LOCAL_PATH, STATELESS};
use meros_proto::mount_table::FileSystem;
use tokio_util::sync::CancellationToken;

use super::hook::{Hook, Job};

pub(crate) struct LocalPaths;

impl Hook for LocalPaths {
    fn prepare<'a>(
        &'a self,
        job: &'a Job,
        _: &'a mut Additions,
        stop: &'a CancellationToken,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            for label in job.spec.labels.iter().filter(|label| label.key() == LOCAL_PATH) {
                let path = label.value().to_owned();
                // The server of a network file system may hang.
                let checked = stop.run_until_cancelled(aside("host paths", move || check(&path)));
                checked.await.ok_or("it was killed")?.ok_or("no thread could be started")??;
            }
            Ok(())
        })
    }
}

/// Blocks. A path that doesn't exist yet will be in the file system of the folder above it.
fn check(path: &str) -> Result<(), String> {
    let existing = Path::new(path).ancestors().find_map(|folder| fs::metadata(folder).ok());
    let mounts = fs::read("/proc/self/mountinfo")
        .map_err(|error| format!("find the file system of {path}: {error}"))?;
    let mounts = String::from_utf8_lossy(&mounts);
    let found = existing.and_then(|folder| FileSystem::of_device(&mounts, folder.dev()));
    // What rclone mounts is nearly always another host's.
    match found.filter(|it| it.is_remote() || it.kind == "fuse.rclone") {
        None => Ok(()),
        Some(FileSystem { kind, .. }) => Err(format!(
            "it would be a second writer of the database in {path}, which hosts share ({kind}). Keep \
             one instance, or give each its own volume with `ordered`. If the files don't matter, \
             add the label {STATELESS}=true"
        )),
    }
}
