//! A file for each plugin and each container that it has yet to release: `PLUGIN/CONTAINER.json`. Blocks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use meros_agent_containers::additions::Text;
use meros_plugin_host::protocol::Task;
use meros_proto::ids::ContainerId;
use meros_runtime::{private, whole_file};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone)]
pub(super) struct Records(pub(super) PathBuf);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) task: Task,
    /// For the container's checks. Empty until the plugin has answered.
    pub(super) variables: BTreeMap<String, Text>,
}

impl Records {
    /// Containers, with the plugins in the order of their names.
    pub(super) fn all(&self) -> BTreeMap<ContainerId, Vec<String>> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for plugin in names_in(&self.0) {
            for file in names_in(&self.0.join(&plugin)) {
                if let Some(Ok(container)) = file.strip_suffix(".json").map(ContainerId::parse) {
                    all.entry(container).or_default().push(plugin.clone());
                }
            }
        }
        all
    }

    pub(super) fn write(
        &self,
        plugin: &str,
        container: &ContainerId,
        record: &Record,
    ) -> io::Result<()> {
        let folder = self.0.join(plugin);
        if !folder.is_dir() {
            private::make_folder(&folder)?;
            whole_file::sync_folder(&folder).and_then(|()| whole_file::sync_folder(&self.0))?;
        }
        whole_file::replace(&self.path(plugin, container), &serde_json::to_vec(record)?, 0o600)
    }

    /// One that can't be read still names its container.
    pub(super) fn read(&self, plugin: &str, container: &ContainerId) -> Record {
        let stored = fs::read(self.path(plugin, container)).unwrap_or_default();
        let mut record: Record = serde_json::from_slice(&stored).unwrap_or_default();
        record.task.container_id = container.to_string();
        record
    }

    pub(super) fn remove(&self, plugin: &str, container: &ContainerId) {
        // If it stays, the next agent repeats the release.
        let _ = fs::remove_file(self.path(plugin, container));
    }

    fn path(&self, plugin: &str, container: &ContainerId) -> PathBuf {
        self.0.join(plugin).join(format!("{container}.json"))
    }
}

/// Sorted.
fn names_in(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut names = Vec::from_iter(entries.filter_map(|it| it.file_name().into_string().ok()));
    names.sort();
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_sample_is_read_completely() {
        let sample = include_str!("../../../../tests/formats/0.3.0/plugin-task.json");
        let record: Record = serde_json::from_str(sample).expect("it is valid");
        assert_eq!(serde_json::to_string(&record).expect("it is JSON"), sample.trim());
    }
}
