//! The exit status of a command that a container runtime runs beside a task.

use std::sync::Arc;

use meros_agent_core::checks::Answer;
use meros_agent_core::exit::Exit;
use meros_plugin_api::container_runtime::{ContainerRuntime, ExecCommand, Output};
use meros_proto::containers::ExitStatus;
use meros_proto::ids::ContainerId;

/// Runs the command to its end. When this is dropped, the command is ended.
pub(super) async fn run(
    runtime: Arc<dyn ContainerRuntime>,
    container: ContainerId,
    command: ExecCommand,
) -> Answer {
    let mut session = match runtime.exec(container, command).await {
        Ok(session) => session,
        Err(why) => return not_started(&why),
    };
    session.input = None;
    let first = session.output.recv().await;
    let exit = session.wait().await;
    // Docker says why as the command's output.
    match first {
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
        _ => answer_of(exit),
    }
}

pub(super) fn not_started(why: &str) -> Answer {
    Answer::Failed(format!("the command could not be started: {why:.300}"))
}

fn answer_of(exit: ExitStatus) -> Answer {
    match exit {
        ExitStatus::Code(code) => Answer::Exited(code),
        ExitStatus::Signal(signal) => Answer::Failed(Exit::Signal(signal).to_string()),
        ExitStatus::Unknown => Answer::Failed(Exit::Unknown.to_string()),
    }
}
