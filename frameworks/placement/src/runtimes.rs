//! What an agent's container runtimes can do, and what a task needs of them.
//!
//! An agent is ruled out only where a launch is certain to fail. One that has said nothing is never ruled out.

use std::collections::BTreeSet;
use std::sync::Arc;

use meros_namespaces::{Abilities, CLUSTER_NETWORK};
use meros_proto::abilities::Ability;
use meros_proto::containers::{DEFAULT_BRIDGE, RuntimeKind};
use meros_proto::image_name::ImageName;
use meros_proto::root_options::RootOption;
use meros_proto::v1::container_info::Type;
use meros_proto::versions::DOCKER_DOWN;
use meros_proto::{docker_options, labels, v1};
use meros_secrets::places;
use meros_volumes::{csi, is_reference};

use crate::daemon::{DaemonNeeds, Inventory};
use crate::privileges;

const ROOT: &str = "root";

/// What an agent says of its runtimes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Runtimes {
    csi_nodes: Vec<csi::Node>,
    for_namespaces: Abilities,
    has_built_in: bool,
    /// The built-in runtime has images, mounts and networks.
    has_images: bool,
    has_gpus: bool,
    has_daemon: bool,
    is_daemon_down: bool,
    is_disk_low: bool,
    architecture: Option<String>,
    /// Why it lacks images.
    obstacle: Option<String>,
    /// The cgroup controllers that the built-in runtime can't use.
    lacking: Vec<String>,
    /// The built-in runtime's, if the agent has named them.
    networks: Option<Vec<String>>,
    /// Those of them that are CNI's.
    cni_networks: Vec<String>,
    /// The CNI networks of all agents. Such a name doesn't mean a network of the cluster.
    all_cni_networks: Arc<BTreeSet<String>>,
    /// Both runtimes can join networks of any name.
    has_cluster_network: bool,
    /// Why they can't at the moment.
    network_outage: Option<String>,
    inventory: Inventory,
    /// What Docker containers may not have.
    forbidden: Vec<String>,
    /// The options that the built-in runtime keeps from other users than root.
    root_only: Vec<String>,
    /// The other users that may have `userns=host`. `None`: their list is too long to be sent.
    trusted_users: Option<Vec<String>>,
    /// The user of tasks that name none, if it is known.
    default_user: Option<String>,
}

/// What a task needs. The default is that of a plain command.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RuntimeNeeds {
    is_docker: bool,
    /// Its namespace confines it, and lets it use these networks of hosts.
    confined_to: Option<BTreeSet<String>>,
    has_namespaces: bool,
    has_gpus: bool,
    architecture: Option<String>,
    /// Why the built-in runtime can't run it.
    built_in_refusal: Option<String>,
    /// Why a Docker daemon can't.
    daemon_refusal: Option<String>,
    of_daemon: DaemonNeeds,
    /// The cgroup controllers that its options need in the built-in runtime.
    controllers: BTreeSet<&'static str>,
    networks: Vec<String>,
    /// A label says that its network is the cluster's. A Docker daemon would take `default` for its bridge.
    means_cluster_network: bool,
    /// What it has of the things that an operator can forbid to Docker containers.
    privileges: BTreeSet<&'static str>,
    /// Its options that may need root, each with the user that its task names.
    root_options: BTreeSet<(RootOption, Option<String>)>,
}

