//! The container, the networks and the ports of an app, which depend on each other.
//!
//! Three generations of fields say the same: `container.docker.network` with `portMappings` beside
//! it, `ipAddress` with `discovery.ports`, and `networks` with `container.portMappings`. The older
//! ones are translated to the last. Ports that don't fit the network are dropped without a word,
//! since clients send back what they read and change only one of both.

use std::collections::BTreeSet;

use meros_marathon_core::apps::{
    Container, ContainerNetwork, Engine, Networking, PortDefinition, PortMapping, RunSpec,
};
use meros_objects::kinds::network::DEFAULT_NETWORK;
use meros_proto::labels::CLUSTER_NETWORK;
use meros_service::Objects;
use meros_service::json::Faults;

use super::AppDefaults;
use crate::api::model::app::AppBody;
use crate::api::model::container::ContainerBody;
use crate::api::model::network::{DockerNetwork, IpAddressBody, NetworkBody, NetworkMode};

/// Translates the older forms of networks and port mappings.
pub(super) fn translate(body: &mut AppBody, defaults: &AppDefaults<'_>, faults: &mut Faults) {
    let older = body.container.as_mut().and_then(|container| container.docker_network.take());
    let ip_address = body.ip_address.take();
    if body.networks.as_ref().is_some_and(|networks| !networks.is_empty()) {
        if older.is_some() {
            faults.add("/", "must not specify both container.docker.network and networks");
        }
        if ip_address.is_some() {
            faults.add("/", "must not specify both networks and ipAddress");
        }
    }
    if older == Some(DockerNetwork::None) {
        faults.add("/container/docker/network", "unsupported docker network type NONE");
    }
    if let Some(mode) = mode_of(older, ip_address.as_ref(), defaults) {
        let (name, labels) = match &ip_address {
            Some(ip) if mode != NetworkMode::Host => (ip.network_name.clone(), ip.labels.clone()),
            _ => Default::default(),
        };
        let name = name.filter(|_| mode == NetworkMode::Container);
        body.networks = Some(vec![NetworkBody { mode, name, labels, is_automatic: false }]);
    }
    if let Some(container) = &mut body.container {
        merge_port_mappings(container, faults);
    }
    if let Some(ip_address) = ip_address {
        take_discovery(body, ip_address, faults);
    }
}

/// The network that the older fields ask for.
fn mode_of(
    docker: Option<DockerNetwork>,
    ip_address: Option<&IpAddressBody>,
    defaults: &AppDefaults<'_>,
) -> Option<NetworkMode> {
    match docker {
        Some(DockerNetwork::Host | DockerNetwork::None) => Some(NetworkMode::Host),
        Some(DockerNetwork::Bridge) => Some(NetworkMode::Bridge),
        Some(DockerNetwork::User) => Some(NetworkMode::Container),
        None => ip_address.map(|ip| match ip.network_name.as_deref() {
            Some(name) if name == defaults.bridge_name => NetworkMode::Bridge,
            _ => NetworkMode::Container,
        }),
    }
}

/// Port mappings stand in the container, and stood in its `docker` before.
fn merge_port_mappings(container: &mut ContainerBody, faults: &mut Faults) {
    let Some(older) = container.docker_port_mappings.take() else { return };
    match &container.port_mappings {
        Some(mappings) if !mappings.is_empty() => {
            if !older.is_empty() && older != *mappings {
                let message = "cannot specify both portMappings and docker.portMappings";
                faults.add("/container/portMappings", message);
            }
        }
        _ => container.port_mappings = Some(older),
    }
}

/// Ports of a task with an address of its own are port mappings without a port of the agent.
fn take_discovery(body: &mut AppBody, ip_address: IpAddressBody, faults: &mut Faults) {
    if body.port_definitions.as_ref().is_some_and(|ports| !ports.is_empty()) {
        faults.add("/", "cannot specify both an IP address and port");
    }
    let container = body.container.get_or_insert_with(ContainerBody::default);
    // Marathon 1.4 and earlier show an empty list for every app with an address.
    let Some(ports) = ip_address.ports.filter(|ports| !ports.is_empty()) else { return };
    if container.docker.is_some() {
        let message = "ipAddress/discovery is not allowed for Docker containers";
        faults.add("/ipAddress", message);
    } else if container.port_mappings.is_some() {
        let message = "container.portMappings and ipAddress.discovery.ports must not both be set";
        faults.add("/ipAddress/discovery/ports", message);
    } else {
        container.port_mappings = Some(ports);
    }
}

/// Where an app's tasks run and how they are reached.
pub(super) struct Surroundings {
    pub(super) container: Option<Container>,
    pub(super) networking: Networking,
    pub(super) ports: Vec<PortDefinition>,
}

