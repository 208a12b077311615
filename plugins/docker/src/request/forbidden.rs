//! What the operator forbids (`--docker-forbid`), looked for in the finished request.

use std::path::{Path, PathBuf};

use bollard::models::{HostConfig, HostConfigCgroupnsModeEnum, Mount, MountType};
use meros_plugin_api::container_runtime::{ContainerLaunch, VolumeKind};

use super::Request;
use crate::settings::Forbidden;

/// # Errors
/// The first thing that the container must not have.
pub(super) fn check(
    request: &Request,
    launch: &ContainerLaunch,
    forbidden: &[Forbidden],
) -> Result<(), String> {
    let Some(host) = request.body.host_config.as_ref().filter(|_| !forbidden.is_empty()) else {
        return Ok(());
    };
    let refuse =
        |what: &str| Err(format!("This agent does not allow {what} for Docker containers"));
    // Such a container can get all the rest by itself.
    if host.privileged == Some(true) {
        return refuse("privileged mode");
    }
    for thing in forbidden {
        match thing {
            Forbidden::Privileged => {}
            Forbidden::HostVolumes if has_host_volume(host, launch) => {
                return refuse("volumes of the host");
            }
            Forbidden::HostNamespaces if shares_namespace(host) => {
                return refuse("shared namespaces");
            }
            Forbidden::Devices if has_device(host, launch) => return refuse("devices of the host"),
            Forbidden::Capabilities if has_capability(host) => {
                return refuse("added capabilities and security options");
            }
            Forbidden::HostVolumes
            | Forbidden::HostNamespaces
            | Forbidden::Devices
            | Forbidden::Capabilities => {}
        }
    }
    Ok(())
}

fn has_host_volume(host: &HostConfig, launch: &ContainerLaunch) -> bool {
    let own: Vec<PathBuf> = std::iter::once(&launch.sandbox)
        .chain(
            launch
                .volumes
                .iter()
                .filter(|it| it.kind == VolumeKind::Agent)
                .map(|volume| &volume.directory),
        )
        .map(|path| resolve(path))
        .collect();
    // A link in the sandbox may lead anywhere, so paths are compared as the daemon would find them.
    let is_foreign = |path: &str| {
        let mut prepared = launch.volumes.iter().filter(|it| it.kind != VolumeKind::HostPath);
        if prepared.any(|it| it.directory == Path::new(path)) {
            return false;
        }
        let path = resolve(Path::new(path));
        !own.iter().any(|own| path.starts_with(own))
    };
    let binds = host.binds.iter().flatten();
    let has_bind = binds
        .filter_map(|bind| bind.split(':').next())
        .any(|it| it.starts_with('/') && is_foreign(it));
    let has_mount = host.mounts.iter().flatten().any(|mount| match mount.typ {
        Some(MountType::BIND) => mount.source.as_deref().is_none_or(is_foreign),
        _ => is_device_volume(mount),
    });
    has_bind || has_mount || host.volumes_from.is_some()
}

/// The local driver mounts any directory of the host that its options name.
fn is_device_volume(mount: &Mount) -> bool {
    let driver = mount.volume_options.as_ref().and_then(|options| options.driver_config.as_ref());
    driver.is_some_and(|driver| {
        let is_local = driver.name.as_deref().is_none_or(|name| matches!(name, "" | "local"));
        is_local && driver.options.as_ref().is_some_and(|options| options.contains_key("device"))
    })
}

/// Follows links as far as the path exists.
fn resolve(path: &Path) -> PathBuf {
    if let Ok(resolved) = path.canonicalize() {
        return resolved;
    }
    match (path.parent(), path.file_name()) {
        (Some(parent), Some(name)) => resolve(parent).join(name),
        // `..` after a part that doesn't exist: outside of everything.
        _ => PathBuf::from("/"),
    }
}

fn shares_namespace(host: &HostConfig) -> bool {
    let is_shared = |mode: &Option<String>| {
        mode.as_ref().is_some_and(|mode| mode == "host" || mode.starts_with("container:"))
    };
    [&host.network_mode, &host.pid_mode, &host.ipc_mode, &host.uts_mode, &host.userns_mode]
        .into_iter()
        .any(is_shared)
        || host.cgroupns_mode == Some(HostConfigCgroupnsModeEnum::HOST)
}

/// GPUs among the task's resources are its own.
fn has_device(host: &HostConfig, launch: &ContainerLaunch) -> bool {
    let own_gpus = usize::from(launch.resources.iter().any(|resource| resource.name() == "gpus"));
    host.devices.is_some()
        || host.device_cgroup_rules.is_some()
        || host.device_requests.as_ref().is_some_and(|requests| requests.len() > own_gpus)
}

fn has_capability(host: &HostConfig) -> bool {
    let lifts = |option: &String| !option.starts_with("no-new-privileges");
    host.cap_add.is_some()
        || host.masked_paths.is_some()
        || host.security_opt.iter().flatten().any(lifts)
}
