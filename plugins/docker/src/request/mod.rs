//! Translates a launch into what Docker's API takes. It asks no daemon.
//!
//! Start at [`translate`]: the fields of the task come first, then its `parameters`, which override them as on
//! Docker's command line. What the operator forbids is looked for in the finished request.

mod draft;
mod forbidden;
mod limits;
mod network;
mod versions;
mod volumes;

use bollard::models::{
    ContainerCreateBody, EndpointSettings, RestartPolicy, RestartPolicyNameEnum,
};
use meros_images::ImageName;
use meros_plugin_api::container_runtime::ContainerLaunch;
use meros_proto::v1;

use crate::labels;
use crate::options;
use crate::settings::Forbidden;

pub(crate) use draft::{Draft, Pull};
pub(crate) use limits::{cpu_ceiling, cpu_shares, memory};
pub(crate) use versions::ApiVersion;
pub(crate) use volumes::existing;

/// Where a container sees its sandbox, unless its environment says otherwise.
const SANDBOX: &str = "/mnt/mesos/sandbox";
/// How much of its output the daemon keeps for each container.
const LOG_FILE_SIZE: &str = "10m";
const LOG_FILES: &str = "2";

/// All that is needed to make a container.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Request {
    pub(crate) name: String,
    pub(crate) image: ImageName,
    pub(crate) pull: Pull,
    pub(crate) platform: String,
    pub(crate) body: ContainerCreateBody,
    /// Networks to join before the start, beside the one of the request.
    pub(crate) more_networks: Vec<(String, EndpointSettings)>,
}

/// What a request depends on beside the task.
#[derive(Debug, Clone, Default)]
pub(crate) struct Terms {
    /// The agent among those of the host.
    pub(crate) instance: String,
    pub(crate) forbidden: Vec<Forbidden>,
    pub(crate) daemon: DaemonFacts,
    /// The GPUs that the container gets.
    pub(crate) gpus: Vec<u32>,
}

/// What a request depends on of the daemon.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct DaemonFacts {
    pub(crate) api: ApiVersion,
    /// The driver for the output of containers that name none.
    pub(crate) log_driver: String,
    /// Containers can use only files with an SELinux label for them.
    pub(crate) has_selinux: bool,
    /// It has NVIDIA's runtime, or has found devices.
    pub(crate) has_gpus: bool,
}

/// Makes the request for a launch.
///
/// # Errors
/// The task asks for something that is wrong, not supported or forbidden; the text is for its author.
pub(crate) fn translate(launch: &ContainerLaunch, terms: &Terms) -> Result<Request, String> {
    let docker = launch.info.docker.as_ref().ok_or("The container has no DockerInfo")?;
    if launch.info.linux_info.is_some() {
        return Err("LinuxInfo is not supported for Docker containers: use parameters".to_owned());
    }
    let image = ImageName::parse(docker.image())?;
    let mut draft = Draft::default();
    if docker.force_pull_image() {
        draft.pull = Pull::Always;
    }
    draft.host.privileged = docker.privileged.filter(|is_privileged| *is_privileged);
    draft.body.user.clone_from(&launch.user);
    set_terminal(&mut draft, launch.info.tty_info.as_ref());
    launch.env.iter().for_each(|(name, value)| draft.set_variable(name, value));
    limits::set(&mut draft, launch, &terms.gpus)?;
    volumes::mount(&mut draft, launch, docker, sandbox_in_container(launch), &terms.daemon)?;
    network::connect(&mut draft, launch, docker)?;
    set_command(&mut draft, &launch.command)?;
    options::apply(&mut draft, &docker.parameters)?;
    limits::set_cpu_ceiling(&mut draft, &launch.limits);
    if terms.daemon.has_gpus {
        hide_other_gpus(&mut draft);
    }
    // As with Mesos, a shell command isn't affected by an `entrypoint` among the parameters.
    set_command(&mut draft, &launch.command)?;
    let request = finish(draft, image, launch, terms);
    versions::check(&request, terms.daemon.api)?;
    forbidden::check(&request, launch, &terms.forbidden)?;
    Ok(request)
}

