//! Nested and standalone containers that were launched through the agent's API. The core doesn't know them.
//!
//! Each has a file in the work directory, written before its start and again before its end is forgotten.
//! A standalone container stays until it is removed, a nested one at most as long as its parent runs.
//!
//! The agent neither rotates the output of such a container nor watches its use of the disk.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io};

use meros_agent_base::sandbox::paths;
use meros_agent_containers::containerizer::live::LiveContainer;
use meros_agent_containers::containerizer::{Containerizer, Found, LaunchSpec};
use meros_agent_containers::fetcher::Fetches;
use meros_proto::containers::{ContainerExit, ExitStatus};
use meros_proto::ids::ContainerId;
use meros_proto::v1::agent::call::LaunchContainer;
use meros_proto::v1::agent::response::WaitContainer;
use meros_proto::v1::{TaskState, task_status::Reason};
use meros_runtime::spawn::{spawn, spawn_blocking};
use meros_runtime::sync::lock;
use meros_runtime::whole_file;
use serde::{Deserialize, Serialize};
use tokio::sync::{SetOnce, oneshot};
use tokio_util::sync::CancellationToken;
use tracing::warn;

const DIRECTORY: &str = "api-containers-v1";
const CONTAINERS_MAX: usize = 10_000;

pub(crate) struct ApiContainers {
    directory: PathBuf,
    containerizer: Containerizer,
    fetches: Fetches,
    all: Mutex<HashMap<ContainerId, Arc<ApiContainer>>>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) call: LaunchContainer,
    pub(crate) sandbox: PathBuf,
    pub(crate) user: Option<String>,
    pub(crate) end: Option<WaitContainer>,
}

#[derive(Debug, Default)]
pub(crate) struct ApiContainer {
    pub(crate) record: Record,
    pub(crate) end: SetOnce<WaitContainer>,
    /// Ends it at any stage.
    pub(crate) destroy: CancellationToken,
    removed: CancellationToken,
}

impl Record {
    pub(crate) fn user(&self) -> &str {
        self.user.as_deref().unwrap_or("root")
    }
}

impl ApiContainers {
    /// Takes its own containers out of `found`.
    pub(crate) fn recover(
        work_dir: &Path,
        containerizer: Containerizer,
        fetches: Fetches,
        found: &mut Vec<Found>,
    ) -> Arc<Self> {
        let directory = work_dir.join(DIRECTORY);
        let read = |entry: fs::DirEntry| {
            let record: Record = serde_json::from_slice(&fs::read(entry.path()).ok()?).ok()?;
            let id = ContainerId::from_proto(record.call.container_id.as_ref())
                .ok()
                .filter(|id| entry.file_name() == *file_name(id))?;
            Some((id, Arc::new(ApiContainer { record, ..ApiContainer::default() })))
        };
        let all: HashMap<_, _> =
            fs::read_dir(&directory).into_iter().flatten().flatten().filter_map(read).collect();
        found.retain(|found| !all.contains_key(found.container()));
        let containers =
            Arc::new(Self { directory, containerizer, fetches, all: Mutex::new(all.clone()) });
        for (id, container) in all {
            let live = containers.containerizer.get(&id);
            spawn(Arc::clone(&containers).follow(id, container, live));
        }
        containers
    }

    pub(crate) fn get(&self, id: &ContainerId) -> Option<Arc<ApiContainer>> {
        lock(&self.all).get(id).cloned()
    }

    pub(crate) fn all(&self) -> HashMap<ContainerId, Arc<ApiContainer>> {
        lock(&self.all).clone()
    }

    /// When it was launched or, after its end, when it ended: the last write of its file. Blocks.
    pub(crate) fn changed_at(&self, id: &ContainerId) -> Option<Duration> {
        let modified = fs::metadata(self.directory.join(file_name(id))).ok()?.modified().ok()?;
        modified.duration_since(std::time::UNIX_EPOCH).ok()
    }

    /// Returns when it runs, or at once and with false if it exists. The launch goes on if the caller leaves.
    pub(crate) async fn launch(
        self: &Arc<Self>,
        record: Record,
        spec: LaunchSpec,
    ) -> Result<bool, String> {
        let (id, container) =
            (spec.container.clone(), Arc::new(ApiContainer { record, ..ApiContainer::default() }));
        match &mut *lock(&self.all) {
            all if all.contains_key(&id) || self.containerizer.get(&id).is_some() => {
                return Ok(false);
            }
            all if all.len() >= CONTAINERS_MAX => {
                return Err(format!(
                    "there are {CONTAINERS_MAX} containers: remove those that have ended"
                ));
            }
            all => all.insert(id.clone(), Arc::clone(&container)),
        };
        let (containers, (answer, answered)) = (Arc::clone(self), oneshot::channel());
        spawn(async move {
            let started = containers.start(&container, spec).await;
            if let Err(message) = &started {
                let _ = container.end.set(termination(&Err(message.clone())));
                containers.discard(&id).await;
            }
            let _ = answer.send(started.clone().map(|_| true));
            if let Ok(live) = started {
                containers.follow(id, container, Some(live)).await;
            }
        });
        answered.await.unwrap_or_else(|_| Err("the agent is stopping".to_owned()))
    }

