//! Follows which containers exist and when they write, stores the sources, and runs the sender.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use std::{io, mem};

use meros_agent_base::host::Host;
use meros_agent_base::mailbox::Mailbox;
use meros_agent_base::sandbox::look;
use meros_agent_core::effect::{Effect, Launch, LaunchExecutor};
use meros_agent_core::executors::Kind;
use meros_agent_core::task::TaskSpec;
use meros_agent_core::view::View;
use meros_proto::ids::ContainerId;
use meros_proto::task_state::is_terminal;
use meros_runtime::backoff::Backoff;
use meros_runtime::files::growth::Watch;
use meros_runtime::spawn::{spawn, spawn_blocking};
use meros_runtime::sync::lock;
use tokio::sync::{Notify, mpsc};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

use crate::files::{self, Sandbox};
use crate::flags::Settings;
use crate::message::Envelope;
use crate::origin::Origin;
use crate::sender::{Sender, Shared};
use crate::stored::{self, Record};

/// How long an agent that stops goes on sending. The last second is for the confirmation.
const STOP_SECS_MAX: u64 = 5;
/// From this many sources on, those without a sandbox are dropped. Only an absent receiver lets them pile up.
const PRUNED_FROM: usize = 1_024;

/// For the rest of the agent. The default one stands for no forwarding.
#[derive(Debug, Clone, Default)]
pub struct Handle(Option<(mpsc::UnboundedSender<Event>, Arc<Shared>)>);

#[derive(Debug)]
pub struct Forwarder {
    settings: Settings,
    shared: Arc<Shared>,
    /// The core's launches bound the queue.
    events: mpsc::UnboundedReceiver<Event>,
    /// The containers that may still write.
    live: BTreeMap<ContainerId, Live>,
    prune_at: usize,
    cannot_store: bool,
}

#[derive(Debug)]
enum Event {
    Task(Launch),
    Executor(Box<LaunchExecutor>),
    Ended(ContainerId),
}

#[derive(Debug)]
struct Live {
    /// The outermost one.
    sandbox: PathBuf,
    _watching: AbortOnDropHandle<()>,
}

impl Handle {
    /// Takes note of the containers that the core begins and ends. Only queues.
    pub fn observe(&self, effect: &Effect) {
        let Some((events, _)) = &self.0 else { return };
        let event = match effect {
            // A failed download is in `stderr`, and no launch follows it.
            Effect::Prepare(launch) | Effect::Launch(launch) => Event::Task(launch.clone()),
            Effect::PrepareExecutor(launch) | Effect::LaunchExecutor(launch)
                if launch.executor.kind == Kind::Custom =>
            {
                Event::Executor(launch.clone())
            }
            Effect::Forget(container) => Event::Ended(container.clone()),
            _ => return,
        };
        // Fails only when the agent stops. The next one finds the container in the core.
        let _ = events.send(event);
    }

    /// Whether the last connection to the server has failed.
    pub fn is_failing(&self) -> bool {
        self.0.iter().any(|(_, shared)| shared.metrics.is_failing.load(Relaxed))
    }

    /// Its part of the agent's metrics.
    pub fn numbers(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.0.iter().flat_map(|(_, it)| it.metrics.numbers(lock(&it.sources).waiting()))
    }
}

impl Forwarder {
    pub fn new(settings: Settings, host: &Host) -> (Self, Handle) {
        let Settings { facility, message_bytes, .. } = settings;
        let shared = Arc::new(Shared {
            work_dir: host.work_dir.clone(),
            envelope: Envelope { hostname: host.hostname.clone(), facility, message_bytes },
            sources: Default::default(),
            metrics: Default::default(),
            queued: Notify::new(),
            changed: Notify::new(),
            stopping: CancellationToken::new(),
            closing: CancellationToken::new(),
        });
        let (sender, events) = mpsc::unbounded_channel();
        let handle = Handle(Some((sender, Arc::clone(&shared))));
        let live = BTreeMap::new();
        (
            Self { settings, shared, events, live, prune_at: PRUNED_FROM, cannot_store: false },
            handle,
        )
    }

    /// Forwards until shortly after `done`, so that the last output of an agent that leaves is sent too. The core must
    /// have got its start already.
    pub async fn run(mut self, core: Mailbox, done: CancellationToken) {
        let Some(Some(view)) = done.run_until_cancelled(look::view(&core)).await else { return };
        self.recover(view).await;
        let shared = Arc::clone(&self.shared);
        let mut sending = spawn(Sender::new(Arc::clone(&shared), self.settings.clone()).run());
        while !done.is_cancelled() {
            self.store().await;
            tokio::select! {
                Some(event) = self.events.recv() => self.handle(event).await,
                () = shared.changed.notified() => {}
                () = done.cancelled() => {}
            }
            self.handle_waiting().await;
        }
        self.handle_waiting().await;
        self.store().await;
        // Their last writes may not have been reported yet.
        shared.update(|sources| self.live.keys().for_each(|it| sources.enqueue(it)));
        shared.stopping.cancel();
        if timeout(Duration::from_secs(STOP_SECS_MAX - 1), &mut sending).await.is_err() {
            shared.closing.cancel();
            let _ = timeout(Duration::from_secs(1), &mut sending).await;
            sending.abort();
        }
        self.store().await;
    }

