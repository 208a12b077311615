//! The container that the agent is asked to run a task in.

use meros_placement::RuntimeNeeds;
use meros_proto::ids::TaskId;
use meros_proto::v1;
use meros_task::{Container, NAMED_PROVIDER, Parameter, PublishedPort, Volume};

use super::Launch;
use crate::apps::{self, RunSpec, VolumeSource};
use crate::ports::AssignedPort;

/// The container of a task that has `ports`. `None`: it is a process of the agent's host.
pub(super) fn of<'a>(launch: &Launch<'a>, ports: &[AssignedPort<'a>]) -> Option<Container<'a>> {
    of_spec(launch.spec, launch.bridge_name, ports)
}

/// What an instance needs of an agent's runtimes.
pub(crate) fn runtime_needs(spec: &RunSpec) -> RuntimeNeeds {
    // Only a command gets its task's labels as options.
    let of = |spec: &RunSpec, is_command: bool| {
        let info = of_spec(spec, "", &[]).map(v1::ContainerInfo::from);
        RuntimeNeeds::of(info.as_ref(), spec.labels.iter().filter(|_| is_command))
            .run_as(spec.user.as_deref())
    };
    let own = of(spec, spec.pod.is_none() && spec.custom_executor().is_none());
    let has_gpus = spec.gpus > 0 || spec.containers().iter().any(|it| it.task.gpus > 0);
    let own = if has_gpus { own.with_gpus() } else { own };
    let all = spec.containers().iter().map(|it| of(&it.task, true)).fold(own, RuntimeNeeds::and);
    let all = spec.used_secrets().iter().fold(all, |all, it| all.with_secret(it.file.is_some()));
    let mounts = spec.containers().iter().flat_map(|it| &it.mounts);
    let named = mounts.filter(|it| named_in_pod(spec, &it.volume).is_some());
    named.fold(all, |all, it| all.with_volume(&it.path)).run_as(spec.user.as_deref())
}

/// The pod's volume `name`, if it is one of the cluster.
pub(super) fn named_in_pod<'a>(
    pod: &'a RunSpec,
    name: &str,
) -> Option<meros_task::VolumeSource<'a>> {
    Some(volume(pod.volumes().iter().find(|it| it.container_path == name)?)?.source)
}

fn of_spec<'a>(
    spec: &'a RunSpec,
    bridge_name: &'a str,
    ports: &[AssignedPort<'a>],
) -> Option<Container<'a>> {
    if spec.container.is_none() && spec.networking.is_host() && spec.tty != Some(true) {
        return None;
    }
    let plain = apps::Container::plain();
    let container = spec.container.as_ref().unwrap_or(&plain);
    Some(Container {
        engine: spec.launched_engine().unwrap_or(meros_task::Engine::Mesos),
        // Those of a pod are mounted by its containers.
        volumes: spec.volumes().iter().filter(|_| spec.pod.is_none()).filter_map(volume).collect(),
        networking: Some(spec.networking.clone()),
        bridge_name,
        ports: ports.iter().copied().flat_map(published).collect(),
        ipc: container.ipc,
        seccomp: container.seccomp.clone(),
        tty: spec.tty == Some(true),
    })
}

/// Adds what only Marathon sends.
pub(super) fn complete(info: &mut v1::ContainerInfo, task: &TaskId) {
    if let Some(docker) = &mut info.docker {
        // Tools find the containers of tasks by this label.
        let label = Parameter { key: "label".into(), value: format!("MESOS_TASK_ID={task}") };
        docker.parameters.push(label.into());
    } else {
        info.network_infos.iter_mut().for_each(|it| it.ip_addresses.push(Default::default()));
    }
}

/// The name of an ordered app's instance, if it has a network of its own and no option decides otherwise.
pub(super) fn hostname(launch: &Launch<'_>) -> Option<String> {
    let (spec, number) = (launch.spec, launch.number?);
    let of_docker =
        spec.docker().into_iter().flat_map(|it| &it.parameters).map(|it| it.key.clone());
    let of_labels = spec.labels.keys().filter_map(|key| meros_proto::labels::container_option(key));
    let has_own = of_docker.chain(of_labels).any(|option| option == "hostname" || option == "uts");
    (!has_own && !spec.networking.is_host()).then(|| spec.instance_name(number))
}

/// Once for each transport, if a port of the agent leads there.
fn published(port: AssignedPort<'_>) -> impl Iterator<Item = PublishedPort<'_>> {
    port.request.protocol.transports().filter_map(move |transport| {
        let (container, networks) = (port.container, port.request.networks);
        Some(PublishedPort { host: port.host?, container, transport, networks })
    })
}

fn volume(volume: &apps::Volume) -> Option<Volume<'_>> {
    let source = match &volume.source {
        VolumeSource::Persistent(_) => return None,
        VolumeSource::Host(path) => meros_task::VolumeSource::Host(path),
        VolumeSource::External(it) => {
            meros_task::VolumeSource::Driver { driver: &it.driver, name: &it.name, options: None }
        }
        VolumeSource::Named(it) => meros_task::VolumeSource::Driver {
            driver: NAMED_PROVIDER,
            name: &it.name,
            options: Some(&it.options),
        },
    };
    Some(Volume { container_path: &volume.container_path, read_only: volume.read_only, source })
}

#[cfg(test)]
mod tests {
    use meros_proto::v1::container_info::Type;
    use meros_proto::v1::container_info::docker_info::Network;
    use meros_proto::v1::volume::Mode;
    use meros_proto::v1::{self, NetworkInfo};

    use crate::apps::{
        ContainerNetwork, Docker, Engine, ExternalVolume, Networking, Parameter, Protocol, RunSpec,
        Volume, VolumeSource,
    };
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
    fn a_docker_container_names_all_its_container_networks() {
        let mut spec = networked(&[(80, None), (81, Some(0))]);
        let green = ContainerNetwork { name: "green".into(), labels: Default::default() };
        spec.networking = Networking::Container([spec.networking.containers(), &[green]].concat());
        let info = container(&spec, &[31_000]);
        let names: Vec<_> = info.network_infos.iter().map(NetworkInfo::name).collect();
        let docker = info.docker.unwrap();
        assert_eq!((names, docker.network()), (vec!["blue", "green"], Network::User));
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
