//! The exit status of a command that a container runtime runs beside a task.

use std::sync::Arc;

use meros_agent_core::checks::Answer;
use meros_agent_core::exit::Exit;
use meros_plugin_api::container_runtime::{ContainerRuntime, ExecCommand};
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
        Err(why) => return Answer::Failed(why),
    };
    session.input = None;
    answer_of(session.wait().await)
}

fn answer_of(exit: ExitStatus) -> Answer {
    match exit {
        ExitStatus::Code(code) => Answer::Exited(code),
        ExitStatus::Signal(signal) => Answer::Failed(Exit::Signal(signal).to_string()),
        ExitStatus::Unknown => Answer::Failed(Exit::Unknown.to_string()),
    }
}
