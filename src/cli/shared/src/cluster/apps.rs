//! Whether apps are as requested, and what they wait for. Marathon decides that, for its pages and for commands.

use std::collections::BTreeSet;
use std::path::Path;

use meros_api::apps::{Details, Task};
use meros_api::reason::Reason;

use super::statuses::Status;
use crate::client::api::Api;
use crate::failure::Failure;

/// What was observed of an app or pod at one time.
#[derive(Debug, Default)]
pub struct AppState {
    pub status: Status,
    pub details: Details,
}

impl AppState {
    /// Reads those of the apps and pods `ids` that exist.
    pub async fn read(marathon: &Api, ids: &BTreeSet<String>) -> Result<Vec<Self>, Failure> {
        let Some(first) = ids.first() else { return Ok(Vec::new()) };
        let has_all = |group: &&Path| ids.iter().all(|id| Path::new(id).starts_with(group));
        let group = Path::new(first).ancestors().find(has_all).and_then(Path::to_str);
        let mut all = Status::read(marathon, group.unwrap_or("/"), "embed=details").await?;
        all.retain(|status| ids.contains(&status.id) && status.kind != "group");
        Ok(all.into_iter().map(Self::from).collect())
    }

    /// Empty if it was removed meanwhile.
    pub async fn of(marathon: &Api, id: &str) -> Result<Self, Failure> {
        Ok(Self::read(marathon, &[id.to_owned()].into()).await?.pop().unwrap_or_default())
    }

    pub fn id(&self) -> &str {
        &self.status.id
    }

    pub fn images(&self) -> BTreeSet<&str> {
        self.details.images.iter().map(String::as_str).collect()
    }

    /// The tasks that run the current definition, and are healthy and ready.
    pub fn serving(&self) -> impl Iterator<Item = &Task> {
        self.details.tasks.iter().filter(|task| task.serves)
    }

    /// How many tasks that are to be updated run, and fail no health check.
    pub fn count_earlier_up(&self) -> usize {
        self.details.tasks.iter().filter(|task| task.is_outdated && task.is_alive).count()
    }

    /// Whether exactly the requested tasks exist and serve, so that a deployment has nothing left to do.
    pub fn is_settled(&self) -> bool {
        let Details { is_as_requested, wanted, completed, reasons, .. } = &self.details;
        *is_as_requested
            && reasons.is_empty()
            && *wanted == self.serving().count() as u64 + completed
    }

    /// Whether tasks of an earlier definition run that no deployment will replace.
    pub(crate) fn is_outdated(&self) -> bool {
        let is_old = |task: &Task| task.is_outdated && task.is_running();
        !self.status.is_deploying() && self.details.tasks.iter().any(is_old)
    }

    pub fn has_reason(&self, is_meant: impl Fn(&Reason) -> bool) -> bool {
        self.details.reasons.iter().any(|one| is_meant(&one.reason))
    }

    /// Why the app isn't as requested, apart from [`Self::giving_up`]. The lines stay the same while nothing changes.
    pub fn reasons(&self) -> impl Iterator<Item = &str> {
        let all = self.details.reasons.iter();
        all.filter(|one| !matches!(one.reason, Reason::GivenUp { .. }))
            .map(|one| one.message.as_str())
    }

    /// Says that instances stay ended after failures, and how they run again.
    pub fn giving_up(&self) -> Option<[String; 2]> {
        let (id, mut all) = (self.id(), self.details.reasons.iter());
        let found = all.find(|one| matches!(one.reason, Reason::GivenUp { .. }))?;
        let again = match self.status.is_deploying() {
            true => format!("`meros deployment resume {id}` tries again"),
            false => format!("`meros app restart {id}` starts it again"),
        };
        Some([found.message.clone(), again])
    }
}

impl From<meros_api::apps::Status> for AppState {
    fn from(mut status: meros_api::apps::Status) -> Self {
        // During an upgrade, a Marathon of release 0.4.0 has only the counts.
        let counts = Details {
            is_as_requested: status.up >= status.wanted,
            wanted: status.wanted,
            ..Details::default()
        };
        Self { details: status.details.take().unwrap_or(counts), status: status.into() }
    }
}