impl Runtimes {
    /// Reads `Agent.runtimes` of the master's feed. `None`: the agent has said nothing.
    pub fn parse(entries: &[String]) -> Option<Self> {
        let has = |name: &str| entries.iter().any(|it| it == name);
        let value = |it: Ability| it.text_in(entries).map(str::to_owned);
        let list = |it: Ability| it.list_in(entries).map(|all| all.map(str::to_owned).collect());
        (!entries.is_empty()).then(|| Self {
            csi_nodes: entries.iter().filter_map(|it| csi::Node::parse(it)).collect(),
            for_namespaces: Abilities::of(entries),
            has_built_in: has(Ability::Commands.name()),
            has_images: has(Ability::Images.name()),
            has_gpus: has(Ability::Gpus.name()),
            has_daemon: has(Ability::Docker.name()),
            is_daemon_down: has(DOCKER_DOWN),
            is_disk_low: has(Ability::DiskLow.name()),
            architecture: value(Ability::Arch),
            obstacle: value(Ability::Obstacle),
            lacking: list(Ability::Lacks).unwrap_or_default(),
            networks: list(Ability::Networks),
            cni_networks: list(Ability::CniNetworks).unwrap_or_default(),
            all_cni_networks: Arc::default(),
            has_cluster_network: has(CLUSTER_NETWORK),
            network_outage: value(Ability::NetworkOutage),
            forbidden: list(Ability::Forbids).unwrap_or_default(),
            inventory: Inventory::parse(entries),
            root_only: list(Ability::RootOnly).unwrap_or_default(),
            trusted_users: list(Ability::TrustedUsers),
            default_user: None,
        })
    }

    /// Whether one of its disks is nearly full.
    pub fn is_disk_low(&self) -> bool {
        self.is_disk_low
    }

    /// Whether Docker containers run in a daemon there, and not in the built-in runtime.
    pub fn has_daemon(&self) -> bool {
        self.has_daemon
    }

    /// What the agent can do for confined tasks.
    pub fn for_namespaces(&self) -> Abilities {
        self.for_namespaces
    }

    /// As images name it.
    pub fn architecture(&self) -> Option<&str> {
        self.architecture.as_deref()
    }

    /// The agent's own.
    pub fn cni_networks(&self) -> &[String] {
        &self.cni_networks
    }

    /// Its CSI drivers that work.
    pub fn csi_nodes(&self) -> &[csi::Node] {
        &self.csi_nodes
    }

    /// What [`RuntimeNeeds`] depend on, and many agents have in common. A CSI topology may differ on each.
    pub fn without_csi(self: Arc<Self>) -> Arc<Self> {
        match self.csi_nodes.is_empty() {
            true => self,
            false => Arc::new(Self { csi_nodes: Vec::new(), ..Self::clone(&self) }),
        }
    }

    /// Names the CNI networks of all agents.
    pub fn set_all_cni_networks(&mut self, all: &Arc<BTreeSet<String>>) {
        self.all_cni_networks = Arc::clone(all);
    }

    /// Names the framework's user, as which tasks run that have none of their own.
    pub fn set_default_user(&mut self, user: &str) {
        self.default_user = Some(user.to_owned());
    }
}

