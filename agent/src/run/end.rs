//! Waits until the agent is asked to stop, or its core has ended.

use std::time::Duration;

use meros_agent_core::Input;
use meros_plugin_api::container_runtime::AtShutdown;
use meros_runtime::runner::Runner;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::error::RunError;

/// How the agent can be asked to stop while it runs.
pub(super) struct StopSignals {
    /// Whether a shutdown leaves the tasks as they are.
    pub(super) keep: bool,
    pub(super) shutdown: CancellationToken,
    pub(super) leave: CancellationToken,
}

/// How an agent's run is over.
pub(super) enum End {
    /// All tasks have ended.
    Stopped(Result<(), RunError>),
    /// The tasks are to be left as they are.
    Kept,
    /// The core has ended, and nothing more is decided or recorded.
    Failed(RunError),
}

impl End {
    /// What becomes of the containers of runtimes that don't need the agent.
    pub(super) fn containers(&self) -> AtShutdown {
        match self {
            // They have ended; what a runtime keeps of them is not needed any more.
            Self::Stopped(Ok(())) => AtShutdown::End(Duration::ZERO),
            Self::Stopped(Err(_)) | Self::Kept | Self::Failed(_) => AtShutdown::Keep,
        }
    }
}

/// Waits for the end. An agent that leaves can still be shut down at once: what it asked its tasks is
/// on record, and the next one goes on asking.
pub(super) async fn until_end(
    runner: &mut Runner<Input>,
    has_stopped: &mut oneshot::Receiver<Result<(), String>>,
    signals: StopSignals,
) -> End {
    let inbox = runner.inbox();
    let mut leaving = false;
    loop {
        tokio::select! {
            ended = runner.ended() => return End::Failed(RunError::of_ended_core(ended)),
            outcome = &mut *has_stopped => return match outcome {
                Ok(outcome) => End::Stopped(outcome.map_err(RunError::Ended)),
                // The gate went without a word: `ended` has the reason, and lost the race.
                Err(_) => End::Failed(RunError::of_ended_core(runner.ended().await)),
            },
            () = signals.shutdown.cancelled(), if signals.keep => return End::Kept,
            () = signals.shutdown.cancelled(), if !signals.keep && !leaving => leaving = true,
            () = signals.leave.cancelled(), if !leaving => leaving = true,
        }
        // Refused only when the core has stopped already, which is what is waited for.
        let _ = inbox.send(Input::Stop).await;
    }
}
