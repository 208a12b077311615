//! The sandbox, persistent volumes, and the volumes that a task names.

use std::path::{Component, Path, PathBuf};

use bollard::models::{
    Mount, MountBindOptions, MountBindOptionsPropagationEnum as Propagation, MountType,
    MountVolumeOptions, MountVolumeOptionsDriverConfig,
};
use meros_plugin_api::container_runtime::{ContainerLaunch, VolumeKind};
use meros_proto::v1;
use meros_proto::v1::container_info::DockerInfo;
use meros_proto::v1::mount_propagation::Mode as PropagationMode;
use meros_proto::v1::volume::source::sandbox_path::Type as SandboxPathType;
use meros_proto::v1::volume::source::{HostPath, SandboxPath, Type as SourceType};

use super::{DaemonFacts, Draft};

/// Mounts everything. `sandbox` is the sandbox's path in the container.
pub(super) fn mount(
    draft: &mut Draft,
    launch: &ContainerLaunch,
    docker: &DockerInfo,
    sandbox: &str,
    daemon: &DaemonFacts,
) -> Result<(), String> {
    let mut own = vec![(&launch.sandbox, sandbox.to_owned(), false)];
    for volume in &launch.volumes {
        let target = inside(sandbox, &volume.container_path.to_string_lossy())?;
        match volume.kind {
            VolumeKind::HostPath => {
                let mount = existing(&volume.directory, target, volume.read_only);
                draft.host.mounts.get_or_insert_default().push(mount);
            }
            _ => own.push((&volume.directory, target, volume.read_only)),
        }
    }
    for (directory, target, read_only) in own {
        let source = directory.to_string_lossy();
        // Only the short form can ask for a label. A shared one, since later containers use the same files.
        if daemon.has_selinux && !source.contains(':') && !target.contains(':') {
            let mode = if read_only { "ro" } else { "rw" };
            draft.host.binds.get_or_insert_default().push(format!("{source}:{target}:{mode},z"));
        } else {
            draft.host.mounts.get_or_insert_default().push(existing(directory, target, read_only));
        }
    }
    for volume in &launch.info.volumes {
        let target = inside(sandbox, volume.container_path())?;
        mount_volume(draft, launch, docker, volume, target)?;
    }
    draft.host.volume_driver = docker.volume_driver.clone().filter(|driver| !driver.is_empty());
    Ok(())
}

fn mount_volume(
    draft: &mut Draft,
    launch: &ContainerLaunch,
    docker: &DockerInfo,
    volume: &v1::Volume,
    target: String,
) -> Result<(), String> {
    let read_only = volume.mode() == v1::volume::Mode::Ro;
    let unsupported = |what: &str| Err(format!("{what} are not supported for Docker containers"));
    if volume.image.is_some() {
        return unsupported("Volumes from images");
    }
    let source = volume.source.as_ref();
    let of_host = |path: &str, propagation: Option<&v1::MountPropagation>| {
        let has_driver = docker.volume_driver.as_ref().is_some_and(|driver| !driver.is_empty());
        // A relative path is one of the sandbox, but the name of a volume when there is a driver for it.
        let path = if path.starts_with('/') || has_driver {
            path.to_owned()
        } else {
            on_host(launch, path)?
        };
        Ok::<_, String>(Bind {
            source: path,
            target: target.clone(),
            read_only,
            propagation: propagation_of(propagation),
        })
    };
    if let Some(path) = &volume.host_path {
        of_host(path, None)?.add_to(draft);
        return Ok(());
    }
    let Some(source) = source else {
        // It ends with the container.
        draft.body.volumes.get_or_insert_default().push(target);
        return Ok(());
    };
    match source.r#type() {
        SourceType::HostPath => {
            let HostPath { path, mount_propagation } =
                source.host_path.clone().ok_or("A volume has no host_path")?;
            of_host(&path.unwrap_or_default(), mount_propagation.as_ref())?.add_to(draft);
        }
        SourceType::SandboxPath => {
            let SandboxPath { path, r#type } =
                source.sandbox_path.clone().ok_or("A volume has no sandbox_path")?;
            if r#type == Some(SandboxPathType::Parent as i32) {
                return unsupported("Volumes in the sandbox of a parent");
            }
            let path = on_host(launch, &path.unwrap_or_default())?;
            Bind { source: path, target, read_only, propagation: None }.add_to(draft);
        }
        SourceType::DockerVolume => {
            let volume = source.docker_volume.as_ref().ok_or("A volume has no docker_volume")?;
            let options = volume.driver_options.iter().flat_map(|options| &options.parameter);
            let options =
                options.map(|option| (option.key().to_owned(), option.value().to_owned()));
            let driver = MountVolumeOptionsDriverConfig {
                name: volume.driver.clone().or_else(|| docker.volume_driver.clone()),
                options: Some(options.collect()),
            };
            draft.host.mounts.get_or_insert_default().push(Mount {
                typ: Some(MountType::VOLUME),
                source: volume.name.clone(),
                target: Some(target),
                read_only: Some(read_only),
                volume_options: Some(MountVolumeOptions {
                    driver_config: Some(driver),
                    ..MountVolumeOptions::default()
                }),
                ..Mount::default()
            });
        }
        SourceType::Secret => return unsupported("Secret volumes"),
        SourceType::CsiVolume => return unsupported("CSI volumes"),
        SourceType::Unknown => return Err("A volume's source has no type".to_owned()),
    }
    Ok(())
}

