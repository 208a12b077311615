//! The command of a check: it runs in the task's namespaces, with the task's environment, user and limits.
//!
//! It runs in a container nested in the task's, whose limits it shares and with which it ends. What it
//! writes goes to a [`Sink`]: `stdout` and `stderr` in the sandbox are the task's.

use meros_agent_base::host::Host;
use meros_agent_containers::containerizer::{LaunchSpec, Nesting};
use meros_agent_containers::task_commands::output::Sink;
use meros_agent_core::checks::{How, Probe, Purpose};
use meros_plugin_api::container_runtime::ExecCommand;
use meros_proto::containers::RuntimeKind;
use meros_proto::ids::ContainerId;
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};

use crate::executor::command::launch_spec;
use crate::executor::settings::LaunchSettings;

/// What the name of each of these containers begins with, and of no other.
pub(super) const PREFIX: &str = "check-";

/// Describes the container of a check's command.
///
/// # Errors
/// Why it can't be started, for people.
pub(super) fn check_spec(
    host: &Host,
    settings: &LaunchSettings,
    probe: &Probe,
    output: Option<&Sink>,
) -> Result<LaunchSpec, String> {
    let command = Box::new(exec_command(settings, probe)?);
    let nesting = Nesting::Exec {
        command,
        stdio: output.map(Sink::stdio).unwrap_or_default(),
        is_session: false,
    };
    Ok(LaunchSpec {
        container: name(&probe.of.container)?,
        nesting,
        ..launch_spec(host, settings, &probe.of)?
    })
}

/// The same for a task in a container of another runtime, which runs it beside the task's own process.
///
/// # Errors
/// Why it can't be started, for people.
pub(super) fn exec_command(
    settings: &LaunchSettings,
    probe: &Probe,
) -> Result<ExecCommand, String> {
    if let How::Exec(argv) = &probe.how {
        let (argv, env) = (argv.clone(), probe.env.clone());
        return Ok(ExecCommand { argv, env, user: None, terminal: None });
    }
    let mut command = command_of(probe)?;
    settings.additions.of(&probe.of.container).complete_command(&mut command);
    // As with Mesos, `arguments` has no zeroth for Docker.
    if probe.of.task.needs.runtime == RuntimeKind::Docker {
        command.arguments.insert(0, String::new());
    }
    Ok(ExecCommand { user: None, ..ExecCommand::from(&command) })
}

fn command_of(probe: &Probe) -> Result<v1::CommandInfo, String> {
    let task: v1::TaskInfo = wire::decode(Encoding::Protobuf, &probe.of.task.encoded)
        .map_err(|error| error.to_string())?;
    let command = match probe.id.purpose {
        Purpose::Health => task.health_check.and_then(|check| check.command),
        Purpose::Check => task.check.and_then(|check| check.command?.command),
        Purpose::Command => None,
    };
    command.ok_or_else(|| "there is no command".to_owned())
}

/// Never used before, by an earlier agent either.
fn name(task: &ContainerId) -> Result<ContainerId, String> {
    let name = format!("{PREFIX}{}", uuid::Uuid::new_v4());
    task.child(&name).map_err(|error| error.to_string())
}
