//! Members that a Docker daemon runs. The daemon gives them an empty network namespace, and we connect it.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::sync::Mutex;

use meros_agent_members::{Networks, Place, Wish};
use meros_plugin_api::cluster_networks::{ClusterNetworks, GATE};
use meros_plugin_api::container_runtime::{
    BoxFuture, ContainerLaunch, PersistentVolume, VolumeKind,
};
use meros_proto::ids::ContainerId;
use meros_proto::v1;
use meros_proto::v1::container_info::docker_info::Network;
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::sync::lock;

use crate::containerizer::{InitProgram, LaunchSpec, default_hostname, wish_of};
use crate::names::add_resolver;
use crate::transfer::Process;

/// Options that only a network of the daemon can have.
const DAEMONS_OPTIONS: [&str; 9] = [
    "publish",
    "publish-all",
    "link",
    "ip",
    "ip6",
    "link-local-ip",
    "mac-address",
    "net-alias",
    "network-alias",
];

#[derive(Debug)]
pub struct DaemonNetworks {
    pub networks: Networks,
    /// The program that is mounted as [`GATE`].
    gate: PathBuf,
    /// Launches that name networks, as they were before the daemon's DNS server was added.
    announced: Mutex<HashMap<ContainerId, LaunchSpec>>,
}

impl DaemonNetworks {
    /// Blocks.
    pub fn new(networks: Networks, gate: PathBuf) -> io::Result<Self> {
        InitProgram::default().install(&gate)?;
        Ok(Self { networks, gate, announced: Mutex::default() })
    }

    /// Precedes the launch.
    pub fn announce(&self, spec: &LaunchSpec) {
        let docker = spec.info.as_ref().and_then(|it| it.docker.as_ref());
        let is_named = docker.is_some_and(|it| {
            it.network() == Network::User && parameter(it, &["net", "network"]).is_none()
        });
        if is_named && spec.applicant.is_some() {
            lock(&self.announced).insert(spec.container.clone(), spec.clone());
        }
    }

    /// A container of any runtime has ended.
    pub fn release(&self, container: &ContainerId) {
        lock(&self.announced).remove(container);
        self.networks.release(container);
    }

    async fn admit(
        &self,
        launch: &mut ContainerLaunch,
        of_daemon: &[String],
    ) -> Result<bool, String> {
        let Some(spec) = lock(&self.announced).remove(&launch.container) else { return Ok(false) };
        let (Some(applicant), Some(mut info)) = (&spec.applicant, spec.info.clone()) else {
            return Ok(false);
        };
        let has = |name: &str| of_daemon.iter().any(|it| it == name);
        let names = Vec::from_iter(info.network_infos.iter().filter_map(|it| it.name.clone()));
        let only_names = Wish { networks: names, ..Wish::default() };
        // The daemon takes ports and options that we don't.
        if applicant.member(only_names, has)?.is_none() {
            return Ok(false);
        }
        let (mut wish, docker) = (wish_of(&spec)?, info.docker.get_or_insert_default());
        if let Some(option) = parameter(docker, &DAEMONS_OPTIONS) {
            return Err(format!(
                "the option {} needs a network of the Docker daemon",
                option.key()
            ));
        }
        let given = parameter(docker, &["hostname"]).and_then(|it| it.value.clone());
        let has_own = parameter(docker, &["uts"]).is_none();
        let default = has_own.then(|| default_hostname(&spec.container).to_owned());
        wish.hostname = given.or(info.hostname.take()).or(default);
        info.hostname.clone_from(&wish.hostname);
        let attached = self.networks.attach(&spec.container, (applicant, wish), has).await?;
        let Some(attachment) = attached else { return Ok(false) };
        launch.info = without_network(*info, attachment.place, &spec.search_domains);
        let (directory, container_path) = (self.gate.clone(), GATE.into());
        launch.volumes.push(PersistentVolume {
            directory,
            container_path,
            read_only: true,
            kind: VolumeKind::Agent,
        });
        Ok(true)
    }
}

impl ClusterNetworks for DaemonNetworks {
    fn join<'a>(
        &'a self,
        launch: &'a mut ContainerLaunch,
        of_daemon: &'a [String],
    ) -> BoxFuture<'a, Result<bool, String>> {
        Box::pin(self.admit(launch, of_daemon))
    }

    fn connect<'a>(
        &'a self,
        container: &'a ContainerId,
        pid: i32,
    ) -> BoxFuture<'a, Result<Option<IpAddr>, String>> {
        Box::pin(async move {
            let Some(address) = self.networks.address_of(container) else { return Ok(None) };
            let (networks, container) = (self.networks.clone(), container.clone());
            let connecting = spawn_blocking(move || connect(&networks, &container, pid, address));
            let connected = connecting.await.unwrap_or_else(|panic| Err(io::Error::other(panic)));
            connected.map(|()| Some(address.into())).map_err(|error| error.to_string())
        })
    }
}

fn connect(
    networks: &Networks,
    container: &ContainerId,
    pid: i32,
    address: Ipv4Addr,
) -> io::Result<()> {
    let process = Process::open(pid)?;
    let is_default = |line: &str| line.split_whitespace().nth(1) == Some("00000000");
    let has_route = process.read("net/route")?.lines().any(is_default);
    let is_at_gate = process.read("cmdline")?.contains(GATE);
    // Past the gate its routes are its own business, and a new link would end its connections.
    if process.read("net/dev")?.contains("eth0:") && (has_route || !is_at_gate) {
        return Ok(());
    }
    process.check_is_in(container)?;
    let namespace = process.own_namespace("net")?;
    let namespace = namespace.ok_or_else(|| io::Error::other("it is in the host's network"))?;
    networks.connect(address, namespace.as_fd())
}

/// The daemon still writes `hostname`, `hosts` and `resolv.conf`.
fn without_network(
    mut info: v1::ContainerInfo,
    place: Place,
    domains: &[String],
) -> v1::ContainerInfo {
    info.network_infos.clear();
    let docker = info.docker.get_or_insert_default();
    docker.set_network(Network::None);
    docker.port_mappings.clear();
    for it in docker.parameters.iter_mut().filter(|it| it.key() == "add-host") {
        if let Some(name) = it.value().strip_suffix("host-gateway") {
            it.value = Some(format!("{name}{}", place.gateway));
        }
    }
    if let Some(hostname) = &info.hostname {
        let domain =
            parameter(docker, &["domainname"]).map(|it| format!("{hostname}.{}", it.value()));
        for name in domain.iter().chain([hostname]) {
            let value = Some(format!("{name}:{}", place.address));
            docker.parameters.push(v1::Parameter { key: Some("add-host".into()), value });
        }
    }
    if let Some(server) = place.name_server.filter(|_| parameter(docker, &["dns"]).is_none()) {
        add_resolver(docker, server, domains);
    }
    info
}

/// The last one with one of these keys.
fn parameter<'a>(
    docker: &'a v1::container_info::DockerInfo,
    keys: &[&str],
) -> Option<&'a v1::Parameter> {
    docker.parameters.iter().rfind(|it| keys.contains(&it.key()))
}
