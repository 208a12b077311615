//! Calls the plugins of a task in the order of their names, and releases in the background.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::BoxFuture;
use meros_agent_containers::additions::{AddedFile, Additions, Text};
use meros_agent_core::task::PLUGIN_LABEL;
use meros_plugin_host::protocol::{PrepareResponse, Task};
use meros_plugin_host::{Host, Plugin};
use meros_proto::ids::ContainerId;
use meros_runtime::spawn::{spawn, spawn_blocking};
use meros_runtime::sync::lock;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::records::{Record, Records};
use crate::prepare::hook::{Hook, Job};

/// A plugin that has yet to release so many tasks gets no new ones.
const UNRELEASED_MAX: usize = 1_024;
const RELEASE_DELAY_MIN: Duration = Duration::from_secs(1);
const RELEASE_DELAY_MAX: Duration = Duration::from_secs(60);
/// How long an agent that ends for good waits for releases.
const LAST_RELEASES: Duration = Duration::from_secs(15);

/// Clones share the plugins.
#[derive(Clone)]
pub(crate) struct TaskPlugins(Arc<Shared>);

struct Shared {
    host: Host,
    records: Records,
    /// The containers with records that aren't being released, and their plugins.
    prepared: Mutex<BTreeMap<ContainerId, Vec<String>>>,
    /// By plugin.
    releasing: watch::Sender<HashMap<String, HashSet<ContainerId>>>,
    done: CancellationToken,
}

impl TaskPlugins {
    /// `folder` is for the records. Blocks.
    pub(crate) fn new(host: Host, folder: PathBuf) -> Self {
        let records = Records(folder);
        Self(Arc::new(Shared {
            host,
            prepared: Mutex::new(records.all()),
            records,
            releasing: watch::Sender::default(),
            done: CancellationToken::new(),
        }))
    }

    /// Leaves the plugins and their releases to the next agent.
    pub(crate) async fn detach(&self) {
        self.0.done.cancel();
        self.0.host.detach().await;
    }

    /// Ends the plugins, after all tasks have ended.
    pub(crate) async fn stop(&self) {
        let mut releasing = self.0.releasing.subscribe();
        let released = releasing.wait_for(|all| all.values().all(HashSet::is_empty));
        if timeout(LAST_RELEASES, released).await.is_err() {
            warn!("the agent ends before its plugins have released all tasks");
        }
        self.0.done.cancel();
        self.0.host.stop().await;
    }
}

impl Shared {
    /// The errors are for the task's framework.
    async fn prepare(
        &self,
        name: &str,
        container: &ContainerId,
        task: Task,
        stop: &CancellationToken,
    ) -> Result<PrepareResponse, String> {
        let missing = || {
            format!(
                "the plugin '{:.64}' is not installed on this agent",
                name.escape_debug().to_string()
            )
        };
        let plugin = self.host.get(name).ok_or_else(missing)?;
        let stopped = "it was stopped";
        stop.run_until_cancelled(self.wait_until_free(&plugin, container))
            .await
            .ok_or(stopped)??;
        lock(&self.prepared).entry(container.clone()).or_default().push(name.to_owned());
        self.store(name, container, Record { task: task.clone(), ..Record::default() }).await?;
        let answer = stop.run_until_cancelled(plugin.prepare(task.clone())).await.ok_or(stopped)?;
        let answer = answer.map_err(|error| error.to_string())?;
        if !answer.variables.is_empty() {
            let variables = answer.variables.iter().map(|it| (it.0.clone(), Text(it.1.clone())));
            self.store(name, container, Record { task, variables: variables.collect() }).await?;
        }
        Ok(answer)
    }

    /// Waits until the plugin runs, and has released what an earlier agent began for this container.
    async fn wait_until_free(
        &self,
        plugin: &Plugin,
        container: &ContainerId,
    ) -> Result<(), String> {
        let deadline = plugin.ready().await.map_err(|error| error.to_string())?;
        let mut releasing = self.releasing.subscribe();
        let is_free = |all: &HashMap<String, HashSet<ContainerId>>| {
            all.get(plugin.name())
                .is_none_or(|it| it.len() < UNRELEASED_MAX && !it.contains(container))
        };
        let is_free = timeout(deadline, releasing.wait_for(is_free)).await.is_ok();
        is_free
            .then_some(())
            .ok_or_else(|| plugin.error("doesn't release earlier tasks").to_string())
    }

    async fn store(
        &self,
        name: &str,
        container: &ContainerId,
        record: Record,
    ) -> Result<(), String> {
        let (records, plugin, container) =
            (self.records.clone(), name.to_owned(), container.clone());
        let written = spawn_blocking(move || records.write(&plugin, &container, &record)).await;
        let written = written.unwrap_or_else(|error| Err(error.into()));
        written.map_err(|error| format!("write the record for the plugin '{name}': {error}"))
    }

    /// Also waits for a plugin that was removed, which may be installed again.
    async fn release(self: Arc<Self>, name: String, container: ContainerId) {
        let (task, mut delay) = (self.records.read(&name, &container).task, RELEASE_DELAY_MIN);
        loop {
            let error = match self.host.get(&name) {
                Some(plugin) => match plugin.release(task.clone()).await {
                    Ok(()) => break,
                    Err(error) => error.to_string(),
                },
                None => format!("the plugin '{name}' is not installed"),
            };
            if delay == RELEASE_DELAY_MIN {
                warn!(error, %container, "the step after a task has failed, and is repeated");
            }
            sleep(delay).await;
            delay = RELEASE_DELAY_MAX.min(delay * 2);
        }
        self.records.remove(&name, &container);
        self.releasing.send_modify(|all| {
            all.entry(name).or_default().remove(&container);
        });
    }
}

impl Hook for TaskPlugins {
    fn prepare<'a>(
        &'a self,
        job: &'a Job,
        additions: &'a mut Additions,
        stop: &'a CancellationToken,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let Some(task) = &job.task else { return Ok(()) };
            for (key, parameter) in &task.labels {
                let Some(name) = key.strip_prefix(PLUGIN_LABEL) else { continue };
                let task = Task { parameter: parameter.clone(), ..task.clone() };
                let PrepareResponse { variables, mounts } =
                    self.0.prepare(name, &job.spec.container, task, stop).await?;
                additions.variables.extend(variables.into_iter().map(|it| (it.0, Text(it.1))));
                additions.files.extend(mounts.into_iter().map(|it| AddedFile {
                    read_only: true,
                    source: it.host_path.into(),
                    container_path: it.container_path,
                }));
            }
            Ok(())
        })
    }

    /// Doesn't wait, so that a plugin holds up no other release and no start.
    fn release<'a>(&'a self, container: &'a ContainerId) -> BoxFuture<'a, io::Result<()>> {
        let names = lock(&self.0.prepared).remove(container);
        for name in names.unwrap_or_default() {
            self.0.releasing.send_modify(|all| {
                all.entry(name.clone()).or_default().insert(container.clone());
            });
            let release = Arc::clone(&self.0).release(name, container.clone());
            spawn(self.0.done.clone().run_until_cancelled_owned(release));
        }
        Box::pin(std::future::ready(Ok(())))
    }

    fn left(&self) -> Vec<ContainerId> {
        lock(&self.0.prepared).keys().cloned().collect()
    }

    fn recover(&self, container: &ContainerId, additions: &mut Additions) {
        let names = lock(&self.0.prepared).get(container).cloned();
        for name in names.unwrap_or_default() {
            additions.variables.extend(self.0.records.read(&name, container).variables);
        }
    }
}
