//! Reads a `ContainerInfo`.

use meros_agent_members::Wish;
use meros_images::{Credentials, ImageName, PullRequest};
use meros_plugin_api::container_runtime::TerminalSize;
use meros_proto::containers::DEFAULT_BRIDGE;
use meros_proto::v1::container_info::docker_info::Network as DockerNetwork;
use meros_proto::v1::container_info::{DockerInfo, Type};
use meros_proto::v1::linux_info::IpcMode;
use meros_proto::{networks, v1};

use super::types::{Network, PortMapping, Request, VolumeSource};
use super::{options, volumes};
use crate::containerizer::spec::LaunchSpec;

const VOLUMES_MAX: usize = 256;
const PORTS_MAX: usize = 1024;

impl Request {
    /// # Errors
    /// For the user.
    pub(crate) fn of(spec: &LaunchSpec) -> Result<Self, String> {
        let mut request = Self { volumes: volumes::persistent(spec)?, ..Self::default() };
        if let Some(info) = &spec.info {
            request.read(info, spec)?;
        }
        for file in &spec.files {
            let source = VolumeSource::Prepared(file.source.clone());
            request.volumes.push(volumes::at(source, &file.container_path, file.read_only)?);
        }
        for mount in &spec.mounts {
            let source = match mount.is_host_path {
                true => VolumeSource::ExistingHost(mount.source.clone()),
                false => VolumeSource::Prepared(mount.source.clone()),
            };
            request.volumes.push(volumes::at(source, &mount.container_path, mount.read_only)?);
        }
        options::apply_labels(&mut request, &spec.labels)?;
        if request.volumes.len() > VOLUMES_MAX {
            return Err(format!("a container can mount at most {VOLUMES_MAX} volumes"));
        }
        let needs_image = request.user.is_some()
            || request.working_directory.is_some()
            || request.entrypoint.is_some()
            || request.read_only_root
            || request.init
            || !request.groups.is_empty()
            || !request.devices.is_empty();
        if needs_image && request.image.is_none() {
            return Err(
                "the options user, group-add, workdir, entrypoint, init, read-only and device need an image"
                    .to_owned(),
            );
        }
        request.hostname.as_deref().map(options::word).transpose()?;
        Ok(request)
    }

    fn read(&mut self, info: &v1::ContainerInfo, spec: &LaunchSpec) -> Result<(), String> {
        let docker = info.docker.as_ref().filter(|_| info.r#type() == Type::Docker);
        if docker.is_none() && info.r#type() == Type::Docker {
            return Err("a container of type DOCKER needs 'docker'".to_owned());
        }
        self.image = info.mesos.as_ref().and_then(|it| it.image.as_ref()).map(image).transpose()?;
        self.network = network(info, docker, spec)?;
        self.hostname.clone_from(&info.hostname);
        self.linux = info.linux_info.clone().unwrap_or_default();
        self.rlimits = info.rlimit_info.clone().unwrap_or_default().rlimits;
        self.terminal = info.tty_info.as_ref().map(TerminalSize::from);
        if self.linux.shm_size.is_some() && self.linux.ipc_mode() != IpcMode::Private {
            return Err("shm_size needs the IPC mode PRIVATE".to_owned());
        }
        self.shm_bytes =
            self.linux.shm_size.filter(|size| *size > 0).map(|size| u64::from(size) << 20);
        for volume in &info.volumes {
            let source = match &volume.image {
                Some(it) => VolumeSource::Image(Box::new(image(it)?)),
                None => volumes::source(volume, spec)?,
            };
            self.volumes.push(volumes::at(
                source,
                volume.container_path(),
                volume.mode() == v1::volume::Mode::Ro,
            )?);
        }
        docker.map_or(Ok(()), |docker| self.read_docker(docker, info))
    }

    fn read_docker(&mut self, docker: &DockerInfo, info: &v1::ContainerInfo) -> Result<(), String> {
        if docker.privileged() || docker.volume_driver.is_some() {
            return Err("privileged containers and volume drivers need a Docker daemon".to_owned());
        }
        self.is_docker = true;
        self.image = Some(docker_image(docker, info)?);
        docker.parameters.iter().try_for_each(|it| {
            options::apply(self, it.key(), it.value())
                .map_err(|why| format!("parameter {:?}: {why}", it.key()))
        })
    }
}

impl Network {
    /// `None` if it names no network.
    pub(crate) fn wish(&self) -> Option<Wish> {
        let Self::Named { names, address, ports } = self else { return None };
        let port = |it: &PortMapping| networks::PortMapping {
            host_port: it.host.into(),
            container_port: it.container.into(),
            udp: it.udp,
        };
        let ports = ports.iter().map(port).collect();
        Some(Wish { networks: names.clone(), address: *address, ports, hostname: None })
    }
}

/// The networks and ports of a container that another runtime starts. The rest of it isn't checked.
///
/// # Errors
/// For the user.
pub fn wish_of(spec: &LaunchSpec) -> Result<Wish, String> {
    let read = spec.info.as_ref().map(|info| network(info, info.docker.as_ref(), spec));
    Ok(read.transpose()?.and_then(|it| it.wish()).unwrap_or_default())
}

