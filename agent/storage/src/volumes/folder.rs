//! The files of volumes, in a folder that only the agent can enter. Blocks.
//!
//! | path | contents |
//! | --- | --- |
//! | `key` | random bytes, by which the masters know this work directory under any agent's id |
//! | `volumes/ID/volume.json` | a [`Record`] |
//! | `volumes/ID/moved.json` | the same for a copy in the trash |
//! | `volumes/ID/history-v1.json` | where a directory comes from: see [`copies`](super::copies) |
//! | `notes-v1/ID.json` | the same for a volume with a driver |
//! | `volumes/ID/data` | the files of a volume that is a directory. Without a record, they are never mounted |
//! | `removed` | what [waits](meros_agent_base::sandbox::removed_volumes) to become a copy in the trash |
//! | `mounts/ID` | a mount point, or a folder with those of a CSI driver. Nothing here is ever removed with its contents |
//! | `containers/CONTAINER.json` | the container's [`Mount`]s |

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::{fs, io};

use meros_agent_containers::additions::Mount;
use meros_images::tree;
use meros_link::volumes as link;
use meros_proto::ids::ContainerId;
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::sync::lock;
use meros_runtime::{private, whole_file};
use meros_volumes::Volume;
use serde::{Deserialize, Serialize};

const RECORD: &str = "volume.json";
const RETIRED_RECORD: &str = "moved.json";
/// A disk is short if less than this is free, and also less than a twentieth.
const FREE_BYTES_MIN: u64 = 1 << 30;

#[derive(Debug, Clone)]
pub(super) struct Folder {
    pub(super) path: PathBuf,
    /// By id, for the records that were read. An id never gets another name.
    names: Arc<Mutex<HashMap<String, String>>>,
}

/// A volume's namespace and name.
pub(super) type Name = (String, String);

/// A volume that has data or may be mounted here.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Record {
    /// The name of its folder.
    #[serde(skip)]
    pub(super) id: String,
    pub(super) namespace: String,
    pub(super) name: String,
    pub(super) spec: Volume,
    /// Its data is in the Docker volume of its name.
    #[serde(default)]
    pub(super) is_adopted: bool,
    /// Where its driver has mounted it.
    pub(super) mount_point: Option<PathBuf>,
    /// It is in the trash.
    #[serde(skip)]
    pub(super) is_retired: bool,
}

impl Record {
    pub(super) fn of(volume: &link::Volume) -> Result<Self, String> {
        let link::Volume { id, namespace, name, spec } = volume.clone();
        meros_volumes::check_name(&id).and_then(|()| meros_volumes::check_name(&name))?;
        let spec =
            serde_json::from_str(&spec).map_err(|it| format!("its spec is unknown: {it}"))?;
        Ok(Self {
            id,
            namespace,
            name,
            spec,
            is_adopted: false,
            mount_point: None,
            is_retired: false,
        })
    }

    pub(super) fn key(&self) -> Name {
        (self.namespace.clone(), self.name.clone())
    }
}

impl Folder {
    pub(super) fn at(path: PathBuf) -> Self {
        Self { path, names: Arc::default() }
    }

    pub(super) fn key(&self) -> io::Result<Option<Vec<u8>>> {
        unless_missing(fs::read(self.path.join("key")))
    }

    /// Makes the folder and its key.
    pub(super) fn create(&self) -> io::Result<Vec<u8>> {
        for part in ["volumes", "mounts", "containers"] {
            private::make_folder(&self.path.join(part))?;
        }
        let key = meros_agent_base::random::seed();
        whole_file::sync_folder(&self.path)?;
        whole_file::replace(&self.path.join("key"), &key, 0o600).map(|()| key.into())
    }

    pub(super) fn data(&self, id: &str) -> PathBuf {
        self.of(id).join("data")
    }

    pub(super) fn mount_point(&self, id: &str) -> PathBuf {
        self.path.join("mounts").join(id)
    }

    /// `None` also for a copy in the trash.
    pub(super) fn read(&self, id: &str) -> io::Result<Option<Record>> {
        Ok(self.read_any(id)?.filter(|record| !record.is_retired))
    }

    pub(super) fn read_any(&self, id: &str) -> io::Result<Option<Record>> {
        // The record may be renamed meanwhile, in either direction.
        for (file, is_retired) in [(RECORD, false), (RETIRED_RECORD, true), (RECORD, false)] {
            if let Some(stored) = unless_missing(fs::read(self.of(id).join(file)))? {
                let record = serde_json::from_slice(&stored)?;
                return Ok(Some(Record { id: id.to_owned(), is_retired, ..record }));
            }
        }
        Ok(None)
    }

    /// Without those that can't be read: their own use fails.
    pub(super) fn records(&self) -> Vec<Record> {
        self.records_with_trash().into_iter().filter(|record| !record.is_retired).collect()
    }

