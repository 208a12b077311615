//! The privilege that each option of `docker run` needs. An option that isn't listed needs `host`.

use meros_proto::docker_mounts::{Mount, MountKind, Volume};
use meros_proto::docker_options::BUILD_PROFILE;
use meros_proto::docker_values::{boolean, is_ipc_sysctl};

use crate::Privilege::{
    self, Build, Capabilities, Devices, Host, HostNamespaces, HostNetwork, HostPaths,
};

/// They affect only the container itself.
const HARMLESS: &str = "entrypoint user workdir stop-signal interactive tty read-only tmpfs shm-size cap-drop \
    hostname add-host dns dns-search dns-option dns-opt expose init group-add domainname no-healthcheck \
    stop-timeout sig-proxy disable-content-trust quiet detach-keys platform restart rm pull \
    health-cmd health-interval health-timeout health-retries health-start-period health-start-interval \
    device-read-bps device-write-bps device-read-iops device-write-iops";

pub(crate) fn privilege_for(name: &str, value: &str) -> Option<Privilege> {
    let unless = |is_harmless: bool, privilege| (!is_harmless).then_some(privilege);
    let key = value.split('=').next().unwrap_or_default();
    match name {
        _ if HARMLESS.split_whitespace().any(|it| it == name) => None,
        // Without a value it is the agent's.
        "env" => unless(value.contains('='), Host),
        // The agent finds its containers by these.
        "label" => unless(!key.trim().starts_with("meros."), Host),
        "privileged" | "oom-kill-disable" | "publish-all" => {
            unless(boolean(value) == Ok(false), Host)
        }
        "oom-score-adj" => unless(value.parse::<u16>().is_ok(), Host),
        "log-driver" => unless(matches!(value, "json-file" | "local" | "none"), Host),
        "log-opt" => unless(matches!(key, "max-size" | "max-file" | "compress" | "tag"), Host),
        "sysctl" => unless(key.starts_with("net.") || is_ipc_sysctl(key), Host),
        "ulimit" => unless(!matches!(&*key.to_ascii_lowercase(), "nice" | "rtprio"), Capabilities),
        "cap-add" => Some(Capabilities),
        "security-opt" if value.strip_prefix("seccomp=") == Some(BUILD_PROFILE) => Some(Build),
        "security-opt" => unless(value.starts_with("no-new-privileges"), Capabilities),
        "device" | "device-cgroup-rule" | "gpus" => Some(Devices),
        "volume" => unless(Volume::parse(value).is_ok_and(|it| it.source.is_none()), HostPaths),
        "mount" => unless(Mount::parse(value).is_ok_and(|it| is_private(&it)), HostPaths),
        "volume-driver" => Some(HostPaths),
        "net" | "network" => match value {
            "bridge" | "default" => None,
            "host" => Some(HostNetwork),
            _ => Some(Host),
        },
        "pid" | "ipc" | "uts" | "cgroupns" => match value {
            "private" | "shareable" | "none" => None,
            "host" => Some(HostNamespaces),
            _ => Some(Host),
        },
        _ => Some(Host),
    }
}

/// Memory, or a volume that ends with the container.
fn is_private(mount: &Mount) -> bool {
    let is_plain = mount.volume.driver.is_none() && mount.volume.driver_options.is_empty();
    mount.kind == MountKind::Tmpfs
        || mount.kind == MountKind::Volume && mount.source.is_none() && is_plain
}
