//! Makes a container's sandbox, with links to its volumes. Blocks.

use std::fs::{File, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;

use meros_agent_base::sandbox::access::{TaskAccess, Way};
use meros_agent_base::sandbox::paths;
use meros_agent_base::sandbox::volumes::{self, VolumeLink};
use meros_images::Seed;
use meros_launcher::wire::Credentials;
use rustix::fs::{Mode, OFlags};

use super::isolators::{Container, Privileges};
use super::process_user::{ROOT, Users, describe};
use super::request::shared_directories;
use super::spec::{LaunchSpec, Nesting};
use super::user::UserError;

/// An id that distributions give to no user.
const UNUSED_ID: u32 = 65_533;

/// Makes the sandbox ahead of the launch, and returns its owner; `None` for the agent's own user.
///
/// # Errors
/// For the user.
pub fn lay_out(spec: &LaunchSpec) -> Result<Option<Credentials>, String> {
    let name =
        spec.user.as_deref().filter(|name| *name != ROOT && rustix::process::geteuid().is_root());
    let user = match name.map(|name| Users::default().find(name)) {
        // The image may have it, but isn't pulled yet.
        Some(Err(UserError::Unknown(_))) if spec.has_mesos_image() => {
            Some(Credentials { uid: UNUSED_ID, gid: UNUSED_ID, groups: Vec::new() })
        }
        found => found.transpose().map_err(describe)?,
    };
    // The fetcher has the user's rights.
    let way = if user.is_some() { Way::Path } else { way_of(spec) };
    make_for(spec, user.as_ref().map(|user| (user.uid, user.gid)), way).map(|()| user)
}

pub(super) fn make(spec: &LaunchSpec, owner: Option<(u32, u32)>) -> Result<(), String> {
    make_for(spec, owner, way_of(spec))
}

fn way_of(spec: &LaunchSpec) -> Way {
    if spec.has_mesos_image() || is_docker(spec) { Way::Mount } else { Way::Path }
}

fn make_for(spec: &LaunchSpec, owner: Option<(u32, u32)>, way: Way) -> Result<(), String> {
    let sandbox = &spec.sandbox;
    if sandbox.is_relative() {
        return Err(format!("the sandbox {} is not absolute", sandbox.display()));
    }
    let access = TaskAccess { user: owner.map(|(uid, _)| uid), way };
    let (outermost, _) = paths::split(sandbox, &spec.container);
    let make = if outermost == sandbox { paths::make } else { paths::make_nested };
    make(sandbox, owner)
        .and_then(|()| access.grant_sandbox(outermost))
        .map_err(|error| format!("make the sandbox {}: {error}", sandbox.display()))?;
    let failed = |volume: &VolumeLink, error| {
        format!("put a persistent volume at {}: {error}", volume.container_path.display())
    };
    for volume in &spec.volumes {
        volumes::give(volume, owner)
            .and_then(|()| access.grant_volume(&volume.directory))
            .map_err(|error| failed(volume, error))?;
    }
    if let Nesting::Child { parent_volumes } = &spec.nesting {
        // It may reach them through its parent's sandbox.
        for volume in parent_volumes {
            access.grant_volume(&volume.directory).map_err(|error| failed(volume, error))?;
        }
    }
    links(spec).iter().try_for_each(|volume| {
        volumes::link(sandbox, volume, owner).map_err(|error| failed(volume, error))
    })
}

/// Lets a user with a subordinate id write. The sandbox stays the agent's, which keeps the output there.
pub(super) fn share(spec: &LaunchSpec, (uid, gid): (u32, u32)) -> Result<(), String> {
    let share = || {
        let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let sandbox = File::from(rustix::fs::open(&spec.sandbox, flags, Mode::empty())?);
        fchown(&sandbox, None, Some(gid))?;
        sandbox.set_permissions(Permissions::from_mode(sandbox.metadata()?.mode() | 0o070))?;
        spec.volumes.iter().try_for_each(|volume| volumes::give(volume, Some((uid, gid))))
    };
    meros_images::owner::act(share)
        .map_err(|error| format!("give the sandbox and volumes to user {uid}: {error}"))
}

/// Containers of type DOCKER have only mounts.
pub(super) fn links(spec: &LaunchSpec) -> Vec<VolumeLink> {
    let persistent = spec
        .volumes
        .iter()
        .filter(|volume| !is_docker(spec) && volume.container_path.is_relative());
    persistent.cloned().chain(shared_directories(spec)).chain(instead_of_mounts(spec)).collect()
}

/// The cluster's volumes, for an agent without namespaces.
fn instead_of_mounts(spec: &LaunchSpec) -> impl Iterator<Item = VolumeLink> {
    let has_links = !is_docker(spec) && Privileges::get() == Privileges::NoNamespaces;
    // A new one is linked when it has its seed.
    let linked =
        spec.mounts.iter().filter(move |it| has_links && (it.seed.is_none() || it.source.exists()));
    linked.filter_map(|mount| {
        Some(VolumeLink {
            container_path: paths::within(&mount.container_path)?,
            directory: mount.source.clone(),
            may_be_new: false,
            // So that it keeps its owner.
            read_only: true,
            is_shared: true,
        })
    })
}

/// Makes the directories of the cluster's volumes whose first container this is.
pub(super) fn seed_volumes(container: &Container<'_>) -> Result<(), String> {
    let user = container.user.owner().or(container.user.subordinate_owner());
    for mount in &container.spec.mounts {
        let Some(copies) = mount.seed else { continue };
        let path = Path::new(&mount.container_path);
        let from = container.image.filter(|_| copies && path.is_absolute()).map(|it| (it, path));
        let make = || match Seed::begin(&mount.source, container.spec.container.as_str())? {
            Some(seed) => seed.fill(from, user).and_then(|()| seed.finish()),
            None => Ok(()),
        };
        make().map_err(|error| format!("fill the volume at {path:?}: {error}"))?;
    }
    Ok(())
}

fn is_docker(spec: &LaunchSpec) -> bool {
    let kind = spec.info.as_ref().map(|it| it.r#type());
    kind == Some(meros_proto::v1::container_info::Type::Docker)
}
