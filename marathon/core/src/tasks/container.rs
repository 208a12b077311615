//! The container that the agent is asked to run a task in.

use meros_proto::v1;
use meros_proto::v1::container_info::docker_info::{Network, PortMapping};
use meros_proto::v1::container_info::{DockerInfo, MesosInfo, Type};
use meros_proto::v1::volume::source::{DockerVolume, Type as SourceType};
use meros_proto::v1::volume::{Mode, Source};
use meros_proto::v1::{NetworkInfo, network_info};

use super::{Launch, labels};
use crate::apps::{Container, Docker, Engine, IpcMode, Networking, Volume, VolumeSource};
use crate::ports::AssignedPort;

/// Describes the container of a task that has `ports`. `None`: it is a process of the agent's host.
pub(super) fn container_info(
    launch: &Launch<'_>,
    ports: &[AssignedPort<'_>],
) -> Option<v1::ContainerInfo> {
    let spec = launch.spec;
    if spec.container.is_none() && spec.networking.is_host() && spec.tty != Some(true) {
        return None;
    }
    let plain = Container::plain();
    let container = spec.container.as_ref().unwrap_or(&plain);
    let mut info = v1::ContainerInfo {
        volumes: container.volumes.iter().filter_map(volume).collect(),
        tty_info: (spec.tty == Some(true)).then(v1::TtyInfo::default),
        ..Default::default()
    };
    match &container.engine {
        Engine::Docker(docker) => {
            info.r#type = Some(Type::Docker.into());
            info.docker = Some(docker_info(docker, launch, ports));
            let named =
                |name: &String| NetworkInfo { name: Some(name.clone()), ..Default::default() };
            let network = spec.networking.containers().first();
            info.network_infos = network.map(|network| named(&network.name)).into_iter().collect();
        }
        engine @ (Engine::Mesos | Engine::MesosImage(_)) => {
            info.r#type = Some(Type::Mesos.into());
            info.mesos = Some(MesosInfo { image: image(engine) });
            info.linux_info = linux_info(container);
            info.network_infos = network_infos(launch, ports);
        }
    }
    Some(info)
}

fn image(engine: &Engine) -> Option<v1::Image> {
    let Engine::MesosImage(image) = engine else { return None };
    Some(v1::Image::of_docker(&image.name, image.force_pull))
}

fn linux_info(Container { ipc, seccomp, .. }: &Container) -> Option<v1::LinuxInfo> {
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

fn docker_info(docker: &Docker, launch: &Launch<'_>, ports: &[AssignedPort<'_>]) -> DockerInfo {
    let network = match launch.spec.networking {
        Networking::Host => Network::Host,
        Networking::Bridge { .. } => Network::Bridge,
        Networking::Container(_) => Network::User,
    };
    let mut port_mappings = Vec::new();
    if network != Network::Host {
        for (host_port, container_port, protocol) in mapped(ports) {
            port_mappings.push(PortMapping { host_port, container_port, protocol });
        }
    }
    let parameter =
        |key: &str, value: String| v1::Parameter { key: Some(key.to_owned()), value: Some(value) };
    let own = docker.parameters.iter().map(|own| parameter(&own.key, own.value.clone()));
    // Tools find the containers of tasks by this label.
    let label = parameter("label", format!("MESOS_TASK_ID={}", launch.task.id));
    DockerInfo {
        image: Some(docker.image.clone()),
        network: Some(network.into()),
        port_mappings,
        privileged: Some(docker.privileged),
        parameters: own.chain([label]).collect(),
        force_pull_image: Some(docker.force_pull),
        ..Default::default()
    }
}

/// The networks of a container of the agent's own runtime.
fn network_infos(launch: &Launch<'_>, ports: &[AssignedPort<'_>]) -> Vec<NetworkInfo> {
    let info = |name: &str, of_network| {
        let for_it = |port: &&AssignedPort<'_>| {
            port.request.networks.is_empty() || port.request.networks.iter().any(|own| own == name)
        };
        let mapping = |(host_port, container_port, protocol)| network_info::PortMapping {
            host_port,
            container_port,
            protocol,
        };
        NetworkInfo {
            name: Some(name.to_owned()),
            ip_addresses: vec![network_info::IpAddress::default()],
            labels: labels(of_network),
            port_mappings: mapped(ports.iter().filter(for_it)).map(mapping).collect(),
            ..Default::default()
        }
    };
    match &launch.spec.networking {
        Networking::Host => Vec::new(),
        Networking::Bridge { labels } => vec![info(launch.bridge_name, labels)],
        Networking::Container(networks) => {
            networks.iter().map(|network| info(&network.name, &network.labels)).collect()
        }
    }
}

/// The ports that an agent's port leads to, once for each transport: the agent's port, the
/// container's, the transport.
fn mapped<'a>(
    ports: impl IntoIterator<Item = &'a AssignedPort<'a>>,
) -> impl Iterator<Item = (Option<u32>, Option<u32>, Option<String>)> {
    ports.into_iter().filter(|port| port.host.is_some()).flat_map(|port| {
        let (host, container) = (port.host.map(u32::from), Some(u32::from(port.container)));
        let transports = port.request.protocol.transports();
        transports.map(move |transport| (host, container, Some(transport.to_owned())))
    })
}

