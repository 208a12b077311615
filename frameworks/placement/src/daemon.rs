//! The networks, drivers and OCI runtimes of a Docker daemon, and those that a container names.
//!
//! A name counts only if the launch is sure to fail without it.

use std::collections::{BTreeMap, BTreeSet};

use meros_proto::abilities::Ability;
use meros_proto::docker_mounts::{Mount, MountKind, Volume};
use meros_proto::docker_values::fields;
use meros_proto::v1;
use meros_proto::v1::container_info::DockerInfo;
use meros_proto::v1::container_info::docker_info::Network;

use crate::privileges::values;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Network,
    VolumeDriver,
    LogDriver,
    Runtime,
}

/// What a daemon has of the kinds that its agent lists.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Inventory(BTreeMap<Kind, BTreeSet<String>>);

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DaemonNeeds {
    named: BTreeSet<(Kind, String)>,
    /// The name in its `NetworkInfo`, which may be that of a cluster network.
    user_network: Option<String>,
}

impl Kind {
    const ALL: [Self; 4] = [Self::Network, Self::VolumeDriver, Self::LogDriver, Self::Runtime];

    /// The beginning of its entry in an agent's runtimes, and its name for people.
    fn words(self) -> (Ability, &'static str) {
        match self {
            Self::Network => (Ability::DockerNetworks, "network"),
            Self::VolumeDriver => (Ability::DockerVolumeDrivers, "volume driver"),
            Self::LogDriver => (Ability::DockerLogDrivers, "log driver"),
            Self::Runtime => (Ability::DockerRuntimes, "OCI runtime"),
        }
    }

    /// The same text for all ways to write a name. That of a plugin is an image's, with a registry and a tag or without.
    fn key(self, name: &str) -> &str {
        match self {
            Self::Network | Self::Runtime => name,
            Self::VolumeDriver | Self::LogDriver => {
                let last = name.rsplit('/').next().unwrap_or(name);
                last.split([':', '@']).next().unwrap_or(last)
            }
        }
    }

    /// Whether a daemon that takes this name lists it.
    fn is_listed(self, name: &str) -> bool {
        let may_be_id = name.trim_start_matches("sha256:").bytes().all(|it| it.is_ascii_hexdigit());
        let is_special = match self {
            Self::Network => {
                may_be_id
                    || name.contains(':')
                    || ["default", "bridge", "host", "none"].contains(&name)
            }
            Self::VolumeDriver => may_be_id,
            Self::LogDriver => may_be_id || name == "none",
            // A shim of containerd, such as `io.containerd.kata.v2`, only has to be installed.
            Self::Runtime => name.contains('.'),
        };
        !is_special && !name.is_empty() && !name.contains(',')
    }
}

impl Inventory {
    pub(crate) fn parse(entries: &[String]) -> Self {
        let list = |kind: Kind| {
            let names = kind.words().0.list_in(entries)?;
            Some((kind, names.map(|it| kind.key(it).to_owned()).collect()))
        };
        Self(Kind::ALL.into_iter().filter_map(list).collect())
    }

    fn lacks(&self, kind: Kind, name: &str) -> bool {
        kind.is_listed(name) && self.0.get(&kind).is_some_and(|all| !all.contains(kind.key(name)))
    }
}

impl DaemonNeeds {
    pub(crate) fn of(info: &v1::ContainerInfo, docker: &DockerInfo) -> Self {
        let last = |key| values(docker, key).last().map(str::to_owned);
        let networks = Vec::from_iter(values(docker, "net").chain(values(docker, "network")));
        let is_user = docker.network() == Network::User && networks.is_empty();
        let user_network = info.network_infos.iter().find_map(|it| it.name.clone());
        let named = (networks.into_iter().filter_map(network_name).map(|it| (Kind::Network, it)))
            .chain(volume_drivers(info, docker).map(|it| (Kind::VolumeDriver, it)))
            .chain(last("log-driver").map(|it| (Kind::LogDriver, it)))
            .chain(last("runtime").map(|it| (Kind::Runtime, it)));
        Self { named: named.collect(), user_network: user_network.filter(|_| is_user) }
    }

    /// Whether the name in its `NetworkInfo` is sure to be none of the daemon's.
    pub(crate) fn lacks_network(&self, inventory: &Inventory) -> bool {
        self.user_network.as_ref().is_some_and(|it| inventory.lacks(Kind::Network, it))
    }

    /// Why a daemon with this inventory can't run the container.
    pub(crate) fn refusal(
        &self,
        inventory: &Inventory,
        has_cluster_network: bool,
    ) -> Option<String> {
        let user_network = self.user_network.iter().filter(|_| !has_cluster_network);
        let named = self.named.iter().map(|(kind, name)| (*kind, name));
        let mut all = user_network.map(|it| (Kind::Network, it)).chain(named);
        let (kind, name) = all.find(|(kind, name)| inventory.lacks(*kind, name))?;
        Some(format!("Docker has no {} '{name:.60}' there", kind.words().1))
    }
}

