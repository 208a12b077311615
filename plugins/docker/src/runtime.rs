//! The runtime of one agent: hands calls on to the tasks that follow the containers.

use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::future::join_all;
use meros_plugin_api::container_runtime::{
    AtShutdown, BoxFuture, ContainerLaunch, ContainerRuntime, Event, EventSink, ExecCommand,
    RuntimeFactory, RuntimeHost, Session,
};
use meros_plugin_api::daemon_access::DaemonAccess;
use meros_plugin_api::daemon_volumes::DaemonVolumes;
use meros_plugin_api::pulls::Pulls;
use meros_proto::containers::{Limits, Recovered, RuntimeKind};
use meros_proto::ids::ContainerId;
use meros_proto::image_check::ImageCheck;
use meros_proto::v1::{ContainerInfo, ResourceStatistics};
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::task::AbortHandle;
use tokio::time::Instant;
use tracing::{Instrument, info_span};

use crate::capabilities::capabilities;
use crate::container::{Container, Orders};
use crate::context::Context;
use crate::daemon::Daemon;
use crate::removals::{Removals, remove_all};
use crate::request::container_name;
use crate::settings::Settings;
use crate::{images, orphans, resize, session, usage};

/// A daemon that doesn't answer in this time leaves the containers to later events.
const RECOVERY_MAX: Duration = Duration::from_secs(10);
/// After SIGKILL, the daemon may take so long to report a container's end.
const END_DELAY_MAX: Duration = Duration::from_secs(10);

/// Removing what has ended may take so long.
const REMOVAL_MAX: Duration = Duration::from_secs(30);

/// Makes Docker runtimes.
#[derive(Debug)]
pub(crate) struct Factory {
    pub(crate) settings: Settings,
    pub(crate) is_standby: bool,
}

impl RuntimeFactory for Factory {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Docker
    }

    fn forbidden(&self) -> Vec<String> {
        let values = self.settings.forbidden.iter().filter_map(clap::ValueEnum::to_possible_value);
        values.map(|it| it.get_name().to_owned()).collect()
    }

    fn is_standby(&self) -> bool {
        self.is_standby
    }

    fn create(
        &self,
        host: RuntimeHost,
        events: EventSink,
    ) -> Result<Arc<dyn ContainerRuntime>, String> {
        let handle = Handle::try_current().map_err(|error| error.to_string())?;
        Ok(Arc::new(Runtime::start(self.settings.clone(), host, events, handle)))
    }
}

/// The runtime of one agent.
#[derive(Debug)]
pub(crate) struct Runtime {
    context: Arc<Context>,
    containers: Arc<Mutex<HashMap<ContainerId, Followed>>>,
    /// What runs for all containers.
    background: Vec<AbortHandle>,
    handle: Handle,
}

/// A container with a task that follows it.
#[derive(Debug)]
struct Followed {
    orders: watch::Sender<Orders>,
    task: Option<AbortHandle>,
    check: Arc<OnceLock<ImageCheck>>,
}

impl Runtime {
    fn start(settings: Settings, host: RuntimeHost, events: EventSink, handle: Handle) -> Self {
        let daemon = Arc::new(Daemon::new(settings.socket.clone(), settings.request_limit()));
        // Until the daemon says otherwise, tasks may come: they wait for it, or fail with the reason.
        events(Event::Capabilities(capabilities(false)));
        let (removals, removing) = Removals::new(Arc::clone(&daemon));
        let watched = Arc::clone(&daemon);
        let sink = Arc::clone(&events);
        let watching = async move {
            watched
                .watch(|info| sink(Event::Capabilities(capabilities(info.facts.has_gpus))))
                .await;
        };
        let background =
            vec![handle.spawn(removing).abort_handle(), handle.spawn(watching).abort_handle()];
        let context = Arc::new(Context::new(daemon, settings, host, removals, events));
        Self { context, containers: Arc::default(), background, handle }
    }

