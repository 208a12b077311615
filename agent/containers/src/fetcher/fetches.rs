//! The handle through which the agent fetches.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio_util::sync::CancellationToken;

use super::job::Tools;
use super::settings::Settings;
use super::stages::Stage;
use crate::containerizer::LaunchSpec;

/// Clones share one cache.
#[derive(Debug, Clone)]
pub struct Fetches {
    tools: Arc<Tools>,
    counts: Arc<Counts>,
}

/// How often all that a container needed was fetched, and how often it could not be.
#[derive(Debug, Default)]
struct Counts {
    succeeded: AtomicU64,
    failed: AtomicU64,
}

impl Fetches {
    /// The agent works in `work_dir`.
    pub fn new(settings: Settings, work_dir: &Path) -> Self {
        Self { tools: Arc::new(Tools::new(settings, work_dir)), counts: Arc::default() }
    }

    /// Keeps confined tasks from the hosts that `resolver` knows, and from virtual addresses.
    pub fn in_cluster(
        self,
        resolver: meros_agent_services::Resolver,
        virtual_addresses: ipnet::Ipv4Net,
    ) -> Self {
        self.tools.reach.join(resolver, virtual_addresses);
        self
    }

    /// Fetches for a task or an executor.
    pub async fn fetch_counted(
        &self,
        spec: &LaunchSpec,
        stop: &CancellationToken,
    ) -> Result<(), String> {
        let outcome = self.tools.fetch_all(spec, stop.clone()).await;
        if !stop.is_cancelled() {
            let count = if outcome.is_ok() { &self.counts.succeeded } else { &self.counts.failed };
            count.fetch_add(1, Ordering::Relaxed);
        }
        outcome
    }

    /// How the fetching went, under the names that Mesos's tools look for.
    pub fn numbers(&self) -> [(&'static str, u64); 4] {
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
    pub async fn fetch_now(
        &self,
        spec: &LaunchSpec,
        stop: CancellationToken,
    ) -> Result<(), String> {
        self.tools.fetch_all(spec, stop).await
    }

    /// Fetches into the sandbox of `spec`, in which no container will run.
    pub async fn fetch_ahead(
        &self,
        spec: &LaunchSpec,
        stop: CancellationToken,
    ) -> Result<(), String> {
        self.tools.fetch_ahead(spec, stop).await
    }

    /// Keeps what was fetched ahead for the next container that needs it.
    pub fn keep(&self, stage: Stage) {
        self.tools.stages.keep(stage);
    }
}
