//! Copies a container's output until its process ends, through restarts of the daemon.

use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use meros_proto::containers::{ContainerExit, ExitStatus};

use super::Container;
use crate::daemon::{Conversation, Failure};
use crate::observed::{Observed, status_of};
use crate::output;

/// Before a container is watched anew.
const PAUSE: Duration = Duration::from_millis(200);

/// The last output of a process may come so long after its end.
const OUTPUT_DELAY_MAX: Duration = Duration::from_secs(2);

impl Container {
    /// Returns when the process has ended and all of its output is in the sandbox.
    pub(super) async fn watch(
        &self,
        sandbox: &Path,
        mut live: Option<Conversation>,
    ) -> ContainerExit {
        let daemon = &self.context.daemon;
        loop {
            let (is_complete, ended) = match live.take() {
                Some(live) => {
                    // The input must live as long as the output: they are one connection.
                    let _input = live.input;
                    output::copy(sandbox, live.output).await;
                    (true, daemon.wait(&self.name).await)
                }
                None => self.resume_until_end(sandbox).await,
            };
            match ended {
                Ok(code) => {
                    if !is_complete {
                        self.resume(sandbox, false).await;
                    }
                    return self.exit_after(code).await;
                }
                Err(Failure::Refused(refusal)) if refusal.is_not_found() => return unknown(),
                // The daemon went away, and the container may have ended with it.
                Err(_) => {}
            }
            match self.inspect().await.map(|found| Observed::of(&found)) {
                Ok(Observed::Running { .. }) => tokio::time::sleep(PAUSE).await,
                Ok(Observed::Exited { exit, .. }) => {
                    self.resume(sandbox, false).await;
                    return exit;
                }
                Ok(Observed::Created | Observed::StartFailed { .. }) | Err(_) => return unknown(),
            }
        }
    }

    /// Copies the output of a container that runs already. Returns whether it is complete, and how the process ended.
    ///
    /// Docker doesn't always end the output of a process that ends while someone attaches to it.
    async fn resume_until_end(&self, sandbox: &Path) -> (bool, Result<i64, Failure>) {
        let mut resumed = pin!(self.resume(sandbox, true));
        let mut ended = pin!(self.context.daemon.wait(&self.name));
        tokio::select! {
            is_complete = &mut resumed => (is_complete, ended.await),
            ended = &mut ended => {
                let is_complete = tokio::time::timeout(OUTPUT_DELAY_MAX, resumed).await;
                (is_complete.unwrap_or(false), ended)
            }
        }
    }

    pub(super) async fn resume(&self, sandbox: &Path, is_running: bool) -> bool {
        let caught_up = self.context.resumes.acquire().await;
        output::resume(&self.context.daemon, &self.name, sandbox, is_running, || drop(caught_up))
            .await
    }

    /// The whole of an exit, of which `wait` told the code.
    async fn exit_after(&self, code: i64) -> ContainerExit {
        let by_code =
            ContainerExit { status: status_of(code), out_of_memory: false, mem_peak_bytes: None };
        // A daemon that is going away may end its containers first. When it comes back, it knows how they ended.
        let found =
            tokio::time::timeout(self.context.settings.daemon_timeout, self.inspect()).await;
        match found.ok().and_then(Result::ok).map(|found| Observed::of(&found)) {
            Some(Observed::Exited { exit, .. }) => exit,
            Some(Observed::Running { .. }) => {
                // Someone started it again. Its task has ended, so that nobody would watch it.
                let _ = self.context.daemon.kill(&self.name, "SIGKILL").await;
                by_code
            }
            _ => by_code,
        }
    }
}

/// It was removed by hand.
fn unknown() -> ContainerExit {
    ContainerExit { status: ExitStatus::Unknown, out_of_memory: false, mem_peak_bytes: None }
}
