//! Reads where volumes come from and where they go.

use std::path::{Path, PathBuf};

use meros_agent_base::sandbox::paths::{self, within};
use meros_agent_base::sandbox::volumes::VolumeLink;
use meros_proto::v1;
use meros_proto::v1::mount_propagation::Mode as Propagation;
use meros_proto::v1::volume::source::sandbox_path::Type as Whose;

use super::types::{Volume, VolumeSource};
use crate::containerizer::spec::{LaunchSpec, Nesting};

pub(super) fn persistent(spec: &LaunchSpec) -> Result<Vec<Volume>, String> {
    let volume = |it: &VolumeLink| {
        let source = VolumeSource::Beneath { base: it.directory.clone(), path: PathBuf::new() };
        at(source, &it.container_path.to_string_lossy(), it.read_only)
    };
    spec.volumes.iter().map(volume).collect()
}

/// Directories of a sandbox at a relative path. Links can provide them without a mount namespace, and to the fetcher.
pub(crate) fn shared_directories(spec: &LaunchSpec) -> impl Iterator<Item = VolumeLink> {
    let volumes = spec
        .info
        .iter()
        .filter(|it| it.r#type() == v1::container_info::Type::Mesos)
        .flat_map(|it| &it.volumes);
    volumes.filter_map(|volume| {
        volume.source.as_ref()?.sandbox_path.as_ref()?;
        let VolumeSource::Beneath { base, path } = source(volume, spec).ok()? else { return None };
        // An earlier container may have left links on the way there, which only a mount refuses.
        if spec.has_mesos_image() && path.components().count() > 1 {
            return None;
        }
        let read_only = volume.mode() == v1::volume::Mode::Ro;
        Some(VolumeLink {
            container_path: within(volume.container_path())?,
            directory: base.join(path),
            may_be_new: true,
            is_shared: false,
            read_only,
        })
    })
}

pub(super) fn at(source: VolumeSource, path: &str, read_only: bool) -> Result<Volume, String> {
    let target = match path.starts_with('/') {
        true => within(path.trim_start_matches('/')).map(|it| Path::new("/").join(it)),
        false => Some(inside(path)?),
    };
    let target = target.filter(|it| it.file_name().is_some());
    let target = target.ok_or_else(|| {
        format!("the container path {path:?} needs a name, and can't contain '..'")
    })?;
    Ok(Volume { source, target, read_only })
}

pub(super) fn source(volume: &v1::Volume, spec: &LaunchSpec) -> Result<VolumeSource, String> {
    let at = volume.container_path();
    let of_host = volume.source.as_ref().and_then(|it| it.host_path.as_ref());
    if of_host
        .and_then(|it| it.mount_propagation)
        .is_some_and(|it| it.mode() == Propagation::Bidirectional)
    {
        return Err(format!("volume '{at}': BIDIRECTIONAL propagation is not supported"));
    }
    let of_sandbox = volume.source.as_ref().and_then(|it| it.sandbox_path.as_ref());
    match (of_sandbox, of_host.map(|it| it.path()).or(volume.host_path.as_deref()), &spec.nesting) {
        (Some(it), _, Nesting::Child { parent_volumes }) if it.r#type() == Whose::Parent => {
            beneath(paths::parent_dir(&spec.sandbox), parent_volumes, it.path())
        }
        (Some(it), ..) => beneath(&spec.sandbox, &spec.volumes, it.path()),
        (None, Some(path), _) if path.starts_with('/') => Ok(VolumeSource::Host(path.into())),
        (None, Some(path), _) => beneath(&spec.sandbox, &spec.volumes, path),
        (None, None, _) => Err(format!("volume '{at}' is not of a kind that this agent has")),
    }
}

/// Persistent volumes are found by their paths, because links in a sandbox can't be trusted.
fn beneath(sandbox: &Path, persistent: &[VolumeLink], path: &str) -> Result<VolumeSource, String> {
    let path = inside(path)?;
    let in_volume = persistent
        .iter()
        .find_map(|it| Some((&*it.directory, path.strip_prefix(&it.container_path).ok()?)));
    let (base, path) = in_volume.unwrap_or((sandbox, &path));
    Ok(VolumeSource::Beneath { base: base.to_owned(), path: path.to_owned() })
}

fn inside(path: &str) -> Result<PathBuf, String> {
    within(path).ok_or_else(|| format!("'{path}' does not stay in the sandbox"))
}
