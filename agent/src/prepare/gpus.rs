//! Gives each container GPUs of its own.
//!
//! A file for each container has their device files, for the next agent. It isn't synced: no container outlives the host's
//! page cache.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use futures_util::future::BoxFuture;
use meros_agent_containers::additions::{AddedFile, Additions, Text};
use meros_agent_containers::gpus::{Gpu, Gpus};
use meros_proto::ids::ContainerId;
use meros_runtime::private;
use meros_runtime::spawn::spawn_blocking;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::hook::{Hook, Job};

/// The names of a task's GPUs, separated by commas.
const VARIABLE: &str = "MEROS_GPUS";
/// A task can arrive before its predecessor has been released.
const RELEASE_WAIT: Duration = Duration::from_secs(30);

pub(crate) struct GpuGrants {
    gpus: Gpus,
    folder: PathBuf,
    /// By [`Gpu::key`].
    holders: watch::Sender<BTreeMap<String, ContainerId>>,
}

impl GpuGrants {
    /// Takes over those of an earlier agent. Blocks.
    pub(crate) fn new(gpus: Gpus, folder: PathBuf) -> Self {
        let mut holders = BTreeMap::new();
        for file in fs::read_dir(&folder).into_iter().flatten().flatten() {
            let Ok(container) = ContainerId::parse(&file.file_name().to_string_lossy()) else {
                continue;
            };
            let names = fs::read_to_string(file.path()).unwrap_or_default();
            holders.extend(names.lines().map(|name| (name.to_owned(), container.clone())));
        }
        Self { gpus, folder, holders: watch::Sender::new(holders) }
    }

    fn of(&self, container: &ContainerId) -> Vec<Gpu> {
        let holders = self.holders.borrow();
        self.gpus.0.iter().filter(|it| holders.get(&it.key()) == Some(container)).cloned().collect()
    }

    /// Waits until so many are free.
    async fn take(&self, container: &ContainerId, count: usize) {
        let mut changes = self.holders.subscribe();
        let take_all = |holders: &mut BTreeMap<String, ContainerId>| {
            let free = self.gpus.0.iter().filter(|it| {
                it.is_present() && holders.get(&it.key()).is_none_or(|it| it == container)
            });
            let names = Vec::from_iter(free.take(count).map(Gpu::key));
            let is_enough = names.len() == count;
            holders
                .extend(names.into_iter().filter(|_| is_enough).map(|it| (it, container.clone())));
            is_enough
        };
        while !self.holders.send_if_modified(take_all) && changes.changed().await.is_ok() {}
    }
}

impl Hook for GpuGrants {
    fn prepare<'a>(
        &'a self,
        job: &'a Job,
        additions: &'a mut Additions,
        stop: &'a CancellationToken,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            // Without CDI files, a Docker daemon hands out its own.
            if job.gpus == 0 || self.gpus.0.is_empty() {
                return Ok(());
            }
            let container = &job.spec.container;
            let taken = stop
                .run_until_cancelled(timeout(RELEASE_WAIT, self.take(container, job.gpus)))
                .await;
            let lack = |_| {
                format!("the host doesn't have {} free GPUs whose device files exist", job.gpus)
            };
            taken.ok_or("it was stopped")?.map_err(lack)?;
            let own = self.of(container);
            add_devices(&own, additions);
            let (folder, name) = (self.folder.clone(), container.to_string());
            let has_image = job
                .spec
                .info
                .iter()
                .any(|it| it.docker.is_some() || it.mesos.iter().any(|it| it.image.is_some()));
            let record_and_list = move || -> io::Result<BTreeMap<_, _>> {
                private::make_folder(&folder)?;
                fs::write(
                    folder.join(name),
                    String::from_iter(own.iter().map(|it| it.key() + "\n")),
                )?;
                Ok(own.iter().filter(|_| has_image).flat_map(|it| it.edits.files()).collect())
            };
            let files = spawn_blocking(record_and_list).await.map_err(io::Error::other).flatten();
            for (target, source) in files.map_err(|error| format!("record its GPUs: {error}"))? {
                let container_path = target.to_string_lossy().into_owned();
                additions.files.push(AddedFile { source, container_path, read_only: true });
            }
            Ok(())
        })
    }

    fn release<'a>(&'a self, container: &'a ContainerId) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            if self.holders.borrow().values().all(|it| it != container) {
                return Ok(());
            }
            match tokio::fs::remove_file(self.folder.join(container.as_str())).await {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => self.holders.send_modify(|all| all.retain(|_, it| it != container)),
            }
            Ok(())
        })
    }

    fn left(&self) -> Vec<ContainerId> {
        self.holders.borrow().values().cloned().collect()
    }

    fn recover(&self, container: &ContainerId, additions: &mut Additions) {
        add_devices(&self.of(container), additions);
    }
}

fn add_devices(own: &[Gpu], additions: &mut Additions) {
    for node in own.iter().flat_map(|it| &it.edits.device_nodes) {
        if !additions.devices.contains(node) {
            additions.devices.push(node.clone());
        }
    }
    let names = Vec::from_iter(own.iter().map(|it| it.name.as_str())).join(",");
    let of_files = own.iter().flat_map(|it| &it.edits.env).filter_map(|it| it.split_once('='));
    let variables = of_files.chain(own.first().map(|_| (VARIABLE, names.as_str())));
    additions
        .variables
        .extend(variables.map(|(name, value)| (name.to_owned(), Text(value.to_owned()))));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_gpus_of_an_earlier_agents_container_stay_taken() {
        let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/formats/0.4.0/gpus-v1");
        let gpu = |number| Gpu {
            name: format!("nvidia.com/gpu={number}"),
            devices: vec![format!("/dev/nvidia{number}").into()],
            edits: Default::default(),
        };
        let grants = GpuGrants::new(Gpus((0..3).map(gpu).collect()), sample.into());
        let mut additions = Additions::default();
        grants.recover(&grants.left()[0], &mut additions);
        assert_eq!(additions.variables[VARIABLE].0, "nvidia.com/gpu=0,nvidia.com/gpu=2");
    }
}
