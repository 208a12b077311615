//! Whether the daemon is there, and what it has.

use std::time::Duration;

use futures_util::StreamExt;
use meros_runtime::backoff::Backoff;
use tokio::time::Instant;
use tracing::{info, warn};

use super::{Daemon, Failure, Refusal};
use crate::request::{ApiVersion, DaemonFacts};

/// Between attempts to reach a daemon that is away.
const BACK_OFF_MIN: Duration = Duration::from_millis(50);
const BACK_OFF_MAX: Duration = Duration::from_secs(2);

/// What a daemon has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DaemonInfo {
    pub(crate) facts: DaemonFacts,
    /// The URLs of its mirrors of Docker Hub.
    pub(crate) mirrors: Vec<String>,
}

impl Daemon {
    /// Follows the daemon through its restarts, forever. `on_change` gets what a new one has.
    ///
    /// It holds a stream of events that breaks with the daemon, and brings a message when its configuration changes.
    pub(crate) async fn watch(&self, on_change: impl Fn(&DaemonInfo)) {
        let mut backoff = Backoff::new(BACK_OFF_MIN, BACK_OFF_MAX);
        loop {
            match self.info().await {
                Ok(info) => {
                    info!(socket = %self.socket.display(), version = ?info.facts.api, "the Docker daemon answers");
                    on_change(&info);
                    self.info.send_replace(Some(info));
                    self.set_available(true);
                    let since = Instant::now();
                    tokio::select! {
                        () = self.follow_events(&on_change) => {}
                        () = self.hangs() => {}
                        () = self.keep_inventory() => {}
                    }
                    self.set_inventory(Vec::new());
                    self.info.send_replace(None);
                    if since.elapsed() > BACK_OFF_MAX {
                        backoff.reset();
                    }
                }
                Err(failure) => {
                    if self.set_available(false) {
                        warn!(socket = %self.socket.display(), %failure, "no Docker daemon");
                    }
                }
            }
            tokio::time::sleep(backoff.next_pause()).await;
        }
    }

    /// Returns whether that is news.
    fn set_available(&self, is_available: bool) -> bool {
        self.is_available.send_if_modified(|it| std::mem::replace(it, is_available) != is_available)
    }

    /// Returns when a request got no answer, and a ping gets none either.
    async fn hangs(&self) {
        loop {
            self.doubt.notified().await;
            if matches!(self.ping().await, Err(Failure::NoAnswer(_))) {
                return;
            }
        }
    }

    /// Returns when the stream breaks.
    async fn follow_events(&self, on_change: &impl Fn(&DaemonInfo)) {
        let Ok(mut events) = self.daemon_events() else { return };
        while let Some(Ok(_)) = events.next().await {
            if let Ok(info) = self.info().await {
                on_change(&info);
                self.info.send_replace(Some(info));
            }
        }
    }

    async fn info(&self) -> Result<DaemonInfo, Failure> {
        let version = self.ask(self.limit, |docker| async move { docker.version().await }).await?;
        let info = self.ask(self.limit, |docker| async move { docker.info().await }).await?;
        let api = version.api_version.as_deref().and_then(ApiVersion::parse).unwrap_or_default();
        let has_gpus = info.runtimes.is_some_and(|runtimes| runtimes.contains_key("nvidia"))
            || info.discovered_devices.is_some_and(|devices| !devices.is_empty());
        let log_driver = info.logging_driver.unwrap_or_default();
        let has_selinux = info.security_options.iter().flatten().any(|it| it == "name=selinux");
        let mirrors = info.registry_config.and_then(|it| it.mirrors).unwrap_or_default();
        Ok(DaemonInfo { facts: DaemonFacts { api, log_driver, has_selinux, has_gpus }, mirrors })
    }

    /// What the daemon has, as soon as it is there.
    pub(crate) async fn present(&self) -> DaemonInfo {
        let mut info = self.info.subscribe();
        // It can't fail: the sender is `self`.
        let info = info.wait_for(Option::is_some).await.ok().and_then(|info| info.clone());
        match info {
            Some(info) => info,
            None => std::future::pending().await,
        }
    }

    /// Returns when the daemon has answered nothing for `limit`, although it was asked.
    pub(crate) async fn silent_for(&self, limit: Duration) {
        let mut since = Instant::now();
        loop {
            tokio::time::sleep_until(since + limit).await;
            let answered = self.last_answer();
            if answered > since {
                since = answered;
            } else if self.ping().await.is_err() {
                return;
            }
        }
    }

    /// Repeats a request until there is an answer. It must be one that may be repeated.
    pub(crate) async fn until_answered<T, F, A>(&self, mut request: F) -> Result<T, Refusal>
    where
        F: FnMut() -> A,
        A: Future<Output = Result<T, Failure>>,
    {
        let mut backoff = Backoff::new(BACK_OFF_MIN, BACK_OFF_MAX);
        loop {
            match request().await {
                Ok(answer) => return Ok(answer),
                Err(Failure::Refused(refusal)) => return Err(refusal),
                Err(Failure::NoAnswer(_)) => {}
            }
            tokio::time::sleep(backoff.next_pause()).await;
            self.present().await;
        }
    }
}
