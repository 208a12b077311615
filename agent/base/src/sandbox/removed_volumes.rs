//! Data outside named volumes on its way into the cluster's trash.
//!
//! Removing an app gives up its persistent volumes and its image's, and a user seldom means that. Other frameworks ask
//! for nothing else with `DESTROY`, so their data is deleted. A directory waits as `removed/ID#ROLE#NAME` in
//! the folder of the cluster's volumes, which may be a disk of its own. All functions block.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use meros_proto::resources::Resource;
use meros_runtime::private;

use crate::work_dir;

const NAME_CHARS_MAX: usize = 100;

/// A directory that waits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemovedVolume {
    pub id: String,
    /// The first part of its role.
    pub role: String,
    /// Its name in the trash.
    pub name: String,
    pub path: PathBuf,
}

/// Takes the `directory` of a destroyed persistent volume, if Marathon has named that `APP#PATH#INSTANCE`.
pub(super) fn take_persistent(
    work_dir: &Path,
    volume: &Resource,
    directory: &Path,
) -> io::Result<bool> {
    let parts = Vec::from_iter(volume.persistence_id().unwrap_or_default().split('#'));
    match (&parts[..], volume.reserved_role()) {
        ([app, path, _], Some(role)) if directory.starts_with(work_dir.join("volumes")) => {
            take(work_dir, role.as_str(), &format!("persistent-{app}-{path}"), directory)
        }
        _ => Ok(false),
    }
}

/// Takes a `directory` that has files, if a rename can get it into the trash.
///
/// # Errors
/// What the system said.
pub fn take(work_dir: &Path, role: &str, name: &str, directory: &Path) -> io::Result<bool> {
    let device = |path: &Path| fs::metadata(path).map(|found| found.dev());
    let of_trash = device(&work_dir.join(work_dir::VOLUMES)).or_else(|_| device(work_dir))?;
    let is_empty = fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_none());
    if is_empty || device(directory)? != of_trash {
        return Ok(false);
    }
    let (folder, id) = (folder_in(work_dir), uuid::Uuid::new_v4().simple());
    private::make_folder(&folder)?;
    let role = plain(role.split('/').next().unwrap_or_default());
    let place = folder.join(format!("{id}#{role}#{}", plain(name)));
    meros_images::owner::act(|| fs::rename(directory, &place)).map(|()| true)
}

/// Where a copy of `directory` can be made for [`take`]. A further attempt gets the same place.
///
/// # Errors
/// What the system said.
pub fn place_for_copy(work_dir: &Path, directory: &Path) -> io::Result<PathBuf> {
    Ok(folder_in(work_dir).join(format!("copy-{}", fs::metadata(directory)?.ino())))
}

pub fn waiting(work_dir: &Path) -> Vec<RemovedVolume> {
    let read = |entry: fs::DirEntry| {
        let file_name = entry.file_name().into_string().ok()?;
        let [id, role, name] = Vec::from_iter(file_name.split('#'))[..] else { return None };
        let [id, role, name] = [id, role, name].map(str::to_owned);
        Some(RemovedVolume { id, role, name, path: entry.path() })
    };
    fs::read_dir(folder_in(work_dir)).into_iter().flatten().flatten().filter_map(read).collect()
}

fn folder_in(work_dir: &Path) -> PathBuf {
    work_dir.join(work_dir::VOLUMES).join("removed")
}

fn plain(text: &str) -> String {
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric());
    let words = Vec::from_iter(words.filter(|word| !word.is_empty()));
    words.join("-").chars().take(NAME_CHARS_MAX).collect()
}
