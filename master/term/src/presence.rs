//! Tells a framework that is away from one that the cluster doesn't have.

use meros_master_core::{Answer, Input};

use crate::term::Term;

/// Marathon and the batch framework have this row in their store from their first start on.
const LAYOUT_ROW: &str = "layout";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// It has never run, or this leader has removed it.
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
            None if snapshot.completed_frameworks.iter().any(|it| &*it.spec.name == framework) => {
                Presence::None
            }
            // A new leader learns of a framework without tasks only from its store.
            None => match self.objects.store().row_of(framework, LAYOUT_ROW).await {
                Ok(None) => Presence::None,
                Ok(Some(_)) | Err(_) => Presence::Away,
            },
        }
    }
}
