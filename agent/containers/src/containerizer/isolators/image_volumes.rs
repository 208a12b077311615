//! The `VOLUME`s of an image, and on request all its changes, as directories that the task's successor gets.
//!
//! They are the first mounts in the root file system, so an image can't hide another mount with them.

use std::io;
use std::path::{Path, PathBuf};

use meros_images::{Image, VolumeFolder};
use meros_launcher::setup::MountSource;
use meros_proto::labels::REVISION;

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

/// The directory for the changes to the root file system, if the task asks to keep them.
pub(super) fn for_changes(
    container: &Container<'_>,
    plan: &Plan,
    image: &Image,
) -> io::Result<Option<PathBuf>> {
    let Some(folder) = container.spec.folder_for_own_files() else { return Ok(None) };
    take(container, plan.state.xfs_project, &folder)?;
    if let Some(label) = container.spec.labels.iter().find(|label| label.key() == REVISION) {
        folder.begin_revision(label.value())?;
    }
    Ok(Some(folder.changes_to(image)))
}

/// The directory of a volume that the task names only by its path. Without a successor it ends with the container.
pub(super) fn anonymous(
    container: &Container<'_>,
    plan: &Plan,
    path: &Path,
) -> io::Result<PathBuf> {
    let image = container.image.ok_or_else(|| io::Error::other("it needs an image"))?;
    let kept = container.spec.image_volumes.clone();
    let folder = VolumeFolder(kept.unwrap_or_else(|| container.directory.join("volumes/own")));
    directory(container, plan.state.xfs_project, &folder, (image, path))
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
    paths
        .into_iter()
        .map(|path| directory(container, xfs_project, &folder, (image, &path)).map(|it| (path, it)))
        .collect()
}

fn directory(
    container: &Container<'_>,
    xfs_project: Option<u32>,
    folder: &VolumeFolder,
    (image, path): (&Image, &Path),
) -> io::Result<PathBuf> {
    take(container, xfs_project, folder)?;
    folder.add_path(path)?;
    folder.directory(image, path, container.user.owner().or(container.user.subordinate_owner()))
}

fn take(
    container: &Container<'_>,
    xfs_project: Option<u32>,
    folder: &VolumeFolder,
) -> io::Result<()> {
    folder.take(&container.spec.container)?;
    // Files of an earlier task stay in its project, which keeps its limit.
    xfs_project.map_or(Ok(()), |project| xfs_quota::assign(&folder.0, project))
}
