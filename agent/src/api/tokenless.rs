//! Executors that were running when the agent first required tokens, and so have none.
//!
//! They may go on without one until their containers end. All others need theirs.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use meros_agent_core::Record;
use meros_agent_core::executors::{ExecutorKey, Kind};
use meros_proto::ids::ContainerId;
use meros_runtime::whole_file;

/// The executors with their containers.
#[derive(Debug, Default)]
pub(crate) struct Tokenless(BTreeMap<ExecutorKey, ContainerId>);

impl Tokenless {
    /// Notes the executors among the `present` records in the file `path`, one container on each line.
    pub(crate) fn note(path: &Path, present: &[Record]) -> io::Result<()> {
        let lines = String::from_iter(custom_executors(present).map(|it| format!("{}\n", it.1)));
        if lines.is_empty() { Ok(()) } else { whole_file::replace(path, lines.as_bytes(), 0o600) }
    }

    /// Those of the file that are still among the `present` records.
    pub(crate) fn read(path: &Path, present: &[Record]) -> io::Result<Self> {
        let noted = if path.exists() { fs::read_to_string(path)? } else { String::new() };
        let is_noted = |container: &ContainerId| noted.lines().any(|it| it == container.as_str());
        Ok(Self(custom_executors(present).filter(|it| is_noted(&it.1)).collect()))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// What the executor's token would say. The core refuses that for a later container.
    pub(super) fn claims(&self, executor: &ExecutorKey) -> Option<BTreeMap<String, String>> {
        self.0.get(executor).map(|container| executor.claims(container))
    }
}

fn custom_executors(records: &[Record]) -> impl Iterator<Item = (ExecutorKey, ContainerId)> {
    records.iter().filter_map(|record| match record {
        Record::Executor { executor, container } if executor.kind == Kind::Custom => {
            Some((executor.key.clone(), container.clone()))
        }
        _ => None,
    })
}