/// Where NVIDIA's runtime is the daemon's default, it gives a container the GPUs that this variable names, and common
/// images say `all`. The daemon sets it for a request of devices, and choosing a runtime needs the highest privilege.
fn hide_other_gpus(draft: &mut Draft) {
    if draft.host.device_requests.is_none() && draft.host.runtime.is_none() {
        draft.set_variable("NVIDIA_VISIBLE_DEVICES", "void");
    }
}

/// The name of a task's container: Mesos's.
pub(crate) fn container_name(container: &meros_proto::ids::ContainerId) -> String {
    format!("mesos-{container}")
}

fn sandbox_in_container(launch: &ContainerLaunch) -> &str {
    let named = launch.env.iter().rev().find(|(name, _)| name == "MESOS_SANDBOX");
    named.map(|(_, path)| path.as_str()).filter(|path| path.starts_with('/')).unwrap_or(SANDBOX)
}

/// A shell command replaces the image's entrypoint. Other commands are its arguments.
fn set_command(draft: &mut Draft, command: &v1::CommandInfo) -> Result<(), String> {
    if command.shell() {
        let value = command.value.clone().ok_or("Shell specified but no command value provided")?;
        draft.body.entrypoint = Some(vec!["/bin/sh".to_owned()]);
        draft.body.cmd = Some(vec!["-c".to_owned(), value]);
        return Ok(());
    }
    let words: Vec<String> = command.value.iter().chain(&command.arguments).cloned().collect();
    draft.body.cmd = Some(words).filter(|words| !words.is_empty());
    Ok(())
}

fn set_terminal(draft: &mut Draft, terminal: Option<&v1::TtyInfo>) {
    if let Some(terminal) = terminal {
        (draft.body.tty, draft.body.open_stdin) = (Some(true), Some(true));
        let size = terminal.window_size.as_ref();
        draft.host.console_size =
            size.map(|size| vec![size.rows() as usize, size.columns() as usize]);
    }
}

fn finish(draft: Draft, image: ImageName, launch: &ContainerLaunch, terms: &Terms) -> Request {
    let (networking, more_networks, draft) = network::finish(draft);
    let Draft {
        mut body,
        mut host,
        exposed,
        mut labels,
        health,
        no_health_check,
        platform,
        pull,
        ..
    } = draft;
    labels.extend(labels::of(launch, &terms.instance, &terms.gpus));
    if no_health_check {
        body.healthcheck = Some(bollard::models::HealthConfig {
            test: Some(vec!["NONE".to_owned()]),
            ..bollard::models::HealthConfig::default()
        });
    } else if health != bollard::models::HealthConfig::default() {
        body.healthcheck = Some(health);
    }
    let log = host.log_config.get_or_insert_default();
    let driver = log.typ.as_deref().unwrap_or(&terms.daemon.log_driver);
    if matches!(driver, "json-file" | "local") {
        let options = log.config.get_or_insert_default();
        options.entry("max-size".to_owned()).or_insert_with(|| LOG_FILE_SIZE.to_owned());
        options.entry("max-file".to_owned()).or_insert_with(|| LOG_FILES.to_owned());
    }
    host.restart_policy =
        Some(RestartPolicy { name: Some(RestartPolicyNameEnum::NO), maximum_retry_count: None });
    body.image = Some(image.to_string());
    body.exposed_ports = Some(exposed).filter(|ports| !ports.is_empty());
    body.labels = Some(labels);
    body.stop_timeout =
        body.stop_timeout.or_else(|| i64::try_from(options::whole_seconds(launch.kill_grace)).ok());
    body.host_config = Some(host);
    body.networking_config = networking;
    Request { name: container_name(&launch.container), image, pull, platform, body, more_networks }
}

#[cfg(test)]
mod tests;