    fn containers(&self) -> MutexGuard<'_, HashMap<ContainerId, Followed>> {
        lock(&self.containers)
    }

    /// Starts a task that follows a container. A container is followed once.
    fn follow<F>(&self, id: &ContainerId, follow: impl FnOnce(Container) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut containers = self.containers();
        if containers.contains_key(id) {
            return;
        }
        let (orders, taken) = watch::channel(Orders::default());
        let container = Container::new(Arc::clone(&self.context), id.clone(), taken);
        let (check, following) = (container.check(), follow(container));
        let (all, own) = (Arc::clone(&self.containers), id.clone());
        containers.insert(id.clone(), Followed { orders, task: None, check });
        let following = async move {
            following.await;
            lock(&all).remove(&own);
        };
        let task = self.handle.spawn(following.instrument(info_span!("container", %id)));
        // The lock is held, so that the entry is still there.
        if let Some(followed) = containers.get_mut(id) {
            followed.task = Some(task.abort_handle());
        }
    }

    fn order(&self, id: &ContainerId, change: impl FnOnce(&mut Orders)) {
        if let Some(followed) = self.containers().get(id) {
            followed.orders.send_modify(change);
        }
    }

    async fn recover_all(&self, expected: Vec<ContainerId>) -> Vec<(ContainerId, Recovered)> {
        let mut answers = Vec::new();
        for id in &expected {
            let (sender, answer) = oneshot::channel();
            self.follow(id, |container| container.recover(sender));
            answers.push((id.clone(), answer));
        }
        self.end_orphans(expected.into_iter().collect());
        let deadline = Instant::now() + RECOVERY_MAX;
        let mut found = Vec::new();
        for (id, mut answer) in answers {
            let recovered = match tokio::time::timeout_at(deadline, &mut answer).await {
                Ok(recovered) => recovered.ok().flatten(),
                Err(_) => {
                    // From here on it is reported by events, unless the answer came just now.
                    answer.close();
                    answer.try_recv().unwrap_or(Some(Recovered::Unknown))
                }
            };
            found.extend(recovered.map(|recovered| (id, recovered)));
        }
        found
    }

    /// Ends containers of this agent that it doesn't know any more.
    fn end_orphans(&self, expected: HashSet<ContainerId>) {
        let (context, containers) = (Arc::clone(&self.context), Arc::clone(&self.containers));
        // A launch is noted before its container is made.
        let is_known =
            move |id: &ContainerId| expected.contains(id) || lock(&containers).contains_key(id);
        self.handle.spawn(async move { orphans::end(&context, is_known).await });
    }

    /// Ends all containers and leaves nothing of them, nor of those that ended before.
    async fn end_all(&self, grace: Duration) {
        let all: Vec<_> =
            self.containers().iter().map(|(id, it)| (id.clone(), it.orders.clone())).collect();
        let kill_at = Instant::now() + grace;
        for (_, orders) in &all {
            orders.send_modify(|orders| {
                orders.kill_at =
                    Some(orders.kill_at.map_or(kill_at, |earlier| earlier.min(kill_at)));
                orders.is_forgotten = true;
            });
        }
        // The task that watches a container holds the other end.
        let ended = join_all(all.iter().map(|(_, orders)| orders.closed()));
        let _ = tokio::time::timeout(grace + END_DELAY_MAX, ended).await;
        let remove_left = async {
            let mut left = orphans::ended(&self.context).await;
            left.extend(all.into_iter().map(|(id, _)| id));
            let names = left.iter().map(container_name).collect();
            remove_all(&self.context.daemon, names).await;
        };
        let _ = tokio::time::timeout(REMOVAL_MAX, remove_left).await;
    }

    fn let_go(&self) {
        for followed in self.containers().drain().filter_map(|(_, followed)| followed.task) {
            followed.abort();
        }
        self.background.iter().for_each(AbortHandle::abort);
    }
}

