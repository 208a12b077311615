//! Volumes as mounts. Only the container sees them, so deleting a sandbox never reaches their files.
//!
//! Where links in the sandbox give the same result, a container without an image keeps those: they need no
//! privileges, and an executor's can change while it runs.

use std::path::{Component, Path};
use std::{fs, io};

use meros_agent_base::sandbox::directory::Directory;
use meros_agent_base::sandbox::volumes::unlink;
use meros_images::owner;
use meros_launcher::setup::{Missing, MountSource, SetupStep};
use rustix::mount::MountFlags;

use super::image_volumes;
use super::isolator::{Container, Isolator, Plan, c_text};
use super::privileges::Privileges;
use super::root_file_system::mount_image;
use super::volume_owners::{VolumeOwners, is_trusted, remedy};
use crate::containerizer::layout;
use crate::containerizer::overlay::Changes;
use crate::containerizer::request::{Volume, VolumeSource};

#[derive(Debug)]
pub(super) struct Volumes(pub(super) VolumeOwners);

impl Isolator for Volumes {
    fn prepare(&self, container: &Container<'_>, plan: &mut Plan) -> Result<(), String> {
        let (links, has_image) = (layout::links(container.spec), plan.state.has_image);
        let mut images = container.volume_images.iter().enumerate();
        let mut mounts = Vec::new();
        for volume in &container.request.volumes {
            let failed = |error: io::Error| format!("volume {:?}: {error}", volume.target);
            if let Some(link) = links.iter().find(|link| link.container_path == volume.target) {
                if !has_image
                    && (!volume.read_only || Privileges::get() == Privileges::NoNamespaces)
                {
                    continue;
                }
                unlink(&container.spec.sandbox, link).map_err(failed)?;
            }
            owner::act(|| create_source(container, volume, &self.0)).map_err(failed)?;
            let source = match &volume.source {
                VolumeSource::Host(path) | VolumeSource::ExistingHost(path) => {
                    MountSource::Host(c_text(path)?)
                }
                VolumeSource::Prepared(path) => MountSource::Own(c_text(path)?),
                VolumeSource::Beneath { base, path } => MountSource::Beneath {
                    base: c_text(base)?,
                    path: c_text(Path::new(".").join(path))?,
                },
                VolumeSource::Anonymous => {
                    let made = image_volumes::anonymous(container, plan, &volume.target);
                    MountSource::Own(c_text(made.map_err(failed)?)?)
                }
                VolumeSource::Tmpfs(options) => tmpfs(container, options, volume.read_only)?,
                VolumeSource::Image(_) => {
                    let (index, image) = images.next().ok_or("an image is missing")?;
                    let directory = container.directory.join(format!("volume-{index}"));
                    let root = mount_image(container, plan, image, &directory, Changes::Discarded)?;
                    MountSource::Own(c_text(root)?)
                }
            };
            mounts.push((volume, source));
        }
        if let Some(user) = container.user.on_host().filter(|_| !mounts.is_empty()) {
            let groups = SetupStep::SetGroups { gid: user.gid, groups: user.groups };
            if is_trusted(container) {
                plan.mounts.extend([groups, SetupStep::CreateAs { uid: user.uid }]);
            } else if !container.user.is_privileged {
                plan.mounts.extend([groups, SetupStep::LimitAccess { uid: user.uid }]);
            }
        }
        // Outer mounts first; but without an image, one at `/tmp` may hide the sandbox.
        mounts.sort_by_key(|(it, _)| (it.target.is_absolute(), it.target.components().count()));
        for (volume, source) in mounts {
            let mount = plan.mount(source, &c_text(container.sandbox().join(&volume.target))?);
            mount.read_only = volume.read_only;
            if volume.target.is_relative() {
                mount.missing_target = Missing::Create;
            }
            if let Some(owners) = self.0.of(container, volume) {
                let step = SetupStep::MountWithOwners(mount.clone(), owners);
                plan.mounts.pop();
                plan.mounts.push(step);
            }
        }
        Ok(())
    }
}