/// The images of a container and of its volumes. The rest of `info` isn't checked.
///
/// # Errors
/// For the user.
pub(crate) fn images_of(info: &v1::ContainerInfo) -> Result<Vec<PullRequest>, String> {
    let own = match info.docker.as_ref().filter(|_| info.r#type() == Type::Docker) {
        Some(docker) => Some(docker_image(docker, info)),
        None => info.mesos.as_ref().and_then(|it| it.image.as_ref()).map(image),
    };
    let of_volumes = info.volumes.iter().filter_map(|volume| volume.image.as_ref()).map(image);
    own.into_iter().chain(of_volumes).collect()
}

fn docker_image(docker: &DockerInfo, info: &v1::ContainerInfo) -> Result<PullRequest, String> {
    let name = ImageName::parse(docker.image())?;
    let force = docker.force_pull_image();
    let credentials = Credentials::of_container(info)?;
    let mut image = PullRequest { name, platform: None, credentials, force, is_confined: false };
    for parameter in &docker.parameters {
        options::choose_image(&mut image, parameter.key(), parameter.value())
            .map_err(|why| format!("parameter {:?}: {why}", parameter.key()))?;
    }
    Ok(image)
}

fn image(image: &v1::Image) -> Result<PullRequest, String> {
    let docker = image.docker.as_ref().filter(|_| image.r#type() == v1::image::Type::Docker);
    let docker = docker.ok_or("only images of type DOCKER are supported")?;
    let name = ImageName::parse(docker.name())?;
    let credentials = match &docker.config {
        Some(secret) => Some(Credentials::of_secret(secret)?),
        None => docker
            .credential
            .as_ref()
            .map(|it| Credentials::of_user(&name, it.principal(), it.secret())),
    };
    Ok(PullRequest {
        name,
        platform: None,
        credentials,
        force: !image.cached(),
        is_confined: false,
    })
}

fn network(
    info: &v1::ContainerInfo,
    docker: Option<&DockerInfo>,
    spec: &LaunchSpec,
) -> Result<Network, String> {
    let asked =
        || info.network_infos.iter().filter(|it| it.name.is_some() || !it.port_mappings.is_empty());
    let of_docker = docker.iter().flat_map(|it| &it.port_mappings);
    let mut mappings: Vec<_> =
        of_docker.map(|it| (it.host_port(), it.container_port(), it.protocol())).collect();
    let mut names = match (docker.map(DockerInfo::network), asked().next()) {
        (Some(DockerNetwork::Host | DockerNetwork::None), _) if !mappings.is_empty() => {
            return Err(
                "Port mappings are only supported for bridge and user-defined networks".to_owned()
            );
        }
        (Some(DockerNetwork::Host), _) | (None, None) => return Ok(Network::Inherited),
        (Some(DockerNetwork::None), _) => return Ok(Network::LoopbackOnly),
        (Some(DockerNetwork::Bridge), _) => asked().map(|_| DEFAULT_BRIDGE).collect(),
        _ => Vec::from_iter(asked().map(|it| it.name.as_deref().unwrap_or(DEFAULT_BRIDGE))),
    };
    if names.is_empty() {
        names.push(DEFAULT_BRIDGE);
    }
    if mappings.is_empty() {
        mappings.extend(
            asked()
                .flat_map(|it| &it.port_mappings)
                .map(|it| (it.host_port(), it.container_port(), it.protocol())),
        );
    }
    if mappings.len() > PORTS_MAX {
        return Err(format!("a container can publish at most {PORTS_MAX} ports"));
    }
    let address = asked().flat_map(|it| &it.ip_addresses).find_map(|it| it.ip_address.as_ref());
    Ok(Network::Named {
        names: names.into_iter().map(str::to_owned).collect(),
        address: address
            .map(|it| it.parse().map_err(|_| format!("{it:?} is not an IPv4 address")))
            .transpose()?,
        ports: mappings.into_iter().map(|it| port_mapping(it, spec)).collect::<Result<_, _>>()?,
    })
}

fn port_mapping(
    (host, container, protocol): (u32, u32, &str),
    spec: &LaunchSpec,
) -> Result<PortMapping, String> {
    // The task that owned the port of a running executor may have ended.
    if spec.exec().is_none() && !spec.ports.has(host.into()) {
        return Err(format!("Port [{host}] not included in resources"));
    }
    let port = |number: u32| {
        u16::try_from(number)
            .ok()
            .filter(|it| *it > 0)
            .ok_or_else(|| format!("{number} is not a port"))
    };
    let udp = match &*protocol.to_ascii_lowercase() {
        "" | "tcp" => false,
        "udp" => true,
        other => return Err(format!("the protocol {other:?} is neither tcp nor udp")),
    };
    Ok(PortMapping { host: port(host)?, container: port(container)?, udp })
}