impl ContainerRuntime for Runtime {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Docker
    }

    fn recover(&self, expected: Vec<ContainerId>) -> BoxFuture<'_, Vec<(ContainerId, Recovered)>> {
        Box::pin(self.recover_all(expected))
    }

    fn image_check(&self, container: &ContainerId) -> Option<ImageCheck> {
        self.containers().get(container)?.check.get().cloned()
    }

    fn launch(&self, launch: ContainerLaunch) {
        let id = launch.container.clone();
        self.follow(&id, |container| container.launch(launch));
    }

    fn pull<'a>(
        &'a self,
        info: &'a ContainerInfo,
        sandbox: &'a Path,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(images::pull_ahead(&self.context, info, sandbox, false))
    }

    fn pull_confined<'a>(
        &'a self,
        info: &'a ContainerInfo,
        sandbox: &'a Path,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(images::pull_ahead(&self.context, info, sandbox, true))
    }

    fn pulls(&self) -> Option<&Pulls> {
        Some(&self.context.pulls.reports)
    }

    fn availability(&self) -> Option<watch::Receiver<bool>> {
        Some(self.context.daemon.availability())
    }

    fn inventory(&self) -> Option<watch::Receiver<Vec<String>>> {
        Some(self.context.daemon.inventory())
    }

    fn update(&self, id: ContainerId, limits: Limits) {
        let context = Arc::clone(&self.context);
        self.handle.spawn(async move {
            resize::resize(&context.daemon, &container_name(&id), &limits).await;
        });
    }

    fn kill(&self, id: ContainerId, grace: Duration) {
        let kill_at = Instant::now() + grace.max(self.context.settings.stop_timeout);
        self.order(&id, |orders| {
            orders.kill_at = Some(orders.kill_at.map_or(kill_at, |earlier| earlier.min(kill_at)));
        });
    }

    fn signal(&self, id: ContainerId, signal: i32) -> bool {
        let context = Arc::clone(&self.context);
        self.handle.spawn(async move {
            let (daemon, name, signal) = (&context.daemon, container_name(&id), signal.to_string());
            // A refusal says that it doesn't run.
            let _ = daemon.until_answered(|| daemon.kill(&name, &signal)).await;
        });
        true
    }

    fn forget(&self, id: ContainerId) {
        self.order(&id, |orders| orders.is_forgotten = true);
    }

    fn exec(
        &self,
        id: ContainerId,
        command: ExecCommand,
    ) -> BoxFuture<'_, Result<Session, String>> {
        Box::pin(session::exec(Arc::clone(&self.context.daemon), container_name(&id), command))
    }

    fn attach(&self, id: ContainerId) -> BoxFuture<'_, Result<Session, String>> {
        Box::pin(session::attach(Arc::clone(&self.context.daemon), container_name(&id)))
    }

    fn access(&self) -> Option<Arc<dyn DaemonAccess>> {
        Some(Arc::clone(&self.context.daemon) as _)
    }

    fn volumes(&self) -> Option<Arc<dyn DaemonVolumes>> {
        Some(Arc::clone(&self.context.daemon) as _)
    }

    fn usage(&self, id: ContainerId) -> BoxFuture<'_, Option<ResourceStatistics>> {
        Box::pin(async move {
            let stats = self.context.daemon.stats(&container_name(&id)).await.ok()?;
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            Some(usage::statistics(&stats, now.as_secs_f64()))
        })
    }

    fn shut_down(&self, containers: AtShutdown) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let AtShutdown::End(grace) = containers {
                self.end_all(grace).await;
            }
            self.let_go();
        })
    }
}

impl Drop for Runtime {
    fn drop(&mut self) {
        self.let_go();
    }
}

fn lock(
    containers: &Mutex<HashMap<ContainerId, Followed>>,
) -> MutexGuard<'_, HashMap<ContainerId, Followed>> {
    containers.lock().unwrap_or_else(PoisonError::into_inner)
}
