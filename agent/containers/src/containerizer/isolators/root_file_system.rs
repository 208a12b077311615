//! An image as the root file system, with `/dev`, `/sys` and the sandbox.

use std::ffi::CStr;
use std::fs;
use std::io;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};

use meros_agent_base::sandbox::paths;
use meros_images::{Image, owner, tree};
use meros_launcher::setup::{MountSource, SetupStep};
use rustix::mount::MountFlags;

use super::image_volumes;
use super::isolator::{Container, Isolator, Plan, c_text, kernel_view};
use super::privileges::Privileges;
use crate::containerizer::overlay::{self, Changes};

#[derive(Debug)]
pub(super) struct RootFileSystem;

impl Isolator for RootFileSystem {
    fn prepare(&self, container: &Container<'_>, plan: &mut Plan) -> Result<(), String> {
        let Some(image) = container.image else { return Ok(()) };
        let kept = image_volumes::for_changes(container, plan, image)
            .map_err(|error| format!("keep its files: {error}"))?;
        let root = match kept {
            Some(directory) => mount_image(container, plan, image, &directory, Changes::Kept)?,
            None => mount_image(container, plan, image, container.directory, Changes::Discarded)?,
        };
        plan.mounts.push(SetupStep::SelectRoot(c_text(root)?));
        image_volumes::mount(container, plan)?;
        let with_devices =
            |kind: &CStr, flags: MountFlags, options: &CStr| MountSource::FileSystem {
                kind: kind.into(),
                flags: (flags | MountFlags::NOSUID).bits(),
                options: options.into(),
            };
        plan.mount(with_devices(c"tmpfs", MountFlags::empty(), c"mode=755,size=64m"), c"/dev");
        plan.mounts.push(SetupStep::PopulateDev);
        plan.mount(
            with_devices(c"devpts", MountFlags::NOEXEC, c"newinstance,ptmxmode=0666,mode=0620"),
            c"/dev/pts",
        );
        // Only the owner of a network namespace may mount its sysfs.
        let may_mount = Privileges::get() == Privileges::Root || plan.state.has(libc::CLONE_NEWNET);
        let sys = if may_mount { kernel_view(c"sysfs") } else { MountSource::Own(c"/sys".into()) };
        plan.mount(sys, c"/sys").read_only = true;
        show_limits(container, plan)?;
        let (base, below) = paths::split(&container.spec.sandbox, &container.spec.container);
        let path = Path::new(".").join(below);
        plan.mount(
            MountSource::Beneath { base: c_text(base)?, path: c_text(path)? },
            &c_text(container.sandbox())?,
        );
        Ok(())
    }
}

/// Runtimes such as the JVM size themselves by the cgroups that they see.
fn show_limits(container: &Container<'_>, plan: &mut Plan) -> Result<(), String> {
    let (isolation, mut has_points) = (std::mem::take(&mut plan.cgroups), false);
    for (index, (cgroup, hierarchy)) in container.cgroups.with_limits(&isolation).enumerate() {
        if index == 0 {
            plan.restrictions.push(SetupStep::CgroupNamespace);
            plan.state.namespaces |= libc::CLONE_NEWCGROUP;
        }
        // The mount points of v1 are the same for all containers.
        if let Ok(name) = hierarchy.strip_prefix("/sys/fs/cgroup")
            && !name.as_os_str().is_empty()
        {
            let points = container.scaffold()?.join("sys");
            overlay::ensure_directory(&points.join(name))
                .map_err(|error| format!("make a mount point for its cgroups: {error}"))?;
            if !std::mem::replace(&mut has_points, true) {
                plan.mount(MountSource::Own(c_text(points)?), c"/sys/fs/cgroup").read_only = true;
            }
        }
        plan.mount(MountSource::Own(c_text(cgroup)?), &c_text(hierarchy)?).read_only = true;
    }
    plan.cgroups = isolation;
    Ok(())
}

/// Provides a writable view of an image whose changes go to `directory`, and returns its path.
pub(super) fn mount_image(
    container: &Container<'_>,
    plan: &mut Plan,
    image: &Image,
    directory: &Path,
    changes: Changes,
) -> Result<PathBuf, String> {
    let store = container.open_store()?;
    let (root, layers) = (directory.join(overlay::UPPER), store.layers_directory());
    let step = || -> io::Result<SetupStep> {
        if store.format().overlay {
            let step = overlay::prepare(&layers, &image.layers, directory, changes)?;
            container.user.id_offset.map_or(Ok(()), |id| chown(&root, Some(id), Some(id)))?;
            return Ok(step);
        }
        if !root.try_exists()? {
            // A successor must not take half a copy for its files.
            let partial = root.with_extension("partial");
            fs::create_dir_all(directory)?;
            tree::remove(&partial)?;
            owner::act(|| {
                [&layers.join(overlay::SCAFFOLD)]
                    .into_iter()
                    .chain(&image.layers)
                    .try_for_each(|layer| tree::copy_layer(layer, &partial))
            })?;
            fs::rename(partial, &root)?;
        }
        c_text(&root).map(SetupStep::BindOntoItself).map_err(io::Error::other)
    };
    plan.mounts.push(step().map_err(|error| format!("prepare the image's file system: {error}"))?);
    Ok(root)
}
