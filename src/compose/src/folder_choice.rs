//! What a mounted file or folder of the project has become, as a label stores it.

use std::collections::BTreeMap;

use meros_api::workload::Workload;
use meros_proto::labels::COMPOSE_FOLDERS;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Choice {
    /// Each task has its own copy.
    Send,
    /// A volume into which each version is merged.
    Merge,
    Volume,
    /// The path on one agent, where the services stay.
    Tied,
    /// The path on whichever agent runs the task.
    Host,
}

impl Choice {
    const ALL: [(&str, Self); 5] = [
        ("send", Self::Send),
        ("merge", Self::Merge),
        ("volume", Self::Volume),
        ("tied", Self::Tied),
        ("host", Self::Host),
    ];

    pub(crate) fn parse(word: &str) -> Result<Self, String> {
        let found = Self::ALL.iter().find(|it| it.0 == word);
        found
            .map(|it| it.1)
            .ok_or_else(|| format!("{word:?} is none of send, merge, volume, tied and host"))
    }

    pub(crate) fn name(self) -> &'static str {
        Self::ALL.iter().find(|it| it.1 == self).map_or("", |it| it.0)
    }

    pub(crate) fn is_volume(self) -> bool {
        matches!(self, Self::Merge | Self::Volume | Self::Tied)
    }

    /// Those in the label of an app or job, by the folders' names.
    pub(crate) fn stored_in(member: &Workload) -> Vec<(String, Self)> {
        let stored: BTreeMap<String, String> =
            serde_json::from_str(member.labels().of(COMPOSE_FOLDERS).unwrap_or_default())
                .unwrap_or_default();
        stored
            .into_iter()
            .filter_map(|(name, word)| Some((name, Self::parse(&word).ok()?)))
            .collect()
    }
}
