//! The exit status of a command that a container runtime runs beside a task.

use std::sync::Arc;
use std::time::Duration;

use meros_agent_core::checks::Answer;
use meros_agent_core::exit::Exit;
use meros_plugin_api::container_runtime::{ContainerRuntime, ExecCommand, Output, Session};
use meros_proto::containers::ExitStatus;
use meros_proto::ids::ContainerId;
use meros_proto::spans;
use tracing::debug;

use super::output::Tail;

/// Runs the command to its end. When this is dropped, the command is ended.
///
/// A daemon's trouble isn't the task's: `timeout` counts from the daemon's answer, and without one there is no result.
pub async fn run(
    runtime: Arc<dyn ContainerRuntime>,
    container: ContainerId,
    command: ExecCommand,
    timeout: Option<Duration>,
) -> Answer {
    let starting = runtime.exec(container.clone(), command);
    if runtime.availability().is_none() {
        let checking = async {
            match starting.await {
                Ok(session) => {
                    answer_of_session(session).await.unwrap_or(answer_of(ExitStatus::Unknown))
                }
                Err(why) => not_started(&why),
            }
        };
        return within(timeout, checking).await;
    }
    match starting.await {
        Ok(session) => {
            within(timeout, async { answer_of_session(session).await.unwrap_or(Answer::Unknown) })
                .await
        }
        Err(why) => {
            debug!(%container, why, "a check has no result");
            Answer::Unknown
        }
    }
}

/// The answer of `checking`, unless it takes too long.
pub async fn within(timeout: Option<Duration>, checking: impl Future<Output = Answer>) -> Answer {
    let Some(limit) = timeout else { return checking.await };
    let late = |_| Answer::Failed(format!("it took longer than {}", spans::text(limit)));
    tokio::time::timeout(limit, checking).await.unwrap_or_else(late)
}

/// `None`: the exit status is unknown.
pub async fn answer_of_session(mut session: Session) -> Option<Answer> {
    session.input = None;
    let first = session.output.recv().await;
    let (mut tail, mut next) = (Tail::default(), first.clone());
    while let Some(Output::Stdout(bytes) | Output::Stderr(bytes)) = next {
        tail.add(&bytes);
        next = session.output.recv().await;
    }
    let exit = Some(session.wait().await).filter(|it| *it != ExitStatus::Unknown)?;
    // Docker says why as the command's output.
    Some(match first {
        Some(Output::Stdout(text) | Output::Stderr(text))
            if matches!(exit, ExitStatus::Code(126..=128)) && text.starts_with(b"OCI runtime") =>
        {
            let text = String::from_utf8_lossy(&text);
            not_started(
                text.find("exec: ")
                    .map_or(&*text, |at| &text[at..])
                    .trim()
                    .trim_end_matches(": unknown"),
            )
        }
        _ => tail.explain(answer_of(exit)),
    })
}

pub fn not_started(why: &str) -> Answer {
    Answer::Failed(format!("the command could not be started: {why:.300}"))
}

fn answer_of(exit: ExitStatus) -> Answer {
    match exit {
        ExitStatus::Code(code) => Answer::Exited(code),
        ExitStatus::Signal(signal) => Answer::Failed(Exit::Signal(signal).to_string()),
        ExitStatus::Unknown => Answer::Failed(Exit::Unknown.to_string()),
    }
}
