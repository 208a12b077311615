//! All that is being fetched: a task of the runtime for each container, which can be stopped.

use std::collections::HashMap;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::FutureExt;
use meros_agent_core::Input;
use meros_agent_core::input::ContainerEvent;
use meros_proto::ids::ContainerId;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::job::Tools;
use super::settings::Settings;
use super::stages::Stage;
use crate::containerizer::LaunchSpec;

/// Sends requests to a [`Fetcher`]. Clones lead to the same one.
#[derive(Debug, Clone)]
pub(crate) struct Fetches {
    asks: mpsc::UnboundedSender<Ask>,
    tools: Arc<Tools>,
    counts: Arc<Counts>,
}

/// How often all that a container needed was fetched, and how often it could not be.
#[derive(Debug, Default)]
struct Counts {
    succeeded: AtomicU64,
    failed: AtomicU64,
}

#[derive(Debug)]
enum Ask {
    Fetch(Box<LaunchSpec>),
    Stop(ContainerId),
}

impl Fetches {
    /// Fetches what a container's command brings along. The answer is an input of the core.
    pub(crate) fn fetch(&self, spec: LaunchSpec) {
        self.ask(Ask::Fetch(Box::new(spec)));
    }

    /// Stops what is fetched for a container, if anything is.
    pub(crate) fn stop(&self, container: ContainerId) {
        self.ask(Ask::Stop(container));
    }

    /// How the fetching went, under the names that Mesos's tools look for.
    pub(crate) fn numbers(&self) -> [(&'static str, u64); 4] {
        let Counts { succeeded, failed } = &*self.counts;
        let (used, total) = self.tools.cache.as_ref().map(|cache| cache.size()).unwrap_or_default();
        [
            ("containerizer/fetcher/cache_size_total_bytes", total),
            ("containerizer/fetcher/cache_size_used_bytes", used),
            ("containerizer/fetcher/task_fetches_succeeded", succeeded.load(Ordering::Relaxed)),
            ("containerizer/fetcher/task_fetches_failed", failed.load(Ordering::Relaxed)),
        ]
    }

    /// Fetches for a container that the core doesn't know.
    pub(crate) async fn fetch_now(
        &self,
        spec: &LaunchSpec,
        stop: CancellationToken,
    ) -> Result<(), String> {
        self.tools.fetch_all(spec, stop).await
    }

    /// Fetches into the sandbox of `spec`, in which no container will run.
    pub(crate) async fn fetch_ahead(
        &self,
        spec: &LaunchSpec,
        stop: CancellationToken,
    ) -> Result<(), String> {
        self.tools.fetch_ahead(spec, stop).await
    }

    /// Keeps what was fetched ahead for the next container that needs it.
    pub(crate) fn keep(&self, stage: Stage) {
        self.tools.stages.keep(stage);
    }

    fn ask(&self, ask: Ask) {
        // Fails only when the agent stops, and then the answer isn't needed.
        let _ = self.asks.send(ask);
    }
}

/// Fetches for all containers.
#[derive(Debug)]
pub(crate) struct Fetcher {
    tools: Arc<Tools>,
    answers: mpsc::UnboundedSender<Input>,
    asks: mpsc::UnboundedReceiver<Ask>,
    counts: Arc<Counts>,
    stops: HashMap<ContainerId, CancellationToken>,
    jobs: JoinSet<(ContainerId, Result<(), String>)>,
}

impl Fetcher {
    /// The agent works in `work_dir`; `answers` takes inputs for the core.
    pub(crate) fn new(
        settings: Settings,
        work_dir: &Path,
        answers: mpsc::UnboundedSender<Input>,
    ) -> (Self, Fetches) {
        let (sender, asks) = mpsc::unbounded_channel();
        let (stops, jobs, counts) = (HashMap::new(), JoinSet::new(), Arc::<Counts>::default());
        let tools = Arc::new(Tools::new(settings, work_dir));
        let fetches =
            Fetches { asks: sender, tools: Arc::clone(&tools), counts: Arc::clone(&counts) };
        (Self { tools, answers, asks, counts, stops, jobs }, fetches)
    }

    /// Fetches until `done`. What isn't there by then is fetched anew by the next life of the agent.
    pub(crate) async fn run(mut self, done: CancellationToken) {
        loop {
            tokio::select! {
                () = done.cancelled() => break,
                ask = self.asks.recv() => match ask {
                    Some(Ask::Fetch(spec)) => self.start(*spec),
                    Some(Ask::Stop(container)) => {
                        self.stops.get(&container).inspect(|stop| stop.cancel());
                    }
                    None => break,
                },
                Some(ended) = self.jobs.join_next() => match ended {
                    Ok((container, outcome)) => self.tell(container, outcome),
                    Err(error) => {
                        warn!(error = &error as &dyn std::error::Error, "a fetch has failed");
                    }
                },
            }
        }
        self.stops.values().for_each(CancellationToken::cancel);
        while self.jobs.join_next().await.is_some() {}
    }

    fn start(&mut self, spec: LaunchSpec) {
        let (container, stop) = (spec.container.clone(), CancellationToken::new());
        self.stops.insert(container.clone(), stop.clone());
        let tools = Arc::clone(&self.tools);
        self.jobs.spawn(async move {
            let fetched = AssertUnwindSafe(tools.fetch_all(&spec, stop)).catch_unwind().await;
            // The panic has reported itself, and the container still waits for an answer.
            let failed =
                |_| Err("the agent could not fetch what the command brings along".to_owned());
            (container, fetched.unwrap_or_else(failed))
        });
    }

    fn tell(&mut self, container: ContainerId, outcome: Result<(), String>) {
        let was_stopped = self.stops.remove(&container).is_some_and(|stop| stop.is_cancelled());
        let (event, count) = match outcome {
            Ok(()) => (ContainerEvent::Fetched, &self.counts.succeeded),
            Err(message) => (ContainerEvent::LaunchFailed { message }, &self.counts.failed),
        };
        if !was_stopped {
            count.fetch_add(1, Ordering::Relaxed);
        }
        // The receiver lives as long as the agent takes inputs.
        let _ = self.answers.send(Input::Container(container, event));
    }
}
