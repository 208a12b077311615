//! Makes a container's sandbox, with links to its volumes. Blocks.

use std::fs::{File, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};

use rustix::fs::{Mode, OFlags};

use super::process_user::{ROOT, Users, describe};
use super::request::shared_directories;
use super::spec::LaunchSpec;
use super::user::UserError;
use crate::launcher::wire::Credentials;
use crate::sandbox::paths;
use crate::sandbox::volumes::{self, VolumeLink};

const NOBODY: u32 = 65_534;

/// Makes the sandbox ahead of the launch, and returns its owner; `None` for the agent's own user.
///
/// # Errors
/// For the user.
pub(crate) fn lay_out(spec: &LaunchSpec) -> Result<Option<Credentials>, String> {
    let name =
        spec.user.as_deref().filter(|name| *name != ROOT && rustix::process::geteuid().is_root());
    let user = match name.map(|name| Users::default().find(name)) {
        // The image may have it, but isn't pulled yet.
        Some(Err(UserError::Unknown(_))) if spec.has_mesos_image() => {
            Some(Credentials { uid: NOBODY, gid: NOBODY, groups: Vec::new() })
        }
        found => found.transpose().map_err(describe)?,
    };
    make(spec, user.as_ref().map(|user| (user.uid, user.gid))).map(|()| user)
}

pub(super) fn make(spec: &LaunchSpec, owner: Option<(u32, u32)>) -> Result<(), String> {
    let sandbox = &spec.sandbox;
    if sandbox.is_relative() {
        return Err(format!("the sandbox {} is not absolute", sandbox.display()));
    }
    paths::make(sandbox, owner)
        .map_err(|error| format!("make the sandbox {}: {error}", sandbox.display()))?;
    let failed = |volume: &VolumeLink, error| {
        format!("put a persistent volume at {}: {error}", volume.container_path.display())
    };
    for volume in &spec.volumes {
        volumes::give(volume, owner).map_err(|error| failed(volume, error))?;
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
    let is_docker = spec
        .info
        .as_ref()
        .is_some_and(|it| it.r#type() == meros_proto::v1::container_info::Type::Docker);
    let persistent =
        spec.volumes.iter().filter(|volume| !is_docker && volume.container_path.is_relative());
    persistent.cloned().chain(shared_directories(spec)).collect()
}
