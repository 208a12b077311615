//! The containers that ran when finalizing an upgrade turned enforcement on.
//!
//! No admin has asked to end them, so they only cause warnings. The file has an id in each line, and exists while any
//! of them runs.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use meros_agent_base::work_dir;
use meros_proto::ids::ContainerId;
use meros_runtime::whole_file;
use tracing::warn;

#[derive(Debug, Default)]
pub(super) struct Spared {
    file: Option<PathBuf>,
    /// Holds until the next [`Spared::update`] has named those that run.
    takes_all: bool,
    containers: BTreeSet<String>,
}

impl Spared {
    /// Blocks.
    pub(super) fn recover(work_dir: &Path) -> Self {
        let file = work_dir.join(work_dir::SPARED_CONTAINERS);
        let text = fs::read_to_string(&file).unwrap_or_default();
        let containers = text.lines().map(str::to_owned).collect();
        Self { file: Some(file), takes_all: false, containers }
    }

    pub(super) fn take_all(&mut self) {
        self.takes_all = true;
    }

    pub(super) fn has(&self, container: &ContainerId) -> bool {
        self.takes_all || self.containers.contains(container.as_str())
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.takes_all && self.containers.is_empty()
    }

    /// Forgets those that aren't among the outermost containers that are `running`. Blocks if that changes the file.
    pub(super) fn update(&mut self, running: impl Iterator<Item = ContainerId>) {
        if self.is_empty() {
            return;
        }
        let kept = running.filter(|container| self.has(container));
        let kept = BTreeSet::from_iter(kept.map(|container| container.to_string()));
        self.takes_all = false;
        if kept != self.containers {
            self.containers = kept;
            if let Err(error) = self.store() {
                warn!(%error, "could not record the containers on which quotas aren't enforced");
            }
        }
    }

    fn store(&self) -> io::Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        if self.containers.is_empty() {
            return fs::remove_file(file);
        }
        let lines = String::from_iter(self.containers.iter().flat_map(|id| [id.as_str(), "\n"]));
        whole_file::replace(file, lines.as_bytes(), 0o600)
    }
}