/// Reads `NAME`, or `name=NAME,alias=…`.
fn network_name(value: &str) -> Option<String> {
    if !value.contains('=') {
        return Some(value.to_owned());
    }
    fields(value).ok()?.iter().rev().find_map(|it| Some(it.strip_prefix("name=")?.to_owned()))
}

/// The default driver matters only to volumes that use it.
fn volume_drivers(info: &v1::ContainerInfo, docker: &DockerInfo) -> impl Iterator<Item = String> {
    let is_of_daemon =
        |it: &&v1::Volume| it.host_path.is_none() && !meros_volumes::is_reference(it);
    let of_volumes = info.volumes.iter().filter(is_of_daemon).filter_map(|it| {
        let source = it.source.as_ref();
        let source = source.filter(|it| it.r#type() == v1::volume::source::Type::DockerVolume);
        source?.docker_volume.as_ref()?.driver.clone().or_else(|| docker.volume_driver.clone())
    });
    let mounts = values(docker, "mount").filter_map(|it| Mount::parse(it).ok());
    let of_mounts =
        mounts.filter(|it| it.kind == MountKind::Volume).filter_map(|it| it.volume.driver);
    let is_name = |path: &String| !path.starts_with('/') && !docker.volume_driver().is_empty();
    let has_named = info.volumes.iter().flat_map(|it| &it.host_path).any(is_name)
        || values(docker, "volume").any(|it| {
            Volume::parse(it).is_ok_and(|it| it.source.is_some() && it.host_path().is_none())
        });
    let default = values(docker, "volume-driver").last().or(docker.volume_driver.as_deref());
    of_volumes.chain(of_mounts).chain(default.filter(|_| has_named).map(str::to_owned))
}

#[cfg(test)]
mod tests {
    use meros_proto::json::from_slice;

    use super::*;

    const ENTRIES: &str = "docker-networks=bridge,blue docker-volume-drivers=local,vieux/sshfs:latest \
        docker-log-drivers=json-file,loki:latest docker-runtimes=runc";

    fn refusal(entries: &str, info: &v1::ContainerInfo, has_cluster_network: bool) -> String {
        let inventory = Inventory::parse(&Vec::from_iter(entries.split(' ').map(str::to_owned)));
        let needs = DaemonNeeds::of(info, info.docker.as_ref().expect("it has one"));
        let why = needs.refusal(&inventory, has_cluster_network).unwrap_or_default();
        why.trim_start_matches("Docker has no ").trim_end_matches(" there").to_owned()
    }

    fn container(docker: &str, more: &str) -> v1::ContainerInfo {
        let text = format!(r#"{{"type": "DOCKER", "docker": {{"image": "a"{docker}}}{more}}}"#);
        from_slice(text.as_bytes()).expect("a container")
    }

    #[test]
    fn an_option_rules_out_a_daemon_only_if_the_launch_would_fail() {
        for (options, expected) in [
            ("network=blue net=name=blue,alias=a", ""),
            ("network=blue network=alias=a,name=red", "network 'red'"),
            ("network=default network=container:a network=3fa9", ""),
            ("volume-driver=nfs volume=/a:/b", ""),
            ("volume-driver=nfs volume=data:/b", "volume driver 'nfs'"),
            ("volume-driver=docker.io/vieux/sshfs volume=data:/b", ""),
            ("mount=type=volume,dst=/b,volume-driver=nfs", "volume driver 'nfs'"),
            ("log-driver=gelf", "log driver 'gelf'"),
            ("log-driver=gelf log-driver=loki", ""),
            ("log-driver=none", ""),
            ("runtime=runsc", "OCI runtime 'runsc'"),
            ("runtime=io.containerd.kata.v2", ""),
        ] {
            let mut info = container("", "");
            let parameter = |(key, value): (&str, &str)| v1::Parameter {
                key: Some(key.into()),
                value: Some(value.into()),
            };
            info.docker.get_or_insert_default().parameters =
                options.split(' ').filter_map(|it| it.split_once('=')).map(parameter).collect();
            assert_eq!(refusal(ENTRIES, &info, true), expected, "{options}");
            assert_eq!(refusal("docker", &info, true), "", "nothing is known of it");
        }
    }

    #[test]
    fn fields_name_networks_and_drivers_too() {
        let red = container(r#", "network": "USER""#, r#", "network_infos": [{"name": "red"}]"#);
        assert_eq!(refusal(ENTRIES, &red, false), "network 'red'");
        assert_eq!(refusal(ENTRIES, &red, true), "", "it is a cluster network");
        let external = r#""source": {"type": "DOCKER_VOLUME", "docker_volume": {"name": "a"}}"#;
        for (volume, expected) in [
            (external, "volume driver 'nfs'"),
            (r#""host_path": "data""#, "volume driver 'nfs'"),
            (r#""host_path": "/data""#, ""),
        ] {
            let volumes =
                format!(r#", "volumes": [{{"mode": "RW", "container_path": "/a", {volume}}}]"#);
            let info = container(r#", "volume_driver": "nfs""#, &volumes);
            assert_eq!(refusal(ENTRIES, &info, false), expected, "{volume}");
        }
    }
}
