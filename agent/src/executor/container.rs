//! What a runtime other than the built-in one is given to start a task.

use meros_agent_base::host::Host;
use meros_agent_base::sandbox::volumes::VolumeLink;
use meros_agent_containers::additions::{AddedFile, Mount};
use meros_agent_containers::containerizer::{LaunchSpec, lay_out};
use meros_agent_containers::names;
use meros_agent_core::effect::{Launch, LaunchExecutor};
use meros_plugin_api::container_runtime::{ContainerLaunch, PersistentVolume, VolumeKind};
use meros_proto::ids::TaskId;
use meros_proto::resources::ReservationFormat;
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};

use super::{command, environment, launch};
use crate::executor::settings::LaunchSettings;

/// Makes a task's sandbox, and describes its container. Blocks on the disk and on the name service.
///
/// # Errors
/// Why it can't be started, for people.
pub(crate) fn prepare(
    host: &Host,
    settings: &LaunchSettings,
    launch: &Launch,
) -> Result<ContainerLaunch, String> {
    let mut spec = command::launch_spec(host, settings, launch)?;
    settings.image_volumes.hold(&spec)?;
    admit(settings, &mut spec)?;
    add_devices(&mut spec);
    let is_closed = settings.resolver.private_ports().close_for_launch(&spec.ports)?;
    lay_out(&spec)?;
    settings.networks.iter().for_each(|it| it.announce(&spec));
    let mut info: v1::TaskInfo =
        wire::decode(Encoding::Protobuf, &launch.task.encoded).map_err(|it| it.to_string())?;
    if !spec.gpus.granted.is_empty() {
        // Otherwise the daemon would choose GPUs too.
        info.resources.retain(|it| it.name() != "gpus");
    }
    let volumes = mounts(spec.volumes, spec.files, spec.mounts);
    let env = environment::in_container(settings, launch, &spec.command);
    let key = &launch.task.key;
    Ok(ContainerLaunch {
        container: spec.container,
        agent: launch.agent.clone(),
        framework: key.framework.clone(),
        task: key.task.clone(),
        command: spec.command,
        info: names::with_resolver(
            on_loopback_unless(is_closed, *spec.info.unwrap_or_default(), host, settings),
            &settings.resolver,
            &spec.search_domains,
        ),
        env,
        sandbox: spec.sandbox,
        volumes,
        limits: spec.limits,
        resources: info.resources,
        // As with Mesos: the task's user owns the sandbox, and the image says who runs in it.
        user: None,
        kill_grace: launch.task.kill_grace,
        is_confined: spec.is_confined,
        image_volumes: spec.image_volumes,
    })
}

/// The same for an executor. `token`: what it authenticates with.
///
/// # Errors
/// Why it can't be started, for people.
pub(crate) fn prepare_executor(
    host: &Host,
    settings: &LaunchSettings,
    launch: &LaunchExecutor,
    token: Option<String>,
) -> Result<ContainerLaunch, String> {
    let mut spec = launch::launch_spec(host, settings, launch).map_err(|it| it.to_string())?;
    if launch.executor.is_confined {
        admit(settings, &mut spec)?;
    }
    let is_closed = settings.resolver.private_ports().close_for_launch(&spec.ports)?;
    lay_out(&spec)?;
    settings.networks.iter().for_each(|it| it.announce(&spec));
    let key = &launch.executor.key;
    let mut env = environment::of_executor_in_container(settings, &spec);
    env.extend(token.map(|token| (environment::TOKEN.to_owned(), token)));
    Ok(ContainerLaunch {
        container: spec.container,
        agent: launch.agent.clone(),
        framework: key.framework.clone(),
        // Executors are named by the same rules.
        task: TaskId::parse(key.executor.as_str()).map_err(|it| it.to_string())?,
        command: spec.command,
        info: names::with_resolver(
            on_loopback_unless(is_closed, *spec.info.unwrap_or_default(), host, settings),
            &settings.resolver,
            &spec.search_domains,
        ),
        env,
        sandbox: spec.sandbox,
        volumes: mounts(spec.volumes, spec.files, spec.mounts),
        limits: spec.limits,
        resources: launch.resources.to_protos(ReservationFormat::Refined),
        user: None,
        kill_grace: launch.executor.shutdown_grace.unwrap_or(settings.shutdown_grace),
        is_confined: spec.is_confined,
        image_volumes: spec.image_volumes,
    })
}

/// Applies the limits of the host and of the container's namespace.
fn admit(settings: &LaunchSettings, spec: &mut LaunchSpec) -> Result<(), String> {
    settings.limits.admit(spec).map_err(|it| it.to_string())?;
    let docker = spec.info.as_mut().and_then(|it| it.docker.as_mut());
    if let Some((docker, most)) = docker.zip(meros_namespaces::processes_max(&spec.labels)) {
        // The task's own replaces it, unless that is higher.
        let is_higher = |it: &v1::Parameter| it.value().parse().is_ok_and(|own: u32| own > most);
        docker.parameters.retain(|it| it.key() != "pids-limit" || !is_higher(it));
        let limit = v1::Parameter { key: Some("pids-limit".into()), value: Some(most.to_string()) };
        docker.parameters.insert(0, limit);
    }
    Ok(())
}

fn add_devices(spec: &mut LaunchSpec) {
    let Some(docker) = spec.info.as_mut().and_then(|it| it.docker.as_mut()) else { return };
    for node in spec.gpus.granted.iter().filter(|it| it.on_host().exists()) {
        let value = format!("{}:{}:rw", node.on_host().display(), node.path.display());
        docker.parameters.push(v1::Parameter { key: Some("device".into()), value: Some(value) });
    }
}

/// Without nftables, an agent on loopback has Docker listen only there for private ports.
fn on_loopback_unless(
    is_closed: bool,
    mut info: v1::ContainerInfo,
    host: &Host,
    settings: &LaunchSettings,
) -> v1::ContainerInfo {
    let (private_ports, ip) = (settings.resolver.private_ports(), host.address.ip());
    if let Some(docker) =
        info.docker.as_mut().filter(|_| !is_closed && ip.is_loopback() && ip.is_ipv4())
    {
        let is_private = |port: u32| u16::try_from(port).is_ok_and(|it| private_ports.contains(it));
        for port in docker.port_mappings.extract_if(.., |it| is_private(it.host_port())) {
            let protocol = port.protocol.as_deref().unwrap_or("tcp");
            let value = format!("{ip}:{}:{}/{protocol}", port.host_port(), port.container_port());
            docker
                .parameters
                .push(v1::Parameter { key: Some("publish".into()), value: Some(value) });
        }
    }
    info
}

/// A runtime mounts a prepared file as it does a read-only volume.
fn mounts(
    volumes: Vec<VolumeLink>,
    files: Vec<AddedFile>,
    of_cluster: Vec<Mount>,
) -> Vec<PersistentVolume> {
    let volume = |VolumeLink { directory, container_path, read_only, .. }| PersistentVolume {
        directory,
        container_path,
        read_only,
        kind: VolumeKind::Agent,
    };
    let file = |AddedFile { source, container_path, read_only }| PersistentVolume {
        directory: source,
        container_path: container_path.into(),
        read_only,
        kind: VolumeKind::Agent,
    };
    volumes
        .into_iter()
        .map(volume)
        .chain(files.into_iter().map(file))
        .chain(of_cluster.into_iter().map(Mount::into_volume))
        .collect()
}
