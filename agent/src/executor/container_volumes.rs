//! The volumes of a `ContainerInfo` in the built-in runtime.
//!
//! A directory of a sandbox at a relative path is a link, which needs no root. Others are mounts.

use std::path::Path;

use meros_proto::v1;
use meros_proto::v1::mount_propagation::Mode as Propagation;
use meros_proto::v1::volume::source::sandbox_path::Type as Whose;

use crate::containerizer::{Mount, namespaces};
use crate::sandbox::paths::within;
use crate::sandbox::volumes::VolumeLink;

const VOLUMES_MAX: usize = 256;

/// `parent` is the sandbox of the executor.
///
/// # Errors
/// For the user.
pub(super) fn of(
    container: Option<&v1::ContainerInfo>,
    sandbox: &Path,
    parent: &Path,
) -> Result<(Vec<VolumeLink>, Vec<Mount>), String> {
    let (mut links, mut mounts) = (Vec::new(), Vec::new());
    for volume in container.into_iter().flat_map(|container| &container.volumes) {
        let mount = read(volume, sandbox, parent)?;
        let is_shared = volume.source.as_ref().is_some_and(|it| it.sandbox_path.is_some());
        if is_shared
            && mount.target.is_relative()
            && !(mount.read_only && namespaces::are_available())
        {
            links.push(VolumeLink {
                container_path: mount.target,
                directory: mount.source,
                may_be_new: true,
            });
        } else if mounts.len() < VOLUMES_MAX {
            mounts.push(mount);
        } else {
            return Err(format!("a container can mount at most {VOLUMES_MAX} volumes"));
        }
    }
    Ok((links, mounts))
}

fn read(volume: &v1::Volume, sandbox: &Path, parent: &Path) -> Result<Mount, String> {
    let at = volume.container_path();
    let inside =
        |path: &str| within(path).ok_or_else(|| format!("'{path}' does not stay in the sandbox"));
    let of_host = volume.source.as_ref().and_then(|it| it.host_path.as_ref());
    if of_host
        .and_then(|it| it.mount_propagation)
        .is_some_and(|it| it.mode() == Propagation::Bidirectional)
    {
        return Err(format!("volume '{at}': BIDIRECTIONAL propagation is not supported"));
    }
    let of_sandbox = volume.source.as_ref().and_then(|it| it.sandbox_path.as_ref());
    let (source, may_be_new) =
        match (of_sandbox, of_host.map(|it| it.path()).or(volume.host_path.as_deref())) {
            (Some(it), _) if it.r#type() == Whose::Parent => {
                (parent.join(inside(it.path())?), true)
            }
            (Some(it), _) => (sandbox.join(inside(it.path())?), true),
            (None, Some(path)) if path.starts_with('/') => (path.into(), false),
            (None, Some(path)) => (sandbox.join(inside(path)?), true),
            (None, None) => {
                return Err(format!("volume '{at}' is not of a kind that this agent has"));
            }
        };
    let target = if at.starts_with('/') { at.into() } else { inside(at)? };
    Ok(Mount { source, may_be_new, target, read_only: volume.mode() == v1::volume::Mode::Ro })
}
