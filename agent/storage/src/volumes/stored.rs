//! Lists the volumes that are directories of this host, for measuring them.

use std::collections::HashMap;
use std::path::PathBuf;

use meros_proto::ids::ContainerId;

use super::state::Volumes;

/// A volume whose data is on this host.
#[derive(Debug)]
pub struct StoredVolume {
    pub id: String,
    pub namespace: String,
    pub name: String,
    /// `None`: its data is in the Docker volume of its name.
    pub directory: Option<PathBuf>,
    /// The outermost containers that can write to it.
    pub(crate) writers: Vec<ContainerId>,
    pub(crate) is_in_trash: bool,
}

impl Volumes {
    /// Blocks.
    pub fn stored(&self) -> Vec<StoredVolume> {
        let mut mounts = HashMap::<_, Vec<_>>::new();
        for (container, own) in self.folder.containers() {
            for mount in own.into_iter().filter(|it| !it.read_only) {
                mounts.entry(mount.volume).or_default().push((container.root(), mount.source));
            }
        }
        let records =
            self.folder.records_with_trash().into_iter().filter(|it| it.spec.is_directory());
        let stored = records.map(|record| {
            let directory = (!record.is_adopted).then(|| self.folder.data(&record.id));
            // An earlier volume of the same name may still be here.
            let own =
                mounts.get(&record.key()).filter(|_| !record.is_retired).into_iter().flatten();
            let own = own.filter(|mount| directory.as_ref().is_none_or(|it| *it == mount.1));
            let writers = own.map(|it| it.0.clone()).collect();
            StoredVolume {
                id: record.id,
                namespace: record.namespace,
                name: record.name,
                directory,
                writers,
                is_in_trash: record.is_retired,
            }
        });
        stored.collect()
    }
}