fn volume(volume: &Volume) -> Option<v1::Volume> {
    let mode = if volume.read_only { Mode::Ro } else { Mode::Rw };
    let mut info = v1::Volume {
        container_path: Some(volume.container_path.clone()),
        mode: Some(mode.into()),
        ..Default::default()
    };
    match &volume.source {
        // It comes with the task's resources.
        VolumeSource::Persistent(_) => return None,
        VolumeSource::Host(path) => info.host_path = Some(path.clone()),
        VolumeSource::External(external) => {
            info.source = Some(Source {
                r#type: Some(SourceType::DockerVolume.into()),
                docker_volume: Some(DockerVolume {
                    driver: Some(external.driver.clone()),
                    name: Some(external.name.clone()),
                    driver_options: None,
                }),
                ..Default::default()
            });
        }
    }
    Some(info)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apps::{ContainerNetwork, ExternalVolume, Parameter, Protocol, RunSpec};
    use crate::ports::tests::{bridged, networked};
    use crate::tasks::tests::info_with_ports;

    fn container(spec: &RunSpec, host_ports: &[u16]) -> v1::ContainerInfo {
        *info_with_ports(spec, host_ports).container.expect("it has a container")
    }

    fn docker_of(spec: &mut RunSpec) -> &mut Docker {
        match &mut spec.container.as_mut().unwrap().engine {
            Engine::Docker(docker) => docker,
            _ => panic!("not in Docker"),
        }
    }

    #[test]
    fn docker_gets_the_image_the_options_and_the_label_of_the_task() {
        let mut spec = bridged(&[]);
        let docker = docker_of(&mut spec);
        docker.privileged = true;
        docker.force_pull = true;
        docker.parameters = vec![Parameter { key: "hostname".into(), value: "a.b".into() }];
        spec.networking = Networking::Host;
        spec.tty = Some(true);
        let task = info_with_ports(&spec, &[]);
        let info = task.container.unwrap();
        assert!(info.tty_info.is_some());
        assert_eq!((info.r#type(), info.mesos, info.network_infos.len()), (Type::Docker, None, 0));
        let docker = info.docker.unwrap();
        assert_eq!((docker.image(), docker.network()), ("nginx", Network::Host));
        assert!(docker.privileged() && docker.force_pull_image());
        let parameters: Vec<_> =
            docker.parameters.iter().map(|own| format!("{}={}", own.key(), own.value())).collect();
        let id = task.task_id.unwrap().value.unwrap();
        assert_eq!(parameters, ["hostname=a.b".into(), format!("label=MESOS_TASK_ID={id}")]);
    }

    #[test]
    fn mappings_with_a_host_port_are_passed_on_once_for_each_transport() {
        let mut spec = bridged(&[(80, Some(0)), (53, Some(53)), (0, Some(0))]);
        spec.container.as_mut().unwrap().port_mappings[1].protocol = Protocol::UdpTcp;
        let docker = container(&spec, &[31_000, 53, 31_001]).docker.unwrap();
        assert_eq!(docker.network(), Network::Bridge);
        let mappings: Vec<_> = docker
            .port_mappings
            .iter()
            .map(|port| (port.host_port(), port.container_port(), port.protocol()))
            .collect();
        let expected =
            [(31_000, 80, "tcp"), (53, 53, "udp"), (53, 53, "tcp"), (31_001, 31_001, "tcp")];
        assert_eq!(mappings, expected);
    }

    #[test]
    fn a_docker_container_on_a_container_network_names_it() {
        let info = container(&networked(&[(80, None), (81, Some(0))]), &[31_000]);
        let names: Vec<_> = info.network_infos.iter().map(NetworkInfo::name).collect();
        let docker = info.docker.unwrap();
        assert_eq!((names, docker.network()), (vec!["blue"], Network::User));
        assert_eq!(docker.port_mappings.len(), 1, "only one has a port of the agent");
    }

    #[test]
    fn a_container_of_the_agents_runtime_names_its_networks_with_their_ports() {
        let mut spec = networked(&[(80, Some(0)), (81, Some(0)), (82, None)]);
        let green = ContainerNetwork { name: "green".into(), labels: Default::default() };
        let blue = spec.networking.containers()[0].clone();
        spec.networking = Networking::Container(vec![blue, green]);
        let container_of_app = spec.container.as_mut().unwrap();
        container_of_app.engine = Engine::Mesos;
        container_of_app.port_mappings[0].networks = vec!["green".into()];
        let ports = |spec: &RunSpec| -> Vec<(String, Vec<u32>)> {
            let infos = container(spec, &[31_000, 31_001]).network_infos;
            let ports = |info: &NetworkInfo| {
                info.port_mappings.iter().map(|port| port.container_port()).collect()
            };
            infos.iter().map(|info| (info.name().to_owned(), ports(info))).collect()
        };
        assert_eq!(ports(&spec), [("blue".into(), vec![81]), ("green".into(), vec![80, 81])]);
        spec.networking = Networking::Bridge { labels: Default::default() };
        assert_eq!(ports(&spec)[0].0, "mesos-bridge");
    }

    #[test]
    fn volumes_are_paths_of_the_host_or_come_from_a_driver() {
        let mut spec = bridged(&[]);
        let external =
            ExternalVolume { name: "data".into(), driver: "rexray".into(), shared: false };
        let volume = |read_only, source| Volume { container_path: "/c".into(), read_only, source };
        spec.container.as_mut().unwrap().volumes = vec![
            volume(true, VolumeSource::Host("/h".into())),
            volume(false, VolumeSource::External(external)),
        ];
        let volumes = container(&spec, &[]).volumes;
        assert_eq!((volumes[0].mode(), volumes[0].host_path()), (Mode::Ro, "/h"));
        let driven = volumes[1].source.as_ref().and_then(|source| source.docker_volume.as_ref());
        let driven = driven.expect("it names its driver");
        assert_eq!((driven.driver(), driven.name()), ("rexray", "data"));
        assert_eq!((volumes[1].mode(), volumes[1].container_path()), (Mode::Rw, "/c"));
    }
}