    async fn start(
        &self,
        container: &ApiContainer,
        spec: LaunchSpec,
    ) -> Result<Arc<LiveContainer>, String> {
        let id = spec.container.clone();
        self.save(&id, container.record.clone())
            .await
            .map_err(|error| format!("record the container: {error}"))?;
        if !spec.command.uris.is_empty() {
            self.fetches.fetch_now(&spec, container.destroy.clone()).await?;
        }
        let live = self.containerizer.launch_private(spec);
        if container.destroy.run_until_cancelled(live.started()).await.is_none() {
            self.containerizer.kill(id.clone(), Duration::ZERO);
        }
        let Err(message) = live.started().await else { return Ok(live) };
        live.released.cancelled().await;
        self.containerizer.forget(id);
        Err(message)
    }

    async fn follow(
        self: Arc<Self>,
        id: ContainerId,
        container: Arc<ApiContainer>,
        live: Option<Arc<LiveContainer>>,
    ) {
        let parent = id.parent().map(|parent| self.containerizer.get(&parent));
        let parent_ended = || async {
            match &parent {
                None => std::future::pending().await,
                Some(Some(parent)) => _ = parent.end.wait().await,
                Some(None) => {}
            }
        };
        let mut end = container
            .record
            .end
            .clone()
            .unwrap_or_else(|| termination(&Err("it ended while no agent ran".to_owned())));
        if let Some(live) = live {
            tokio::select! {
                _ = live.end.wait() => {}
                () = container.destroy.cancelled() => {}
                () = parent_ended() => {}
            }
            self.containerizer.kill(id.clone(), Duration::ZERO);
            end = termination(live.end.wait().await);
            if let Err(error) =
                self.save(&id, Record { end: Some(end.clone()), ..container.record.clone() }).await
            {
                warn!(%error, container = %id, "could not record the end of a container");
            }
            live.released.cancelled().await;
            self.containerizer.forget(id.clone());
        }
        let _ = container.end.set(end);
        if container.removed.run_until_cancelled(parent_ended()).await.is_some() {
            self.discard(&id).await;
        }
    }

    /// Deletes the sandbox of a container that has ended.
    pub(crate) async fn remove(
        &self,
        id: &ContainerId,
        container: &ApiContainer,
    ) -> io::Result<()> {
        let (sandbox, removed) = (container.record.sandbox.clone(), id.clone());
        spawn_blocking(move || paths::remove(&sandbox, &removed)).await??;
        container.removed.cancel();
        self.discard(id).await;
        Ok(())
    }

    async fn discard(&self, id: &ContainerId) {
        // A record that stays is found as ended.
        let _ = tokio::fs::remove_file(self.directory.join(file_name(id))).await;
        lock(&self.all).remove(id);
    }

    async fn save(&self, id: &ContainerId, record: Record) -> io::Result<()> {
        tokio::fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.directory).await?;
        let file = self.directory.join(file_name(id));
        spawn_blocking(move || whole_file::replace(&file, &serde_json::to_vec(&record)?, 0o600))
            .await?
    }
}

/// With an ending, so that a child called `new` isn't its parent's temporary file.
fn file_name(id: &ContainerId) -> String {
    format!("{id}.json")
}

/// The answer to WAIT_CONTAINER.
pub(crate) fn termination(end: &Result<ContainerExit, String>) -> WaitContainer {
    let failed = |reason: Reason, message: &str| WaitContainer {
        state: Some(TaskState::TaskFailed.into()),
        reason: Some(reason.into()),
        message: Some(message.to_owned()),
        ..WaitContainer::default()
    };
    match end {
        Err(message) => failed(Reason::ContainerLaunchFailed, message),
        Ok(exit) if exit.out_of_memory => WaitContainer {
            exit_status: exited(exit.status).exit_status,
            ..failed(Reason::ContainerLimitationMemory, "Memory limit exceeded")
        },
        Ok(exit) => exited(exit.status),
    }
}

/// With a status as `wait(2)` returns it.
pub(crate) fn exited(status: ExitStatus) -> WaitContainer {
    let exit_status = match status {
        ExitStatus::Code(code) => Some(code << 8),
        ExitStatus::Signal(signal) => Some(signal),
        ExitStatus::Unknown => None,
    };
    WaitContainer { exit_status, ..WaitContainer::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_sample_is_read_completely() {
        let sample = include_str!("../../tests/formats/0.2.0/api-container.json");
        let record: Record = serde_json::from_str(sample).expect("valid");
        assert_eq!(serde_json::to_string(&record).expect("JSON"), sample.trim());
    }
}
