//! What a Docker container asks of its host, by the names of the agent's `--docker-forbid`.
//!
//! The agent decides by the finished request. Only what it is sure to find there is listed.

use std::collections::BTreeSet;

use meros_proto::docker_mounts::{Mount, MountKind, Volume};
use meros_proto::docker_values::boolean;
use meros_proto::v1;
use meros_proto::v1::container_info::DockerInfo;
use meros_proto::v1::container_info::docker_info::Network;

const PRIVILEGED: &str = "privileged";

pub(crate) fn of(info: &v1::ContainerInfo, docker: &DockerInfo) -> BTreeSet<&'static str> {
    let all = |key| values(docker, key);
    let is_shared =
        |key| all(key).last().is_some_and(|it| it == "host" || it.starts_with("container:"));
    let has_host_volume =
        info.volumes.iter().any(|it| it.host_path().starts_with('/') && it.source.is_none())
            || all("volume").any(|it| Volume::parse(it).is_ok_and(|it| it.host_path().is_some()))
            || all("mount").any(|it| Mount::parse(it).is_ok_and(|it| it.kind == MountKind::Bind))
            || all("volumes-from").next().is_some();
    let shares_namespace = has_host_network(docker)
        || ["pid", "ipc", "uts", "userns", "cgroupns"].into_iter().any(is_shared);
    let has_capability = all("cap-add").next().is_some()
        || all("security-opt").any(|it| !it.starts_with("no-new-privileges"));
    let has = [
        (
            PRIVILEGED,
            all(PRIVILEGED).last().map_or(docker.privileged(), |it| boolean(it) == Ok(true)),
        ),
        ("host-volumes", has_host_volume),
        ("host-namespaces", shares_namespace),
        (
            "devices",
            ["device", "device-cgroup-rule", "gpus"].into_iter().flat_map(all).next().is_some(),
        ),
        ("capabilities", has_capability),
    ];
    has.into_iter().filter(|(_, has)| *has).map(|(name, _)| name).collect()
}

/// Why an agent that forbids these things refuses a container with `privileges`.
pub(crate) fn refusal(privileges: &BTreeSet<&str>, forbidden: &[String]) -> Option<String> {
    // A privileged container can get all the rest by itself.
    let has =
        |name: &&String| privileges.contains(PRIVILEGED) || privileges.contains(name.as_str());
    forbidden.iter().find(has).map(|name| format!("the agent has --docker-forbid {name}"))
}

/// Whether it sets a sysctl of the host's network, which no runtime allows.
pub(crate) fn changes_host_network(docker: &DockerInfo) -> bool {
    has_host_network(docker) && values(docker, "sysctl").any(|it| it.starts_with("net."))
}

fn has_host_network(docker: &DockerInfo) -> bool {
    let named = docker.parameters.iter().find(|it| matches!(it.key(), "net" | "network"));
    named.map_or(docker.network() == Network::Host, |it| it.value() == "host")
}

pub(crate) fn values<'a>(
    docker: &'a DockerInfo,
    key: &'static str,
) -> impl Iterator<Item = &'a str> {
    docker.parameters.iter().filter(move |it| it.key() == key).map(v1::Parameter::value)
}