fn create_source(
    container: &Container<'_>,
    volume: &Volume,
    owners: &VolumeOwners,
) -> io::Result<()> {
    if container.image.is_none() && volume.target.is_absolute() && !volume.target.exists() {
        return Err(io::Error::other(
            "without an image, an absolute container path must exist on the host",
        ));
    }
    let owner = container.user.owner().or(container.user.subordinate_owner());
    match &volume.source {
        VolumeSource::Beneath { base, path }
            if base.join(path).symlink_metadata().is_ok_and(|it| it.is_file()) =>
        {
            Ok(())
        }
        VolumeSource::Beneath { base, path } => {
            Directory::open(base)?.make_beneath(path, owner).map(drop)
        }
        VolumeSource::Host(path) if !path.exists() => {
            let allowed = &container.config.flags.host_path_volume_force_creation;
            let is_plain = path.components().all(|part| part != Component::ParentDir);
            let as_docker = container.request.is_docker
                && (container.user.is_privileged || is_trusted(container));
            match allowed.iter().find_map(|base| Some((base, path.strip_prefix(base).ok()?))) {
                Some((base, below)) if is_plain => {
                    Directory::open(base)?.make_beneath(below, owner).map(drop)
                }
                _ if as_docker => create_as_docker(container, path, owners),
                _ => {
                    let mut why = format!("Path {path:?} in HOST_PATH volume does not exist");
                    if container.request.is_docker && container.user.id_offset.is_some() {
                        why = format!("{why}: create it. {}", remedy(container, path));
                    }
                    Err(io::Error::other(why))
                }
            }
        }
        _ => Ok(()),
    }
}

/// The folder is root's, unless a remapped container would then be kept out.
fn create_as_docker(
    container: &Container<'_>,
    path: &Path,
    owners: &VolumeOwners,
) -> io::Result<()> {
    fs::create_dir_all(path)?;
    let is_closed = container.user.id_offset.is_some() && !owners.can_map(container, path);
    if let Some((uid, gid)) = container.user.owner().filter(|_| is_closed) {
        // A file server may refuse. The task is then told of the owners.
        let _ = std::os::unix::fs::lchown(path, Some(uid), Some(gid));
    }
    Ok(())
}

/// In an image it has the mode of the directory that it hides, as in Docker. It then belongs to the container's user,
/// so that this one can write. With a mode it belongs to the container's root.
fn tmpfs(container: &Container<'_>, options: &str, read_only: bool) -> Result<MountSource, String> {
    let (mut flags, mut data) = (MountFlags::NOSUID | MountFlags::NODEV, Vec::new());
    let offset = container.user.id_offset.unwrap_or_default();
    for option in options.split_terminator(',') {
        let (name, value) = option.split_once('=').unwrap_or((option, ""));
        match name {
            // It is mounted outside of the container's user namespace.
            "uid" | "gid" if offset > 0 => {
                let id: u16 = value
                    .parse()
                    .map_err(|_| format!("the tmpfs option {option:?} needs an id below 65536"))?;
                data.push(format!("{name}={}", offset + u32::from(id)));
            }
            "size" | "mode" | "uid" | "gid" | "nr_inodes" => data.push(option.to_owned()),
            "noexec" => flags |= MountFlags::NOEXEC,
            "noatime" => flags |= MountFlags::NOATIME,
            "rw" | "exec" | "nosuid" | "nodev" | "relatime" => {}
            _ => return Err(format!("the tmpfs option {option:?} is not supported")),
        }
    }
    if container.image.is_none() || read_only || data.iter().any(|it| it.starts_with("mode=")) {
        data.splice(..0, (offset > 0).then(|| format!("uid={offset},gid={offset}")));
        let options = c_text(data.join(","))?;
        return Ok(MountSource::FileSystem { kind: c"tmpfs".into(), flags: flags.bits(), options });
    }
    // Later options win.
    let owner = container.user.owner().or(container.user.subordinate_owner());
    data.splice(..0, owner.map(|(uid, gid)| format!("uid={uid},gid={gid}")));
    Ok(MountSource::TmpfsLikeTarget { flags: flags.bits(), options: c_text(data.join(","))? })
}