    pub(super) fn records_with_trash(&self) -> Vec<Record> {
        names_in(&self.path.join("volumes")).filter_map(|id| self.read_any(&id).ok()?).collect()
    }

    /// Those with this name, in any namespace and in the trash. Reads no other record twice.
    pub(super) fn records_named(&self, name: &str) -> Vec<Record> {
        let mut names = lock(&self.names);
        let (mut before, mut found) = (std::mem::take(&mut *names), Vec::new());
        for id in names_in(&self.path.join("volumes")) {
            if let Some(other) = before.remove(&id).filter(|it| it != name) {
                names.insert(id, other);
            } else if let Ok(Some(record)) = self.read_any(&id) {
                names.insert(id, record.name.clone());
                found.extend(Some(record).filter(|it| it.name == name));
            }
        }
        found
    }

    pub(super) fn write(&self, record: &Record) -> io::Result<()> {
        let folder = self.of(&record.id);
        private::make_folder(&folder)?;
        whole_file::sync_folder(&folder)?;
        whole_file::replace(&folder.join(RECORD), &serde_json::to_vec(record)?, 0o600)
    }

    pub(super) fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.of(from), self.of(to))?;
        whole_file::sync_folder(&self.of(to))
    }

    /// Keeps a volume's data from being mounted again, also by masters that have lost this order.
    pub(super) fn retire(&self, id: &str) -> io::Result<()> {
        self.rename_record(id, RECORD, RETIRED_RECORD)
    }

    pub(super) fn undo_retirement(&self, id: &str) -> io::Result<()> {
        self.rename_record(id, RETIRED_RECORD, RECORD)
    }

    /// Whether the disk is short, and the trash takes some of it.
    pub(super) fn is_crowded_by_trash(&self) -> io::Result<bool> {
        let disk = rustix::fs::statvfs(&self.path)?;
        let is_short = disk.f_bavail.saturating_mul(disk.f_frsize) < FREE_BYTES_MIN
            && disk.f_bavail < disk.f_blocks / 20;
        let is_retired = |id: String| self.of(&id).join(RETIRED_RECORD).exists();
        Ok(is_short && names_in(&self.path.join("volumes")).any(is_retired))
    }

    fn rename_record(&self, id: &str, from: &str, to: &str) -> io::Result<()> {
        meros_volumes::check_name(id).map_err(io::Error::other)?;
        let record = self.of(id).join(from);
        let renamed = unless_missing(fs::rename(&record, record.with_file_name(to)))?;
        renamed.map_or(Ok(()), |()| whole_file::sync_folder(&record))
    }

    /// Removes a volume's data, and then its record.
    pub(super) fn remove(&self, id: &str) -> io::Result<()> {
        tree::remove(&self.data(id))?;
        tree::remove(&self.of(id))?;
        whole_file::sync_folder(&self.of(id))
    }

    /// One whose file can't be read has no mounts.
    pub(super) fn containers(&self) -> HashMap<ContainerId, Vec<Mount>> {
        let read = |file: String| {
            let container = ContainerId::parse(file.strip_suffix(".json")?).ok()?;
            let stored = fs::read(self.of_container(&container)).unwrap_or_default();
            Some((container, serde_json::from_slice(&stored).unwrap_or_default()))
        };
        names_in(&self.path.join("containers")).filter_map(read).collect()
    }

    /// Not synced: no container outlives the kernel's cache.
    pub(super) fn write_container(&self, id: &ContainerId, mounts: &[Mount]) -> io::Result<()> {
        private::write(&self.of_container(id), serde_json::to_vec(mounts)?)
    }

    pub(super) fn remove_container(&self, id: &ContainerId) -> io::Result<()> {
        unless_missing(fs::remove_file(self.of_container(id))).map(drop)
    }

    /// Runs `work` on a thread that may block. The error is for the user.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let own = self.clone();
        let done = spawn_blocking(move || work(&own)).await;
        done.map_err(io::Error::other).flatten().map_err(|error| error.to_string())
    }

    fn of(&self, id: &str) -> PathBuf {
        self.path.join("volumes").join(id)
    }

    fn of_container(&self, id: &ContainerId) -> PathBuf {
        self.path.join("containers").join(format!("{id}.json"))
    }
}

/// The names of the volumes whose data is in this folder.
pub fn kept_in(path: PathBuf) -> Vec<String> {
    let records = Folder::at(path).records().into_iter();
    records.filter(|it| it.spec.is_directory() && !it.is_adopted).map(|it| it.name).collect()
}

pub(super) fn names_in(folder: &Path) -> impl Iterator<Item = String> + use<> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.filter_map(|it| it.file_name().into_string().ok())
}

pub(super) fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_samples_are_read_completely() {
        let sample = include_str!("../../../../tests/formats/0.3.0/volume-records.json");
        let records: (Record, Vec<Mount>) = serde_json::from_str(sample).expect("it is valid");
        assert_eq!(serde_json::to_string(&records).expect("it is JSON"), sample.trim());
    }
}