/// A directory of the host, or the name of a volume, as `docker run -v` mounts it: a directory that is missing is
/// made.
struct Bind {
    source: String,
    target: String,
    read_only: bool,
    propagation: Option<Propagation>,
}

impl Bind {
    fn add_to(self, draft: &mut Draft) {
        let Self { source, target, read_only, propagation } = self;
        // The short form can't have colons in its paths.
        if source.contains(':') || target.contains(':') {
            let options = MountBindOptions { propagation, ..MountBindOptions::default() };
            let mount = existing(Path::new(&source), target, read_only);
            draft
                .host
                .mounts
                .get_or_insert_default()
                .push(Mount { bind_options: Some(options), ..mount });
            return;
        }
        let mode = if read_only { "ro" } else { "rw" };
        let propagation = propagation.map(|it| format!(",{it}")).unwrap_or_default();
        draft
            .host
            .binds
            .get_or_insert_default()
            .push(format!("{source}:{target}:{mode}{propagation}"));
    }
}

/// A directory that must exist already.
pub(crate) fn existing(source: &Path, target: String, read_only: bool) -> Mount {
    Mount {
        typ: Some(MountType::BIND),
        source: Some(source.to_string_lossy().into_owned()),
        target: Some(target),
        read_only: Some(read_only),
        ..Mount::default()
    }
}

fn propagation_of(propagation: Option<&v1::MountPropagation>) -> Option<Propagation> {
    match propagation?.mode() {
        PropagationMode::Unknown => None,
        PropagationMode::HostToContainer => Some(Propagation::RSLAVE),
        PropagationMode::Bidirectional => Some(Propagation::RSHARED),
    }
}

/// Where a path of the sandbox is on the host. Persistent volumes are in the sandbox only for the container.
fn on_host(launch: &ContainerLaunch, path: &str) -> Result<String, String> {
    let in_sandbox = inside(&launch.sandbox.to_string_lossy(), path)?;
    for volume in launch.volumes.iter().filter(|it| it.kind == VolumeKind::Agent) {
        let Ok(rest) =
            Path::new(&in_sandbox).strip_prefix(launch.sandbox.join(&volume.container_path))
        else {
            continue;
        };
        let found: PathBuf = volume.directory.components().chain(rest.components()).collect();
        // An earlier task may have left a link, which the daemon would follow on the host.
        if found.ancestors().take(rest.components().count()).any(Path::is_symlink) {
            return Err(format!("The path '{path}' of a volume has a symbolic link"));
        }
        return Ok(found.to_string_lossy().into_owned());
    }
    Ok(in_sandbox)
}

/// An absolute path as it is, a relative one inside `directory`.
fn inside(directory: &str, path: &str) -> Result<String, String> {
    if path.is_empty() {
        return Err("A volume has an empty path".to_owned());
    }
    if path.starts_with('/') {
        return Ok(path.to_owned());
    }
    if Path::new(path).components().any(|part| part == Component::ParentDir) {
        return Err(format!("The path '{path}' of a volume leads out of the sandbox"));
    }
    Ok(format!("{directory}/{path}"))
}