impl Surroundings {
    /// Those of `base` with what `body` says of them. `None`: it can't be done, which is noted.
    pub(super) fn of(
        base: &RunSpec,
        body: &mut AppBody,
        defaults: &AppDefaults<'_>,
        faults: &mut Faults,
    ) -> Option<Self> {
        let container = body.container.take();
        let unsupported = container.as_ref().map_or(&[][..], |container| &container.unsupported);
        unsupported.iter().for_each(|part| part.note(faults));
        let is_supported = unsupported.is_empty();
        let networking = match body.networks.take() {
            Some(networks) => networking(networks, defaults, faults),
            None => Some(base.networking.clone()),
        };
        let networking = networking.filter(|_| is_supported)?;
        let ports = body.port_definitions.take();
        if networking.is_host() {
            let container = match container {
                Some(body) => Some(body.into()),
                None => base.container.clone(),
            };
            let before = base.networking.is_host().then(|| base.ports.clone());
            return Some(Self {
                container: container.map(|own| Container { port_mappings: Vec::new(), ..own }),
                networking,
                ports: ports.or(before).unwrap_or_else(|| vec![PortDefinition::implied()]),
            });
        }
        let (container, mappings) = match (container, &base.container) {
            (Some(mut body), _) => {
                let mappings = body.port_mappings.take();
                (Container::from(body), mappings)
            }
            (None, Some(own)) => {
                let mappings = (!base.networking.is_host()).then(|| own.port_mappings.clone());
                (own.clone(), mappings)
            }
            (None, None) => (Container::plain(), None),
        };
        let declared = ports.map_or(0, |ports| ports.len());
        let port_mappings = complete(mappings, declared, &networking);
        let container = Some(Container { port_mappings, ..container });
        Some(Self { container, networking, ports: Vec::new() })
    }
}

/// Port mappings with what is left out of them. Where there are more port definitions, which other
/// networks than the host's don't have, each of these gets a mapping too.
fn complete(
    mappings: Option<Vec<PortMapping>>,
    declared: usize,
    networking: &Networking,
) -> Vec<PortMapping> {
    let mut mappings = mappings.unwrap_or_else(|| vec![PortMapping::implied()]);
    if mappings.len() < declared {
        mappings.resize(declared, PortMapping::unnamed());
    }
    if let Networking::Bridge { .. } = networking {
        for mapping in &mut mappings {
            mapping.host_port.get_or_insert(0);
        }
    }
    mappings
}

/// What `container/auto` stands for. An app that is on the bridge or in the default network stays there, so sending its
/// file again restarts nothing.
pub(crate) fn automatic(defaults: &AppDefaults<'_>, existing: Option<&RunSpec>) -> Networking {
    let in_cluster = cluster_default();
    let has_pool = |objects: &Objects| objects.read(|it| it.table().pools().next().is_some());
    match existing.map(|it| &it.networking) {
        Some(kept) if *kept == in_cluster || matches!(kept, Networking::Bridge { .. }) => {
            kept.clone()
        }
        _ if defaults.objects.is_some_and(has_pool) => in_cluster,
        _ => Networking::Bridge { labels: [].into() },
    }
}

/// Such an app stays there if its file names no network, also once its namespace may use the host's.
pub(crate) fn is_in_cluster_default(existing: Option<&RunSpec>) -> bool {
    existing.is_some_and(|it| it.networking == cluster_default())
}

fn cluster_default() -> Networking {
    let labels = [(CLUSTER_NETWORK.to_owned(), "true".to_owned())].into();

    Networking::Container(vec![ContainerNetwork { name: DEFAULT_NETWORK.to_owned(), labels }])
}

/// Reads the networks of an app; none is the host's. Noted where they contradict each other.
pub(crate) fn networking(
    networks: Vec<NetworkBody>,
    defaults: &AppDefaults<'_>,
    faults: &mut Faults,
) -> Option<Networking> {
    let has = |mode| networks.iter().any(|network| network.mode == mode);
    let is_named = |network: &NetworkBody| network.name.is_some();
    let mut names = BTreeSet::new();
    let mut problems = Vec::new();
    for network in &networks {
        match network.mode {
            NetworkMode::Host if is_named(network) || !network.labels.is_empty() => {
                problems.push("Host networks may not have names or labels");
            }
            NetworkMode::Bridge if is_named(network) => {
                problems.push("Bridge networks may not have names");
            }
            NetworkMode::Container if !names.insert(&network.name) => {
                problems.push("Duplicate networks are not allowed");
            }
            NetworkMode::Container if !is_named(network) && defaults.network_name.is_none() => {
                problems.push("Network name must be specified when container network is selected.");
            }
            _ => {}
        }
    }
    if networks.len() > 1 && (has(NetworkMode::Host) || has(NetworkMode::Bridge)) {
        problems.push(
            "May specify a single host network, single bridge network, or else 1-to-n container \
             networks",
        );
    }
    problems.iter().for_each(|problem| faults.add("/networks", *problem));
    if !problems.is_empty() {
        return None;
    }
    if has(NetworkMode::Container) {
        let named = |network: NetworkBody| {
            let name = network.name.or_else(|| defaults.network_name.map(str::to_owned))?;
            Some(ContainerNetwork { name, labels: network.labels })
        };
        return networks.into_iter().map(named).collect::<Option<_>>().map(Networking::Container);
    }
    let bridge = networks.into_iter().find(|network| network.mode == NetworkMode::Bridge);
    Some(bridge.map_or(Networking::Host, |bridge| Networking::Bridge { labels: bridge.labels }))
}

impl From<ContainerBody> for Container {
    fn from(body: ContainerBody) -> Self {
        Self {
            engine: body
                .docker
                .map(Engine::Docker)
                .or(body.image.map(Engine::MesosImage))
                .unwrap_or(Engine::Mesos),
            volumes: body.volumes,
            ipc: body.linux.ipc,
            seccomp: body.linux.seccomp,
            port_mappings: body.port_mappings.unwrap_or_default(),
        }
    }
}
