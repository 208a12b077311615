//! What a task needs of a container runtime, read from its `TaskInfo`.
//!
//! The type of its `ContainerInfo` selects the runtime, and its other fields ask for features. Whether the
//! agent has both is decided in [`runtimes`](crate::runtimes), when the task arrives: what a runtime can do may
//! change. Here is also what no runtime of this agent can do, whatever it says of itself.

use meros_proto::containers::{Feature, RuntimeKind};
use meros_proto::v1;
use meros_proto::v1::container_info::Type as ContainerType;
use meros_proto::v1::container_info::docker_info::Network as DockerNetwork;
use meros_proto::v1::executor_info::Type as ExecutorType;
use meros_proto::v1::volume::source::Type as SourceType;

/// The runtime that a task selects, and what it asks of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Needs {
    /// Which runtime.
    pub runtime: RuntimeKind,
    /// What that must support. The first that it doesn't is named to the framework.
    pub features: Vec<Feature>,
}

impl Default for Needs {
    /// Those of a plain command.
    fn default() -> Self {
        Self { runtime: RuntimeKind::Mesos, features: Vec::new() }
    }
}

impl Needs {
    /// Reads the needs of a task, and of the executor that it names.
    ///
    /// # Errors
    /// What this agent supports in no runtime. The text is for the framework.
    pub(crate) fn of(task: &v1::TaskInfo) -> Result<Self, String> {
        let executor = task.executor.as_deref();
        let mut needs = executor.map(of_executor).transpose()?.unwrap_or_default();
        needs.add_resources(task)?;
        if executor.is_some_and(|executor| executor.r#type() != ExecutorType::Default) {
            // What else the task asks for is between it and its executor.
            return Ok(needs);
        }
        if task.command.is_none() {
            return Err("The task has neither a command nor an executor".to_owned());
        }
        if checks_of(task).any(|command| !command.uris.is_empty()) {
            return Err(unsupported("URIs of check commands"));
        }
        if let Some(container) = task.container.as_deref() {
            needs.add_container(container, executor.is_some())?;
        }
        Ok(needs)
    }

    fn add_resources(&mut self, task: &v1::TaskInfo) -> Result<(), String> {
        if task.resources.iter().any(|resource| resource.name() == "gpus") {
            self.features.push(Feature::Gpus);
        }
        for disk in task.resources.iter().filter_map(|resource| resource.disk.as_ref()) {
            if disk.persistence.is_none() {
                return Err(unsupported("disks other than persistent volumes"));
            }
            let path = disk.volume.as_ref().map_or("", |volume| volume.container_path());
            if path.is_empty() || path.split('/').any(|part| part == "..") {
                return Err(unsupported(&Feature::PersistentVolumesAnywhere.to_string()));
            }
            if path.starts_with('/') {
                self.features.push(Feature::PersistentVolumesAnywhere);
            }
        }
        Ok(())
    }

    /// `in_group`: the container is nested in that of a default executor, and may share its directories.
    fn add_container(
        &mut self,
        container: &v1::ContainerInfo,
        in_group: bool,
    ) -> Result<(), String> {
        let docker = container.docker.as_ref();
        if container.r#type() == ContainerType::Docker {
            self.runtime = RuntimeKind::Docker;
        }
        let has_image = match self.runtime {
            RuntimeKind::Docker => true,
            RuntimeKind::Mesos => container.mesos.as_ref().is_some_and(|it| it.image.is_some()),
        };
        // An entry that names no network and maps no port asks for the host's network.
        let is_named = |network: &v1::NetworkInfo| {
            network.name.is_some()
                || !network.port_mappings.is_empty()
                || !network.groups.is_empty()
        };
        let has_network = match self.runtime {
            RuntimeKind::Docker => docker.is_some_and(|it| it.network() != DockerNetwork::Host),
            RuntimeKind::Mesos => container.network_infos.iter().any(is_named),
        };
        let mut volumes = Vec::new();
        for volume in &container.volumes {
            if meros_volumes::is_reference(volume) {
                // At a relative path, a link can give it.
                let is_absolute = volume.container_path().starts_with('/');
                volumes.extend(is_absolute.then_some(Feature::PersistentVolumesAnywhere));
            } else if !(in_group && is_link(volume)) {
                volumes.push(feature_of(volume, self.runtime)?);
            }
        }
        let linux = container.linux_info.as_ref();
        let others = [
            (has_network, Feature::Networks),
            (container.hostname.is_some(), Feature::Hostname),
            (linux.is_some_and(|it| asks_more(it, self.runtime)), Feature::LinuxOptions),
            (
                linux.is_some_and(|it| it.ipc_mode() == v1::linux_info::IpcMode::Private),
                Feature::PrivateIpc,
            ),
            (container.rlimit_info.is_some(), Feature::Rlimits),
            (container.tty_info.is_some(), Feature::Tty),
        ];
        self.features.extend(has_image.then_some(Feature::Images));
        self.features.extend(volumes);
        self.features.extend(others.iter().filter(|(is_asked, _)| *is_asked).map(|(_, it)| *it));
        Ok(())
    }
}

