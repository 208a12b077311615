//! The container that the agent is asked to run a task in.

use meros_proto::v1;
use meros_proto::v1::container_info::docker_info::{self, Network};
use meros_proto::v1::container_info::{DockerInfo, MesosInfo, Type};
use meros_proto::v1::{NetworkInfo, network_info};
use serde::{Deserialize, Serialize};

use crate::{Docker, Engine, Networking, PublishedPort, Volume, labels};

/// The container of one task, or of a pod's executor.
#[derive(Debug, Clone)]
pub struct Container<'a> {
    /// The program that runs it.
    pub engine: Engine,
    /// Directories from outside.
    pub volumes: Vec<Volume<'a>>,
    /// `None`: it has no network. Only with Docker.
    pub networking: Option<Networking>,
    /// The network that containers of the agent's own runtime are bridged by.
    pub bridge_name: &'a str,
    /// Without effect on the agent's own network.
    pub ports: Vec<PublishedPort<'a>>,
    /// Only without Docker.
    pub ipc: Option<Ipc>,
    /// Only without Docker.
    pub seccomp: Option<Seccomp>,
    /// Whether it gets a terminal.
    pub tty: bool,
}

/// `linuxInfo.ipcInfo`, as Marathon's API shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Ipc {
    /// Whose IPC namespace and `/dev/shm` it has.
    pub mode: IpcMode,
    /// MiB of a private `/dev/shm`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shm_size: Option<u32>,
}

/// See [`Ipc::mode`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum IpcMode {
    /// Its own.
    Private,
    /// The agent's.
    ShareParent,
}

/// `linuxInfo.seccomp`, as Marathon's API shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Seccomp {
    /// A profile that the agents have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub profile_name: Option<String>,
    /// No filter at all.
    pub unconfined: bool,
}

impl From<Container<'_>> for v1::ContainerInfo {
    fn from(mut container: Container<'_>) -> Self {
        let mut info = Self {
            volumes: container.volumes.iter().copied().map(Into::into).collect(),
            tty_info: container.tty.then(v1::TtyInfo::default),
            ..Default::default()
        };
        let image = match std::mem::replace(&mut container.engine, Engine::Mesos) {
            Engine::Docker(docker) => {
                let networks = container.networking.iter().flat_map(Networking::containers);
                info.network_infos.extend(
                    networks.map(|it| NetworkInfo {
                        name: Some(it.name.clone()),
                        ..Default::default()
                    }),
                );
                info.set_type(Type::Docker);
                info.docker = Some(container.docker_info(docker));
                return info;
            }
            Engine::MesosImage(image) => Some(v1::Image::of_docker(&image.name, image.force_pull)),
            Engine::Mesos => None,
        };
        info.set_type(Type::Mesos);
        info.mesos = Some(MesosInfo { image });
        info.linux_info = container.linux_info();
        info.network_infos = container.network_infos();
        info
    }
}

impl Container<'_> {
    /// One that has nothing but its image.
    pub fn only(engine: Engine) -> Self {
        let (volumes, ports, networking) = (Vec::new(), Vec::new(), Some(Networking::Host));
        Self {
            engine,
            volumes,
            networking,
            bridge_name: "",
            ports,
            ipc: None,
            seccomp: None,
            tty: false,
        }
    }

    fn docker_info(&self, docker: Docker) -> DockerInfo {
        let network = match self.networking {
            None => Network::None,
            Some(Networking::Host) => Network::Host,
            Some(Networking::Bridge { .. }) => Network::Bridge,
            Some(Networking::Container(_)) => Network::User,
        };
        let ports = self.ports.iter().filter(|_| network != Network::Host);
        let mapping = |port: &PublishedPort<'_>| docker_info::PortMapping {
            host_port: Some(port.host.into()),
            container_port: Some(port.container.into()),
            protocol: Some(port.transport.into()),
        };
        DockerInfo {
            image: Some(docker.image),
            network: Some(network.into()),
            port_mappings: ports.map(mapping).collect(),
            privileged: Some(docker.privileged),
            parameters: docker.parameters.into_iter().map(Into::into).collect(),
            force_pull_image: Some(docker.force_pull),
            ..Default::default()
        }
    }

    fn linux_info(&self) -> Option<v1::LinuxInfo> {
        let Self { ipc, seccomp, .. } = self;
        let mode = |mode| match mode {
            IpcMode::Private => v1::linux_info::IpcMode::Private,
            IpcMode::ShareParent => v1::linux_info::IpcMode::ShareParent,
        };
        (ipc.is_some() || seccomp.is_some()).then(|| v1::LinuxInfo {
            ipc_mode: ipc.map(|it| mode(it.mode).into()),
            shm_size: ipc.and_then(|it| it.shm_size),
            seccomp: seccomp.clone().map(|it| v1::SeccompInfo {
                profile_name: it.profile_name,
                unconfined: Some(it.unconfined),
            }),
            ..Default::default()
        })
    }

    /// The networks of a container of the agent's own runtime.
    fn network_infos(&self) -> Vec<NetworkInfo> {
        let mapping = |port: &PublishedPort<'_>| network_info::PortMapping {
            host_port: Some(port.host.into()),
            container_port: Some(port.container.into()),
            protocol: Some(port.transport.into()),
        };
        let info = |name: &str, of_network| {
            let is_for_it = |port: &&PublishedPort<'_>| {
                port.networks.is_empty() || port.networks.iter().any(|own| own == name)
            };
            NetworkInfo {
                name: Some(name.to_owned()),
                labels: labels(of_network),
                port_mappings: self.ports.iter().filter(is_for_it).map(mapping).collect(),
                ..Default::default()
            }
        };
        match &self.networking {
            None | Some(Networking::Host) => Vec::new(),
            Some(Networking::Bridge { labels }) => vec![info(self.bridge_name, labels)],
            Some(Networking::Container(networks)) => {
                networks.iter().map(|network| info(&network.name, &network.labels)).collect()
            }
        }
    }
}