impl RuntimeNeeds {
    /// Those of a task with this container and these labels.
    pub fn of<'a>(
        container: Option<&v1::ContainerInfo>,
        labels: impl IntoIterator<Item = (&'a String, &'a String)>,
    ) -> Self {
        let mut needs = container.map(Self::of_container).unwrap_or_default();
        // A daemon passes over them.
        for (key, values) in labels {
            let Some(option) = labels::container_option(key) else { continue };
            values.split_whitespace().for_each(|value| needs.add_built_in_option(&option, value));
        }
        needs
    }

    /// The same with GPUs.
    #[must_use]
    pub fn with_gpus(self) -> Self {
        Self { has_gpus: true, ..self }
    }

    /// The same for a task that names `user`. A user that was named before stays.
    #[must_use]
    pub fn run_as(mut self, user: Option<&str>) -> Self {
        let named = |(option, own): (_, Option<String>)| (option, own.or(user.map(str::to_owned)));
        self.root_options = self.root_options.into_iter().map(named).collect();
        self
    }

    /// The same with a secret that its container doesn't show. A file has to be mounted.
    #[must_use]
    pub fn with_secret(self, is_file: bool) -> Self {
        Self { has_namespaces: self.has_namespaces || is_file, ..self }
    }

    /// The same with a volume of the cluster at this path.
    #[must_use]
    pub fn with_volume(self, path: &str) -> Self {
        let has_namespaces = self.has_namespaces || path.starts_with('/');
        Self { has_namespaces, ..self }
    }

    /// The same for a task that its namespace confines, and lets use these networks of hosts. `None`: it doesn't.
    #[must_use]
    pub fn confined(self, networks: Option<&BTreeSet<String>>) -> Self {
        Self { confined_to: networks.cloned(), ..self }
    }

    /// Those of two tasks of a group.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self {
            has_namespaces: self.has_namespaces || other.has_namespaces,
            has_gpus: self.has_gpus || other.has_gpus,
            architecture: self.architecture.or(other.architecture),
            built_in_refusal: self.built_in_refusal.or(other.built_in_refusal),
            controllers: &self.controllers | &other.controllers,
            root_options: &self.root_options | &other.root_options,
            ..self
        }
    }

    /// Why an agent with these runtimes can't run the task.
    pub fn refusal(&self, runtimes: &Runtimes) -> Option<String> {
        if let Some(why) =
            runtimes.for_namespaces.refusal(self.is_docker).filter(|_| self.confined_to.is_some())
        {
            return Some(why.to_owned());
        }
        if self.is_docker && runtimes.has_daemon {
            let forbidden = || privileges::refusal(&self.privileges, &runtimes.forbidden);
            let network = || self.cluster_network_refusal(runtimes, self.means_cluster_network);
            let may_be_of_cluster =
                runtimes.has_cluster_network && self.cni_network(runtimes).is_none();
            let lack = || self.of_daemon.refusal(&runtimes.inventory, may_be_of_cluster);
            return self.daemon_refusal.clone().or_else(forbidden).or_else(network).or_else(lack);
        }
        if !self.is_docker && !runtimes.has_built_in {
            return Some("it isn't a Docker container, and the agent runs only those".to_owned());
        }
        if self.has_gpus && !runtimes.has_gpus {
            return Some("the agent has no CDI file with GPUs".to_owned());
        }
        if self.has_namespaces && !runtimes.has_images {
            let what = match self.is_docker {
                true => "it needs Docker or namespaces, and the agent has neither",
                false => "it needs namespaces, and the agent has none",
            };
            return Some(
                runtimes.obstacle.iter().fold(what.to_owned(), |all, why| all + ": " + why),
            );
        }
        let foreign = self.architecture.as_deref().zip(runtimes.architecture.as_deref());
        let foreign =
            foreign.filter(|it| it.0 != it.1 && ![("386", "amd64"), ("arm", "arm64")].contains(it));
        let foreign =
            foreign.map(|(wanted, own)| format!("it is for {wanted}, and the agent has {own}"));
        let refusal = self.built_in_refusal.clone().or(foreign);
        refusal.or_else(|| self.lack_in(runtimes)).or_else(|| self.missing_right(runtimes))
    }

    /// Why an agent that can run the task shouldn't get it at the moment.
    pub fn outage<'a>(&self, runtimes: &'a Runtimes) -> Option<&'a str> {
        let of_network = runtimes.network_outage.as_deref().filter(|_| self.is_member(runtimes));
        (self.is_docker && runtimes.is_daemon_down)
            .then_some("Docker doesn't answer there")
            .or(of_network)
    }

    /// Whether the task is sure to join the cluster's networks on this agent.
    fn is_member(&self, runtimes: &Runtimes) -> bool {
        match &self.networks[..] {
            [] => false,
            _ if self.cni_network(runtimes).is_some() => false,
            [_] if self.is_docker && runtimes.has_daemon => {
                self.means_cluster_network || self.of_daemon.lacks_network(&runtimes.inventory)
            }
            [name] if runtimes.cni_networks.contains(name) => true,
            [name] => runtimes.networks.as_ref().is_some_and(|known| !known.contains(name)),
            _ => true,
        }
    }

    fn missing_right(&self, runtimes: &Runtimes) -> Option<String> {
        self.root_options.iter().find_map(|(option, user)| {
            let trusted = match (option, &runtimes.trusted_users) {
                (RootOption::Userns, Some(users)) => &users[..],
                (RootOption::Userns, None) => return None,
                _ => &[],
            };
            let user = user.as_ref().or(runtimes.default_user.as_ref())?;
            let is_kept = runtimes.root_only.iter().any(|it| it == option.name());
            (is_kept && user != ROOT && !trusted.contains(user)).then(|| option.refusal(user))
        })
    }

    fn lack_in(&self, runtimes: &Runtimes) -> Option<String> {
        if let Some(name) =
            runtimes.lacking.iter().find(|it| self.controllers.contains(it.as_str()))
        {
            return Some(format!(
                "it needs the cgroup controller {name}, which the agent can't use"
            ));
        }
        if self.cni_network(runtimes).is_some() {
            return self.cni_refusal(runtimes);
        }
        let first = self.networks.first().zip(runtimes.networks.as_ref());
        let is_unknown = first
            .is_some_and(|(it, known)| !known.contains(it) || runtimes.cni_networks.contains(it));
        self.cluster_network_refusal(runtimes, is_unknown)
    }

    /// The first of its names that means a CNI network.
    fn cni_network(&self, runtimes: &Runtimes) -> Option<&String> {
        let mut names = self.networks.iter().filter(|_| !self.means_cluster_network);
        names.find(|it| {
            (runtimes.all_cni_networks.contains(*it) || runtimes.cni_networks.contains(*it))
                && self.confined_to.as_ref().is_none_or(|granted| granted.contains(*it))
        })
    }

    /// A single network may also be a bridge of the agent.
    fn cni_refusal(&self, runtimes: &Runtimes) -> Option<String> {
        let all = runtimes.networks.as_ref()?;
        let known = if self.networks.len() == 1 { all } else { &runtimes.cni_networks };
        let name = self.networks.iter().find(|it| !known.contains(*it))?;
        Some(match self.networks.len() == 1 || runtimes.all_cni_networks.contains(name) {
            true => format!("the agent has no CNI network '{name:.60}'"),
            false => format!("'{name:.60}' is no CNI network, and can't be combined with one"),
        })
    }

    /// `is_unknown`: the runtime has no network of its own with the task's name.
    fn cluster_network_refusal(&self, runtimes: &Runtimes, is_unknown: bool) -> Option<String> {
        match &self.networks[..] {
            _ if runtimes.has_cluster_network => None,
            [] => None,
            [name] => is_unknown.then(|| {
                format!(
                    "the network '{name:.60}' isn't in the agent's --container-networks, and the \
                     agent has no working --cluster-network"
                )
            }),
            _ => Some("several networks need an agent with a working --cluster-network".to_owned()),
        }
    }

    fn of_container(info: &v1::ContainerInfo) -> Self {
        let docker = info.docker.as_ref().filter(|_| info.r#type() == Type::Docker);
        let image = info.mesos.as_ref().and_then(|it| it.image.as_ref());
        let name =
            docker.map(|it| it.image()).or(image.and_then(|it| Some(it.docker.as_ref()?.name())));
        let invalid_name = name.and_then(|it| ImageName::parse(it).err());
        let mut needs = Self {
            is_docker: docker.is_some(),
            built_in_refusal: invalid_name.clone(),
            daemon_refusal: invalid_name,
            networks: named_networks(info),
            means_cluster_network: (info.network_infos.iter())
                .flat_map(|it| it.labels.iter().flat_map(|all| &all.labels))
                .any(|it| it.key() == labels::CLUSTER_NETWORK),
            privileges: docker.map(|it| privileges::of(info, it)).unwrap_or_default(),
            of_daemon: docker.map(|it| DaemonNeeds::of(info, it)).unwrap_or_default(),
            has_namespaces: docker.is_some()
                || image.is_some()
                || places::of_container(info).next().is_some()
                || info.volumes.iter().any(|it| it.host_path().starts_with('/'))
                || info.network_infos.iter().any(|it| it.name.is_some()),
            ..Self::default()
        };
        let has_driver = |volume: &v1::Volume| match &volume.source {
            Some(source) => source.docker_volume.is_some() && !is_reference(volume),
            None => volume.host_path.is_none() && volume.image.is_none(),
        };
        if docker.is_some_and(|it| it.privileged()) {
            needs.built_in_refusal =
                Some("a privileged container needs a Docker daemon".to_owned());
        } else if info.volumes.iter().any(has_driver) {
            needs.built_in_refusal = Some("a volume of a driver needs a Docker daemon".to_owned());
        }
        for parameter in docker.iter().flat_map(|it| &it.parameters) {
            let (name, value) = (parameter.key(), parameter.value());
            needs.add_built_in_option(name, value);
            needs.daemon_refusal =
                needs.daemon_refusal.or_else(|| refusal(RuntimeKind::Docker, name, value));
        }
        if docker.is_some_and(privileges::changes_host_network) {
            let why = "a sysctl of the network needs a network of the container's own";
            needs.built_in_refusal.get_or_insert_with(|| why.to_owned());
            needs.daemon_refusal.get_or_insert_with(|| why.to_owned());
        }
        let named = info.volumes.iter().filter(|it| is_reference(it));
        named.fold(needs, |needs, it| needs.with_volume(it.container_path()))
    }

    fn add_built_in_option(&mut self, name: &str, value: &str) {
        if self.built_in_refusal.is_none() {
            self.built_in_refusal = refusal(RuntimeKind::Mesos, name, value);
        }
        self.root_options.extend(RootOption::of(name, value).map(|it| (it, None)));
        match name {
            "platform" => {
                self.architecture =
                    docker_options::architecture_of(value).map(|it| format!("{it:.60}"));
            }
            "net" | "network" => self.networks.clear(),
            _ => self.controllers.extend(controller_of(name, value)),
        }
    }
}