fn of_executor(executor: &v1::ExecutorInfo) -> Result<Needs, String> {
    let mut needs = Needs::default();
    if let Some(container) = executor.container.as_deref() {
        let is_default = executor.r#type() == ExecutorType::Default;
        if is_default && container.r#type() == ContainerType::Docker {
            return Err(unsupported("task groups in Docker containers"));
        }
        needs.add_container(container, false)?;
    }
    Ok(needs)
}

/// The runtime that starts an executor.
pub(crate) fn runtime_of(executor: &v1::ExecutorInfo) -> RuntimeKind {
    match executor.container.as_deref().map(v1::ContainerInfo::r#type) {
        Some(ContainerType::Docker) => RuntimeKind::Docker,
        _ => RuntimeKind::Mesos,
    }
}

/// What a volume asks of a runtime.
fn feature_of(volume: &v1::Volume, runtime: RuntimeKind) -> Result<Feature, String> {
    let of_path = |path: &str| match path.starts_with('/') {
        true => Feature::HostVolumes,
        false => Feature::SandboxVolumes,
    };
    if volume.image.is_some() && runtime == RuntimeKind::Mesos {
        return Ok(Feature::Images);
    }
    let Some(source) = &volume.source else {
        return Ok(match (&volume.host_path, runtime) {
            (Some(path), _) => of_path(path),
            // An anonymous volume of Docker's.
            (None, RuntimeKind::Docker) => Feature::VolumeDrivers,
            (None, RuntimeKind::Mesos) => Feature::SandboxVolumes,
        });
    };
    match source.r#type() {
        SourceType::DockerVolume => Ok(Feature::VolumeDrivers),
        SourceType::HostPath => Ok(of_path(source.host_path.as_ref().map_or("", |it| it.path()))),
        SourceType::SandboxPath | SourceType::Secret => Ok(Feature::SandboxVolumes),
        SourceType::CsiVolume | SourceType::Unknown => Err(unsupported("volumes")),
    }
}

/// Whether a volume is a directory of a sandbox at another path in one, which a link can give.
fn is_link(volume: &v1::Volume) -> bool {
    let of_sandbox = |source: &v1::volume::Source| source.r#type() == SourceType::SandboxPath;
    volume.source.as_ref().is_some_and(of_sandbox) && !volume.container_path().starts_with('/')
}

/// To share the limits of the executor is what tasks do anyway.
fn asks_more(linux: &v1::LinuxInfo, runtime: RuntimeKind) -> bool {
    let mut usual =
        v1::LinuxInfo { share_cgroups: linux.share_cgroups, ..v1::LinuxInfo::default() };
    if runtime == RuntimeKind::Mesos {
        (usual.ipc_mode, usual.shm_size) = (linux.ipc_mode, linux.shm_size);
    }
    linux.share_cgroups == Some(false) || *linux != usual
}

/// The commands of a task's checks.
fn checks_of(task: &v1::TaskInfo) -> impl Iterator<Item = &v1::CommandInfo> {
    let health = task.health_check.as_ref().and_then(|check| check.command.as_ref());
    let check = task.check.as_ref().and_then(|check| check.command.as_ref());
    health.into_iter().chain(check.and_then(|check| check.command.as_ref()))
}

