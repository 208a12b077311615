//! Marathon's persistent volumes on their way into the cluster's trash.
//!
//! Removing an app destroys them, and a user seldom means that. Other frameworks ask for nothing else with `DESTROY`,
//! so their data is deleted. A volume waits here as `volumes/.removed/ID#ROLE#NAME`. All functions block.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use meros_proto::resources::Resource;
use meros_runtime::private;

use crate::work_dir;

const FOLDER: &str = "volumes/.removed";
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

/// Takes the `directory` of a destroyed volume if the trash is for it, and can get it by a rename.
pub(super) fn take(work_dir: &Path, volume: &Resource, directory: &Path) -> io::Result<bool> {
    let Some((role, name)) = name_of(volume) else { return Ok(false) };
    let device = |path: &Path| fs::metadata(path).map(|found| found.dev());
    let of_trash = device(&work_dir.join(work_dir::VOLUMES)).or_else(|_| device(work_dir))?;
    let is_empty = fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_none());
    if is_empty
        || !directory.starts_with(work_dir.join("volumes"))
        || device(directory)? != of_trash
    {
        return Ok(false);
    }
    let (folder, id) = (work_dir.join(FOLDER), uuid::Uuid::new_v4().simple());
    private::make_folder(&folder)?;
    let place = folder.join(format!("{id}#{role}#{name}"));
    meros_images::owner::act(|| fs::rename(directory, &place)).map(|()| true)
}

pub fn waiting(work_dir: &Path) -> Vec<RemovedVolume> {
    let read = |entry: fs::DirEntry| {
        let file_name = entry.file_name().into_string().ok()?;
        let [id, role, name] = Vec::from_iter(file_name.split('#'))[..] else { return None };
        let [id, role, name] = [id, role, name].map(str::to_owned);
        Some(RemovedVolume { id, role, name, path: entry.path() })
    };
    fs::read_dir(work_dir.join(FOLDER)).into_iter().flatten().flatten().filter_map(read).collect()
}

/// Marathon names a volume `APP#PATH#INSTANCE`.
fn name_of(volume: &Resource) -> Option<(String, String)> {
    let [app, path, _] = Vec::from_iter(volume.persistence_id()?.split('#'))[..] else {
        return None;
    };
    let plain = |text: &str| {
        let letters = text.chars().take(NAME_CHARS_MAX);
        String::from_iter(letters.map(|it| if it.is_ascii_alphanumeric() { it } else { '-' }))
    };
    let role = volume.reserved_role()?.top_level();
    Some((plain(role.as_str()), plain(&format!("persistent-{app}-{path}"))))
}