fn controller_of(option: &str, value: &str) -> Option<&'static str> {
    match option {
        "pids-limit" if !matches!(value, "0" | "-1") => Some("pids"),
        "cpu-burst" => Some("cpu"),
        "hugetlb" => Some("hugetlb"),
        "device-read-bps" | "device-write-bps" | "device-read-iops" | "device-write-iops" => {
            Some("io")
        }
        _ => None,
    }
}

/// The networks that the agent has to have for the container.
fn named_networks(info: &v1::ContainerInfo) -> Vec<String> {
    use v1::container_info::docker_info::Network;
    let is_named = info.docker.as_ref().is_none_or(|it| it.network() == Network::User);
    let names = info.network_infos.iter().filter_map(|it| it.name.as_deref());
    names.filter(|it| is_named && !["", DEFAULT_BRIDGE].contains(it)).map(str::to_owned).collect()
}

fn refusal(runtime: RuntimeKind, name: &str, value: &str) -> Option<String> {
    let why = docker_options::check(runtime, name, value).err()?;
    Some(format!("the option '{name:.60}': {why}"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn docker(options: &[(&str, &str)]) -> v1::ContainerInfo {
        let parameter = |(key, value): &(&str, &str)| v1::Parameter {
            key: Some((*key).into()),
            value: Some((*value).into()),
        };
        let parameters = options.iter().map(parameter).collect();
        let docker = v1::container_info::DockerInfo {
            image: Some("a".into()),
            parameters,
            ..Default::default()
        };
        v1::ContainerInfo {
            r#type: Some(Type::Docker.into()),
            docker: Some(docker),
            ..Default::default()
        }
    }

    #[test]
    fn a_task_fits_the_agents_whose_runtime_takes_all_that_it_has() {
        let agents = ["commands images arch=amd64", "commands images docker", "docker", "commands"];
        let agents = agents.map(|it| Vec::from_iter(it.split(' ').map(str::to_owned)));
        let agents = agents.map(|it| Runtimes::parse(&it).expect("it has said something"));
        let mut privileged = docker(&[]);
        privileged.docker.get_or_insert_default().privileged = Some(true);
        let anonymous = v1::ContainerInfo { volumes: vec![v1::Volume::default()], ..docker(&[]) };
        let image = v1::container_info::MesosInfo { image: Some(v1::Image::of_docker("a", false)) };
        let image = v1::ContainerInfo {
            r#type: Some(Type::Mesos.into()),
            mesos: Some(image),
            ..Default::default()
        };
        for (container, label, expected) in [
            (None, None, "yy.y"),
            (None, Some("MEROS_CONTAINER_LINK"), "...."),
            (Some(image), None, "yy.."),
            (Some(docker(&[("init", "true"), ("platform", "linux/386")])), None, "yyy."),
            (Some(docker(&[])), Some("MEROS_CONTAINER_LINK"), ".yy."),
            (Some(docker(&[("volume", "data:/data")])), None, ".yy."),
            (Some(docker(&[("platform", "linux/arm64")])), None, ".yy."),
            (Some(docker(&[("hugetlb", "2m:4m")])), None, "y..."),
            (Some(docker(&[("hostnme", "a")])), None, "...."),
            (Some(privileged), None, ".yy."),
            (Some(anonymous), None, ".yy."),
        ] {
            let labels = BTreeMap::from_iter(label.map(|it| (it.to_owned(), "a".to_owned())));
            let needs = RuntimeNeeds::of(container.as_ref(), &labels);
            let fits = agents.iter().map(|it| needs.refusal(it).map_or('y', |_| '.'));
            assert_eq!(String::from_iter(fits), expected, "{needs:?}");
        }
        assert_eq!(Runtimes::parse(&[]), None);
    }

    #[test]
    fn only_a_secret_in_a_file_needs_namespaces() {
        let source = v1::volume::Source { secret: Some(Default::default()), ..Default::default() };
        let volume = v1::Volume { source: Some(source), ..Default::default() };
        let with_file = v1::ContainerInfo { volumes: vec![volume], ..docker(&[]) };
        let of = |container| RuntimeNeeds::of(Some(&container), &BTreeMap::new());
        let all = [of(docker(&[])), of(with_file), RuntimeNeeds::default().with_secret(false)];
        for (agent, expected) in [("commands images", "yyy"), ("commands", "..y")] {
            let agent = Runtimes::parse(&Vec::from_iter(agent.split(' ').map(str::to_owned)));
            let agent = agent.expect("it has entries");
            let fits = all.iter().map(|needs| needs.refusal(&agent).map_or('y', |_| '.'));
            assert_eq!(String::from_iter(fits), expected, "{agent:?}");
        }
    }

    #[test]
    fn an_agent_is_left_out_for_what_it_lacks_or_forbids() {
        use v1::container_info::docker_info::Network;
        let agents = [
            "commands images",
            "commands images lacks=io,pids networks=",
            "commands images lacks= networks=red,blue",
            "commands images docker lacks=pids networks= forbids=",
            "docker forbids=host-volumes,devices",
            "docker forbids=host-namespaces,capabilities",
        ];
        let agents = agents.map(|it| Vec::from_iter(it.split(' ').map(str::to_owned)));
        let agents = agents.map(|it| Runtimes::parse(&it).expect("it has said something"));
        let on = |network: Network, options: &[(&str, &str)]| {
            let mut info = docker(options);
            info.docker.get_or_insert_default().set_network(network);
            let name = (network == Network::User).then(|| "blue".to_owned());
            info.network_infos.push(v1::NetworkInfo { name, ..Default::default() });
            info
        };
        let bridged = |option| on(Network::Bridge, &[option]);
        let mut misnamed = bridged(("init", ""));
        misnamed.docker.get_or_insert_default().image = Some("Nginx".into());
        for (container, expected) in [
            (bridged(("pids-limit", "9")), "y.yyyy"),
            (bridged(("pids-limit", "-1")), "yyyyyy"),
            (on(Network::User, &[]), "y.yyyy"),
            (on(Network::User, &[("network", "none")]), "yyyyyy"),
            (on(Network::Host, &[]), "yyyyy."),
            (on(Network::Host, &[("network", "none")]), "yyyyyy"),
            (on(Network::Host, &[("sysctl", "net.core.somaxconn=9")]), "......"),
            (bridged(("sysctl", "net.core.somaxconn=9")), "yyyyyy"),
            (bridged(("volume", "/a:/b")), "yyyy.y"),
            (bridged(("volume", "a:/b")), "...yyy"),
            (bridged(("mount", "type=bind,src=/a,dst=/b")), "yyyy.y"),
            (bridged(("device", "/dev/fuse")), "yyyy.y"),
            (bridged(("pid", "host")), "yyyyy."),
            (bridged(("cap-add", "KILL")), "yyyyy."),
            (bridged(("security-opt", "no-new-privileges")), "yyyyyy"),
            (bridged(("privileged", "true")), "...y.."),
            (bridged(("cap-drop", "KILLS")), "......"),
            (misnamed, "......"),
            (bridged(("volume", "/a:/b:readonly")), "......"),
            (bridged(("volume", "/a:relative")), "yyy..."),
            (bridged(("mount", "type=bind,dst=/b")), "......"),
            (bridged(("device", "fuse")), "......"),
            (bridged(("publish", "80:http")), "......"),
            (bridged(("gpus", "some")), "......"),
        ] {
            let needs = RuntimeNeeds::of(Some(&container), &BTreeMap::new());
            let fits = agents.iter().map(|it| needs.refusal(it).map_or('y', |_| '.'));
            assert_eq!(String::from_iter(fits), expected, "{container:?}");
        }
    }

    #[test]
    fn an_outage_of_the_cluster_network_holds_back_only_its_members() {
        for (agent, names, is_held_back) in [
            ("images networks=red", "", false),
            ("images networks=red", "red", false),
            ("images networks=red", "green", true),
            ("docker docker-networks=red", "red", false),
            ("docker docker-networks=red", "green", true),
            ("docker", "green", false),
            ("docker", "green yellow", true),
        ] {
            let mut info = docker(&[]);
            let user = v1::container_info::docker_info::Network::User;
            info.docker.get_or_insert_default().set_network(user);
            let named = |it: &str| v1::NetworkInfo { name: Some(it.into()), ..Default::default() };
            info.network_infos = names.split_whitespace().map(named).collect();
            let needs = RuntimeNeeds::of(Some(&info), &BTreeMap::new());
            let entries = agent.split(' ').chain(["cluster-network", "network-outage=full"]);
            let runtimes = Runtimes::parse(&Vec::from_iter(entries.map(str::to_owned))).unwrap();
            assert_eq!(needs.outage(&runtimes), is_held_back.then_some("full"), "{agent}: {names}");
        }
    }

    #[test]
    fn an_agent_with_the_cluster_network_takes_any_networks() {
        let agents = [
            "commands images networks= cluster-network",
            "docker cluster-network",
            "commands images networks=red,blue",
            "docker",
        ];
        for (names, label, expected) in [
            ("blue", "other", "yyyy"),
            ("green", "other", "yy.y"),
            ("default", "other", "yy.y"),
            ("default", labels::CLUSTER_NETWORK, "yy.."),
            ("red blue", "other", "yy.."),
        ] {
            let mut info = docker(&[]);
            let user = v1::container_info::docker_info::Network::User;
            info.docker.get_or_insert_default().set_network(user);
            let label = v1::Label { key: Some(label.into()), value: None };
            let named = |it: &str| v1::NetworkInfo {
                name: Some(it.into()),
                labels: Some(v1::Labels { labels: vec![label.clone()] }),
                ..Default::default()
            };
            info.network_infos = names.split(' ').map(named).collect();
            let needs = RuntimeNeeds::of(Some(&info), &BTreeMap::new());
            let fits = agents.iter().map(|agent| {
                let agent = Runtimes::parse(&Vec::from_iter(agent.split(' ').map(str::to_owned)));
                let refusal = needs.refusal(&agent.expect("it has said something"));
                assert!(refusal.iter().all(|it| it.contains("--cluster-network")), "{refusal:?}");
                refusal.map_or('y', |_| '.')
            });
            assert_eq!(String::from_iter(fits), expected, "{names}");
        }
    }

    #[test]
    fn a_cni_network_of_any_agent_needs_an_agent_that_has_it() {
        let agents = [
            "commands images networks=red,blue cni-networks=red,blue",
            "commands images networks=blue",
            "commands images networks= cluster-network",
            "docker docker-networks=bridge cluster-network",
        ];
        let all = Arc::new(BTreeSet::from(["red", "blue"].map(str::to_owned)));
        let only_blue = BTreeSet::from(["blue".to_owned()]);
        for (names, granted, expected) in [
            ("blue", None, "yy.."),
            ("red blue", None, "y..."),
            ("red green", None, "...."),
            ("green", None, "..yy"),
            ("blue", Some(&only_blue), "yy.."),
            ("red", Some(&only_blue), "..yy"),
        ] {
            let mut info = docker(&[]);
            let user = v1::container_info::docker_info::Network::User;
            info.docker.get_or_insert_default().set_network(user);
            let named = |it: &str| v1::NetworkInfo { name: Some(it.into()), ..Default::default() };
            info.network_infos = names.split(' ').map(named).collect();
            let needs = RuntimeNeeds::of(Some(&info), &BTreeMap::new());
            let needs = needs.confined(granted);
            let fits = agents.iter().map(|agent| {
                let abilities = [meros_namespaces::CONFINES, meros_namespaces::MAPS_ROOT];
                let entries = Vec::from_iter(agent.split(' ').chain(abilities).map(str::to_owned));
                let mut agent = Runtimes::parse(&entries).expect("it has said something");
                agent.set_all_cni_networks(&all);
                needs.refusal(&agent).map_or('y', |_| '.')
            });
            assert_eq!(String::from_iter(fits), expected, "{names} {granted:?}");
        }
    }

    #[test]
    fn options_of_root_need_a_task_of_root_or_an_agent_that_allows_them() {
        let agents = [
            "commands images root-only=user,device,oom-score-adj,userns trusted-users=",
            "commands images root-only=device,oom-score-adj,userns trusted-users=meros",
            "commands images",
            "commands images docker root-only=user,device,oom-score-adj",
        ];
        for (option, user, of_framework, expected) in [
            (("user", "9"), None, "root", "yyyy"),
            (("user", "9"), None, "meros", ".yyy"),
            (("user", "9"), Some("root"), "meros", "yyyy"),
            (("device", "/dev/fuse"), Some("nobody"), "root", "..yy"),
            (("oom-score-adj", "-1"), None, "meros", "..yy"),
            (("oom-score-adj", "1"), None, "meros", "yyyy"),
            (("userns", "host"), None, "root", "yyyy"),
            (("userns", "host"), None, "meros", ".yyy"),
            (("userns", "host"), Some("nobody"), "meros", "..yy"),
        ] {
            let needs = RuntimeNeeds::of(Some(&docker(&[option])), &BTreeMap::new()).run_as(user);
            let fits = agents.iter().map(|agent| {
                let features = Vec::from_iter(agent.split(' ').map(str::to_owned));
                let mut runtimes = Runtimes::parse(&features).expect("it has said something");
                runtimes.set_default_user(of_framework);
                needs.refusal(&runtimes).map_or('y', |_| '.')
            });
            assert_eq!(String::from_iter(fits), expected, "{needs:?}");
        }
    }
}