    /// Goes on with the stored sources, and begins those that only the core knows.
    async fn recover(&mut self, view: View) {
        let work_dir = self.shared.work_dir.clone();
        let records = blocking(move || stored::load(&work_dir)).await.unwrap_or_else(|error| {
            warn!(%error, "can't read how far output was forwarded; running tasks' is sent again");
            Vec::new()
        });
        let stored = Vec::from_iter(records.iter().map(|record| record.container.clone()));
        self.shared.update(|sources| records.into_iter().for_each(|record| sources.add(record)));
        if let Some(agent) = &view.agent {
            for task in view.tasks.iter().filter(|task| has_own_files(&task.spec)) {
                self.begin(&task.container, || Origin::of_task(agent, &task.container, &task.spec));
                if is_terminal(task.state) {
                    self.end(&task.container).await;
                }
            }
            for executor in view.executors.iter().filter(|it| it.spec.kind == Kind::Custom) {
                let (container, spec) = (&executor.container, &executor.spec);
                let tasks = view.tasks.iter().filter(|task| task.container == *container);
                let all = tasks.fold(spec.resources.clone(), |sum, it| sum + &it.spec.resources);
                self.begin(container, || Origin::of_executor(agent, container, spec, &all));
            }
        }
        let ended = stored.iter().filter(|container| !self.live.contains_key(*container));
        self.shared.update(|sources| ended.for_each(|container| sources.end(container)));
    }

    async fn handle_waiting(&mut self) {
        for _ in 0..self.events.len() {
            let Ok(event) = self.events.try_recv() else { return };
            self.handle(event).await;
        }
    }

    async fn handle(&mut self, event: Event) {
        match event {
            Event::Task(Launch { container, agent, task, .. }) => {
                self.begin(&container, || Origin::of_task(&agent, &container, &task));
            }
            Event::Executor(launch) => {
                let LaunchExecutor { container, agent, executor, resources, .. } = &*launch;
                self.begin(container, || {
                    Origin::of_executor(agent, container, executor, resources)
                });
            }
            Event::Ended(container) => {
                // The containers in an executor's end with it.
                let is_within = |it: &&ContainerId| **it == container || it.root() == container;
                let ended = Vec::from_iter(self.live.keys().filter(is_within).cloned());
                for container in ended {
                    self.end(&container).await;
                }
            }
        }
    }

    fn begin(&mut self, container: &ContainerId, origin: impl FnOnce() -> Origin) {
        if self.live.contains_key(container) {
            return;
        }
        let (shared, origin) = (Arc::clone(&self.shared), Arc::new(origin()));
        let sandbox = shared.work_dir.join(&origin.sandbox);
        let record = Record { container: container.clone(), origin, positions: Default::default() };
        lock(&shared.sources).add(record);
        let watching = spawn(watch(shared, sandbox.clone(), container.clone()));
        self.live.insert(
            container.clone(),
            Live { sandbox, _watching: AbortOnDropHandle::new(watching) },
        );
    }

    async fn end(&mut self, container: &ContainerId) {
        let Some(Live { sandbox, .. }) = self.live.remove(container) else { return };
        // A launch can fail before there is a sandbox, and then no output is missing.
        match spawn_blocking(move || files::is_missing(&sandbox)).await {
            Ok(true) => self.shared.update(|sources| sources.remove(container)),
            _ => self.shared.update(|sources| sources.end(container)),
        }
    }

    /// A failure is made up for with the next change.
    async fn store(&mut self) {
        if lock(&self.shared.sources).len() >= self.prune_at {
            self.prune().await;
        }
        let Some(records) = lock(&self.shared.sources).take_records() else { return };
        let work_dir = self.shared.work_dir.clone();
        let saved = blocking(move || stored::save(&work_dir, &records)).await;
        let has_warned = mem::replace(&mut self.cannot_store, saved.is_err());
        if let Err(error) = saved {
            lock(&self.shared.sources).mark_changed();
            if !has_warned {
                warn!(%error, "can't store how far output was forwarded");
            }
        }
    }

    /// Drops the ended sources whose sandboxes were deleted.
    async fn prune(&mut self) {
        let Shared { sources, work_dir, .. } = &*self.shared;
        let mut ended = Vec::from_iter(
            lock(sources).ended().map(|(id, origin)| (id.clone(), work_dir.join(&origin.sandbox))),
        );
        let looking = spawn_blocking(move || {
            ended.retain(|(_, sandbox)| files::is_missing(sandbox));
            ended
        });
        let deleted = looking.await.unwrap_or_default();
        deleted.iter().for_each(|(container, _)| lock(sources).remove(container));
        self.shared.report_gaps(deleted.len() as u64);
        self.prune_at = PRUNED_FROM.max(2 * lock(sources).len());
    }
}

/// The tasks of a custom executor write to its files.
fn has_own_files(task: &TaskSpec) -> bool {
    task.executor.as_ref().is_none_or(|executor| executor.kind == Kind::Default)
}

/// Queues a source whenever it has written. It looks at intervals only while its sandbox is being made, or if the
/// host has no watch left.
async fn watch(shared: Arc<Shared>, outer: PathBuf, container: ContainerId) {
    let mut backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
    let mut watch = loop {
        let (outer, id) = (outer.clone(), container.clone());
        let opening =
            move || Sandbox::open(&outer, &id)?.map(|it| Watch::of(&it.folder)).transpose();
        match blocking(opening).await {
            Ok(Some(watch)) => break watch,
            Ok(None) => {}
            Err(_) => shared.update(|sources| sources.enqueue(&container)),
        }
        sleep(backoff.next_pause()).await;
    };
    loop {
        shared.update(|sources| sources.enqueue(&container));
        watch.changed().await;
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    spawn_blocking(work).await?
}
