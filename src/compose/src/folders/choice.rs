//! What a mounted file or folder of the project has become, as a label stores it.

use std::collections::BTreeMap;

use meros_draft::json::text;
use meros_proto::labels::COMPOSE_FOLDERS;
use serde_json::Value;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Choice {
    Send,
    Volume,
    /// The agent's own path, as under Docker.
    Host,
}

impl Choice {
    const ALL: [(&str, Self); 3] =
        [("send", Self::Send), ("volume", Self::Volume), ("host", Self::Host)];

    pub(crate) fn parse(word: &str) -> Result<Self, String> {
        let found = Self::ALL.iter().find(|it| it.0 == word);
        found.map(|it| it.1).ok_or_else(|| format!("{word:?} is none of send, volume and host"))
    }

    pub(crate) fn name(self) -> &'static str {
        Self::ALL.iter().find(|it| it.1 == self).map_or("", |it| it.0)
    }

    /// Those in the label of an app or job, by the folders' names.
    pub(crate) fn stored_in(member: &Value) -> Vec<(String, Self)> {
        let stored: BTreeMap<String, String> =
            serde_json::from_str(text(&member["labels"][COMPOSE_FOLDERS])).unwrap_or_default();
        stored
            .into_iter()
            .filter_map(|(name, word)| Some((name, Self::parse(&word).ok()?)))
            .collect()
    }
}
