//! The `VOLUME`s of an image, as directories that the task's successor gets.
//!
//! They are the first mounts in the root file system, so an image can't hide another mount with them.

use std::io;
use std::path::PathBuf;

use meros_images::VolumeFolder;
use meros_launcher::setup::MountSource;

use super::isolator::{Container, Plan, c_text};
use super::xfs_quota;

pub(super) fn mount(container: &Container<'_>, plan: &mut Plan) -> Result<(), String> {
    let made = make(container, plan.state.xfs_project);
    for (path, directory) in
        made.map_err(|error| format!("keep the volumes of its image: {error}"))?
    {
        plan.mount(MountSource::Own(c_text(directory)?), &c_text(path)?);
    }
    Ok(())
}

/// Each path in the container, with its directory.
fn make(
    container: &Container<'_>,
    xfs_project: Option<u32>,
) -> io::Result<Vec<(PathBuf, PathBuf)>> {
    let folder = container.spec.image_volumes.clone().map(VolumeFolder);
    let Some((folder, image)) = folder.zip(container.image) else { return Ok(Vec::new()) };
    let mut paths = image.volumes();
    paths.retain(|path| !container.request.volumes.iter().any(|it| path.starts_with(&it.target)));
    if paths.is_empty() {
        return Ok(Vec::new());
    }
    folder.take(&container.spec.container)?;
    // Files of an earlier task stay in its project, which keeps its limit.
    xfs_project.map_or(Ok(()), |project| xfs_quota::assign(&folder.0, project))?;
    let user = container.user.owner().or(container.user.subordinate_owner());
    paths
        .into_iter()
        .map(|path| folder.directory(image, &path, user).map(|it| (path, it)))
        .collect()
}
