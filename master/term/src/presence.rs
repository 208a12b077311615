//! Tells a framework that is away from one that the cluster doesn't have.

use meros_master_core::{Answer, Input};
use meros_proto::ids::FrameworkId;
use serde_json::Value;

use crate::term::Term;

/// Marathon and the batch framework keep their id in this row of their store.
const FRAMEWORK_ROW: &str = "framework";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// It has never subscribed, or was removed.
    None,
    Connected,
    Away,
}

impl Term {
    /// Whether the cluster has Marathon or the batch framework under this name, and whether that is there.
    pub async fn presence_of(&self, framework: &str) -> Presence {
        let view = self.ask(false, |reply| Input::ViewWithoutTasks { reply }).await;
        let Ok(Answer::View(snapshot)) = view else { return Presence::Away };
        let named = snapshot.frameworks.iter().filter(|it| &*it.spec.name == framework);
        match named.map(|it| it.connected).max() {
            Some(true) => Presence::Connected,
            Some(false) => Presence::Away,
            // A new leader learns of a framework without tasks only from its store.
            None => match self.objects.store().row_of(framework, FRAMEWORK_ROW).await {
                Ok(None) => Presence::None,
                Ok(Some(row)) if self.names_removed_framework(&row.value) => Presence::None,
                _ => Presence::Away,
            },
        }
    }

    fn names_removed_framework(&self, row: &[u8]) -> bool {
        let row: Value = serde_json::from_slice(row).unwrap_or_default();
        // The first is Marathon's format, and the second that of the batch framework.
        let id =
            row["body"].as_str().or(row[1].as_str()).and_then(|id| FrameworkId::parse(id).ok());
        id.is_some_and(|id| {
            self.masters.read_state(|it| it.state().is_removed(&id)).unwrap_or(false)
        })
    }
}
