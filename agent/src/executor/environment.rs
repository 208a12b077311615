//! The variables that the agent gives to whatever it starts for a framework.

use std::path::Path;
use std::time::Duration;

use meros_agent_base::host::Host;
use meros_agent_containers::containerizer::LaunchSpec;
use meros_agent_core::effect::Launch;
use meros_proto::ids::{AgentId, ExecutorId, FrameworkId};
use meros_proto::resources::Resources;
use meros_proto::{spans, v1};

use crate::executor::settings::LaunchSettings;

/// Where commands are looked for when nothing else is said, as Mesos's agents have it.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Holds what an executor authenticates with.
pub(crate) const TOKEN: &str = "MESOS_EXECUTOR_AUTHENTICATION_TOKEN";

/// The framework and executor that a process is started for.
pub(super) struct LaunchContext<'a> {
    pub(super) agent: &'a AgentId,
    pub(super) framework: &'a FrameworkId,
    pub(super) info: &'a v1::FrameworkInfo,
    pub(super) executor: &'a ExecutorId,
    pub(super) resources: &'a Resources,
    /// From SHUTDOWN to SIGKILL.
    pub(super) shutdown_grace: Duration,
}

/// In order; later wins. What the command asks for is to come last.
pub(super) fn base(
    host: &Host,
    settings: &LaunchSettings,
    context: &LaunchContext<'_>,
    sandbox: &Path,
) -> Vec<(String, String)> {
    let sandbox = sandbox.to_string_lossy();
    let mut env: Vec<(String, String)> = vec![("PATH".to_owned(), PATH.to_owned())];
    env.extend(settings.environment.iter().map(|(name, value)| (name.clone(), value.clone())));
    let mut set = |name: &str, value: String| env.push((name.to_owned(), value));
    set("MESOS_FRAMEWORK_ID", context.framework.to_string());
    set("MESOS_EXECUTOR_ID", context.executor.to_string());
    set("MESOS_SLAVE_ID", context.agent.to_string());
    set("MESOS_SLAVE_PID", host.pid());
    set("MESOS_AGENT_ENDPOINT", host.address.to_string());
    if let Some(socket) = &settings.socket {
        set("MESOS_DOMAIN_SOCKET", socket.display().to_string());
    }
    set("MESOS_DIRECTORY", sandbox.to_string());
    set("MESOS_SANDBOX", sandbox.to_string());
    set("MESOS_CONTAINER_IP", host.address.ip().to_string());
    // pymesos takes any text for true, "0" too: unset when false.
    if context.info.checkpoint() {
        set("MESOS_CHECKPOINT", "1".to_owned());
    }
    set("MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD", spans::text(context.shutdown_grace));
    if let Some(role) = context.resources.allocations().keys().next() {
        set("MESOS_ALLOCATION_ROLE", role.to_string());
    }
    env
}

/// In the same order, for a task in a container with a file system of its own: what else there is comes from its
/// image.
pub(super) fn in_container(
    settings: &LaunchSettings,
    launch: &Launch,
    command: &v1::CommandInfo,
) -> Vec<(String, String)> {
    let mut env: Vec<(String, String)> = of_command(command).collect();
    let mut set = |name: &str, value: String| env.push((name.to_owned(), value));
    set("MESOS_SANDBOX", settings.sandbox_directory.clone());
    set("MESOS_CONTAINER_NAME", format!("mesos-{}", launch.container));
    if let Some(role) = launch.task.resources.allocations().keys().next() {
        set("MESOS_ALLOCATION_ROLE", role.to_string());
    }
    env
}

/// The same for an executor, whose other variables `spec` has: the agent is reached as from the host.
pub(super) fn of_executor_in_container(
    settings: &LaunchSettings,
    spec: &LaunchSpec,
) -> Vec<(String, String)> {
    // The image has its own.
    let of_host = |(name, value): &&(String, String)| !(name == "PATH" && value == PATH);
    let mut env: Vec<(String, String)> = spec.env.iter().filter(of_host).cloned().collect();
    env.push(("MESOS_SANDBOX".to_owned(), settings.sandbox_directory.clone()));
    env.push(("MESOS_CONTAINER_NAME".to_owned(), format!("mesos-{}", spec.container)));
    env
}

/// What a command asks for itself.
pub(crate) fn of_command(command: &v1::CommandInfo) -> impl Iterator<Item = (String, String)> {
    let variables = command.environment.iter().flat_map(|environment| &environment.variables);
    variables.map(|variable| (variable.name().to_owned(), variable.value().to_owned()))
}
