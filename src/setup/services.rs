//! What runs the roles, and waiting for them.

use std::time::Duration;

use meros_cli::Failure;
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{Instant, sleep, timeout_at};

use super::host::Mark;
use super::role::Role;
use super::supervisor::{self, Supervisor};
use super::systemd;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) enum Services {
    Systemd,
    /// This process.
    Own(Supervisor),
    /// A command with `--foreground`.
    Other(Pid),
}

impl Services {
    /// What runs roles on this host now.
    pub(super) fn present() -> Result<Option<Self>, Failure> {
        Ok(supervisor::running()?
            .map(Self::Other)
            .or(systemd::is_running().then_some(Self::Systemd)))
    }

    /// Has the role run with its present settings. One that does so already isn't disturbed.
    pub(super) async fn start(&self, role: Role) -> Result<(), Failure> {
        match self {
            Self::Systemd => systemd::start(role)?,
            Self::Own(supervisor) => supervisor.start(role).await,
            Self::Other(pid) => {
                if Mark::Restart(role).is_set() {
                    // If it has ended, the loop says so.
                    let _ = kill_process(*pid, Signal::USR2);
                }
                while Mark::Restart(role).is_set() {
                    supervisor::running()?
                        .ok_or_else(|| Failure::new("the command with --foreground has ended"))?;
                    sleep(POLL_INTERVAL).await;
                }
            }
        }
        Ok(())
    }

    /// Whether the agent has ended because it was removed. Then nothing starts it again.
    pub(super) fn has_agent_left(&self) -> Result<bool, Failure> {
        match self {
            Self::Systemd => systemd::has_ended(Role::Agent),
            Self::Own(_) | Self::Other(_) => Ok(Mark::Restart(Role::Agent).is_set()),
        }
    }

    /// Repeats `attempt`, which needs `role`, until it succeeds.
    pub(super) async fn until<T>(
        &self,
        role: Role,
        patience: Duration,
        attempt: impl AsyncFn() -> Result<T, Failure>,
        on_refusal: impl Fn(),
    ) -> Result<T, Failure> {
        let checked = async || match self.refusal(role) {
            Some(log) => {
                on_refusal();
                Ok(Err(Failure::new(format!("{role} can't start{log}"))))
            }
            None => attempt().await.map(Ok),
        };
        let log = self.log_of(role);
        let result = retry(patience, checked).await.map_err(|failure| {
            Failure::new(format!("{role} doesn't work after {patience:?}: {}", failure.what()))
        });
        result.flatten().map_err(|it| {
            it.hint(format!("see {log}; this command continues where it stopped if you repeat it"))
        })
    }

    pub(super) fn log_of(&self, role: Role) -> String {
        match self {
            Self::Systemd => format!("`journalctl --unit {}`", systemd::unit(role)),
            Self::Own(_) | Self::Other(_) => "the output of --foreground".to_owned(),
        }
    }

    fn refusal(&self, role: Role) -> Option<String> {
        match self {
            Self::Systemd => systemd::refusal(role).map(|log| format!(":\n{log}")),
            Self::Own(_) | Self::Other(_) => Mark::Refused(role).is_set().then(String::new),
        }
    }
}

/// Repeats `attempt` until it succeeds. Returns its last failure once `patience` is over.
pub(super) async fn retry<T>(
    patience: Duration,
    attempt: impl AsyncFn() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let (deadline, mut last) = (Instant::now() + patience, Failure::new("no answer"));
    while Instant::now() < deadline {
        match timeout_at(deadline, attempt()).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(failure)) => last = failure,
            Err(_) => break,
        }
        sleep(POLL_INTERVAL).await;
    }
    Err(last)
}

/// For attempts: fails with `otherwise` unless `is_so`.
pub(super) fn require(is_so: bool, otherwise: &str) -> Result<(), Failure> {
    if is_so { Ok(()) } else { Err(Failure::new(otherwise)) }
}