/// The message of a TASK_ERROR.
pub(crate) fn unsupported(what: &str) -> String {
    format!("This agent does not support {what} yet")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command() -> v1::TaskInfo {
        let command = v1::CommandInfo { value: Some("true".to_owned()), ..Default::default() };
        v1::TaskInfo { command: Some(command), ..Default::default() }
    }

    fn in_container(container: v1::ContainerInfo) -> v1::TaskInfo {
        v1::TaskInfo { container: Some(Box::new(container)), ..command() }
    }

    fn mesos() -> v1::ContainerInfo {
        let r#type = Some(ContainerType::Mesos as i32);
        v1::ContainerInfo { r#type, ..Default::default() }
    }

    fn docker() -> v1::ContainerInfo {
        let body =
            v1::container_info::DockerInfo { image: Some("x".to_owned()), ..Default::default() };
        let r#type = Some(ContainerType::Docker as i32);
        v1::ContainerInfo { r#type, docker: Some(body), ..Default::default() }
    }

    fn with_health_check(checking: v1::CommandInfo) -> v1::TaskInfo {
        let check = v1::HealthCheck { command: Some(checking), ..Default::default() };
        v1::TaskInfo { health_check: Some(Box::new(check)), ..command() }
    }

    fn with_volume(path: &str) -> v1::TaskInfo {
        let volume = v1::Volume { container_path: Some(path.to_owned()), ..Default::default() };
        let persistence = Some(v1::resource::disk_info::Persistence::default());
        let disk = v1::resource::DiskInfo { persistence, volume: Some(volume), source: None };
        let resource = v1::Resource { disk: Some(disk), ..Default::default() };
        v1::TaskInfo { resources: vec![resource], ..command() }
    }

    #[test]
    fn a_plain_command_needs_nothing_with_and_without_a_mesos_container_around_it() {
        let host = v1::ContainerInfo { network_infos: vec![Default::default()], ..mesos() };
        for task in [command(), in_container(mesos()), with_volume("a/data"), in_container(host)] {
            assert_eq!(Needs::of(&task), Ok(Needs::default()));
        }
    }

    #[test]
    fn the_fields_of_a_container_select_a_runtime_and_ask_for_features() {
        let volume = |path: Option<&str>| v1::Volume {
            host_path: path.map(str::to_owned),
            container_path: Some("/data".to_owned()),
            ..Default::default()
        };
        let bridged = |mut container: v1::ContainerInfo| {
            let body = container.docker.as_mut().expect("a Docker container");
            body.network = Some(DockerNetwork::Bridge as i32);
            container
        };
        let named = v1::NetworkInfo { name: Some("n".to_owned()), ..Default::default() };
        for (container, runtime, features) in [
            (docker(), RuntimeKind::Docker, vec![Feature::Images]),
            (bridged(docker()), RuntimeKind::Docker, vec![Feature::Images, Feature::Networks]),
            (
                v1::ContainerInfo {
                    volumes: vec![volume(Some("/srv")), volume(Some("data")), volume(None)],
                    ..docker()
                },
                RuntimeKind::Docker,
                vec![
                    Feature::Images,
                    Feature::HostVolumes,
                    Feature::SandboxVolumes,
                    Feature::VolumeDrivers,
                ],
            ),
            (
                v1::ContainerInfo { network_infos: vec![named], ..mesos() },
                RuntimeKind::Mesos,
                vec![Feature::Networks],
            ),
        ] {
            assert_eq!(Needs::of(&in_container(container)), Ok(Needs { runtime, features }));
        }
        let far = Needs::of(&with_volume("/data")).expect("a runtime may support it");
        assert_eq!(far.features, [Feature::PersistentVolumesAnywhere]);
    }

    #[test]
    fn what_no_runtime_supports_is_named() {
        let uri =
            v1::command_info::Uri { value: "http://x/y".to_owned().into(), ..Default::default() };
        let fetching = v1::CommandInfo { uris: vec![uri], ..Default::default() };
        let executor = v1::ExecutorInfo {
            r#type: Some(ExecutorType::Default as i32),
            container: Some(Box::new(docker())),
            ..Default::default()
        };
        let in_docker = v1::TaskInfo { executor: Some(Box::new(executor)), ..Default::default() };
        for (task, what) in [
            (with_health_check(fetching), "URIs of check commands"),
            (in_docker, "task groups in Docker containers"),
            (with_volume("a/../.."), "persistent volumes outside"),
            (with_volume(""), "persistent volumes outside"),
            (v1::TaskInfo::default(), "neither a command nor an executor"),
        ] {
            let refusal = Needs::of(&task).expect_err(what);
            assert!(refusal.contains(what), "{refusal}");
        }
    }
}
