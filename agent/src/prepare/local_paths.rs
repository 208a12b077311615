//! Refuses a task that would be the second writer of a database in a host path.
//!
//! A server on this host is found among its processes. Of one on another host only the framework knows, which then
//! labels the task; the agent knows whether both hosts have the same file system there.

use std::collections::HashMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Mutex;
use std::{fs, io};

use futures_util::future::BoxFuture;
use meros_agent_base::sandbox::look::aside;
use meros_agent_containers::additions::Additions;
use meros_agent_containers::containerizer::LaunchSpec;
use meros_agent_core::messages::writable_host_path;
use meros_agent_storage::volumes::Newcomer;
use meros_proto::ids::ContainerId;
use meros_proto::labels::{LOCAL_PATH, STATELESS};
use meros_proto::mount_table::FileSystem;
use meros_runtime::sync::lock;
use tokio_util::sync::CancellationToken;

use super::hook::{Hook, Job};

/// Knows the containers that this life of the agent has prepared, since their servers may not run yet.
#[derive(Default)]
pub(crate) struct LocalPaths(Mutex<HashMap<ContainerId, Vec<Newcomer>>>);

impl LocalPaths {
    fn admit(&self, container: &ContainerId, newcomers: &[Newcomer]) -> Result<(), String> {
        let mut all = lock(&self.0);
        if let Some(own) =
            newcomers.iter().find(|own| all.values().flatten().any(|other| own.rivals(other)))
        {
            return Err(format!(
                "it would be a second writer of the database in {}, which another task has writable. Stop that \
                 task, give each its own folder, or mount it read-only (:ro)",
                own.folder().display()
            ));
        }
        all.insert(container.clone(), newcomers.to_vec());
        Ok(())
    }
}

impl Hook for LocalPaths {
    fn prepare<'a>(
        &'a self,
        job: &'a Job,
        _: &'a mut Additions,
        stop: &'a CancellationToken,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let labels = job.spec.labels.iter().filter(|label| label.key() == LOCAL_PATH);
            let paths = Vec::from_iter(labels.map(|label| label.value().to_owned()));
            let newcomers = Vec::from_iter(newcomers(&job.spec));
            if paths.is_empty() && newcomers.is_empty() {
                return Ok(());
            }
            self.admit(&job.spec.container, &newcomers)?;
            // The server of a network file system may hang.
            let checking = aside("host paths", move || {
                paths.iter().try_for_each(|path| check(path))?;
                newcomers
                    .iter()
                    .try_for_each(|it| it.check_files().and_then(|()| it.check_servers()))
            });
            let checked = stop.run_until_cancelled(checking).await;
            checked.ok_or("it was killed")?.ok_or("no thread could be started")?
        })
    }

    fn release<'a>(&'a self, container: &'a ContainerId) -> BoxFuture<'a, io::Result<()>> {
        lock(&self.0).remove(container);
        Box::pin(std::future::ready(Ok(())))
    }
}

fn newcomers(spec: &LaunchSpec) -> impl Iterator<Item = Newcomer> {
    let volumes = spec.info.iter().flat_map(|info| &info.volumes);
    volumes.filter_map(|volume| {
        Newcomer::of(spec, Path::new(writable_host_path(volume)?), volume.container_path())
    })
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
