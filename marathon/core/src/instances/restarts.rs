//! Counts the tasks of each app that ended although they were to run.
//!
//! Only for showing. They are stored beside the app's current version.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meros_proto::ids::TaskId;
use meros_proto::time::Timestamp;

use super::Task;
use crate::apps::RunSpec;
use crate::path_id::PathId;
use crate::version::Version;

/// A task that has run for longer was not part of a crash loop.
const SHORT_LIFE_MAX: Duration = Duration::from_secs(600);
/// Added to the time that a successor needs to prove itself.
const PROOF_MARGIN: Duration = Duration::from_secs(10);

/// The restarts of all apps. A clone shares them.
#[derive(Debug, Clone, Default)]
pub struct Restarts(Arc<BTreeMap<PathId, RestartsOfApp>>);

/// The restarts of an app since its configuration was changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestartsOfApp {
    pub(crate) revision: Version,
    /// How many tasks have failed, exited or were killed as unhealthy.
    pub count: u64,
    /// The last of them.
    pub task: TaskId,
    /// When that ended.
    pub at: Timestamp,
    /// For how long it ran.
    pub(crate) lasted: Duration,
    /// How many in a row were short-lived, and ended soon after each other.
    pub(crate) short_lives: u32,
}

impl Restarts {
    /// Those of the current configuration of `app`.
    pub fn of(&self, app: &RunSpec) -> Option<&RestartsOfApp> {
        self.0.get(&app.id).filter(|it| it.revision == app.revision())
    }

    /// Counts `task` of `app`, which has ended `at` this time.
    pub(crate) fn note(&mut self, app: &RunSpec, task: &Task, at: Timestamp) {
        let began = task.started_at.unwrap_or(at);
        let lasted = Duration::from_nanos(at.as_nanos().saturating_sub(began.as_nanos()));
        let before = self.of(app);
        let recent = before.filter(|it| at <= it.at + SHORT_LIFE_MAX);
        let short_lives = match lasted <= SHORT_LIFE_MAX {
            true => recent.map_or(0, |it| it.short_lives).saturating_add(1),
            false => 0,
        };
        let restarts = RestartsOfApp {
            revision: app.revision(),
            count: before.map_or(0, |it| it.count) + 1,
            task: task.id.clone(),
            at,
            lasted,
            short_lives,
        };
        self.put(&app.id, restarts);
    }

    pub(crate) fn put(&mut self, app: &PathId, restarts: RestartsOfApp) {
        Arc::make_mut(&mut self.0).insert(app.clone(), restarts);
    }

    pub(crate) fn forget(&mut self, app: &PathId) {
        if self.0.contains_key(app) {
            Arc::make_mut(&mut self.0).remove(app);
        }
    }
}

impl RestartsOfApp {
    /// Whether tasks keep ending, and `task` is a successor that has yet to run twice as long as the last of them.
    pub fn is_looping(&self, task: &Task, now: Timestamp) -> bool {
        let is_unproven = |started| now < started + self.lasted * 2 + PROOF_MARGIN;
        self.short_lives >= 2
            && task.staged_at >= self.at
            && task.started_at.is_none_or(is_unproven)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apps::tests::app;
    use crate::instances::Condition;
    use crate::instances::tests::with_task;

    fn at(seconds: u64) -> Timestamp {
        Timestamp::from_millis(seconds * 1_000)
    }

    fn started(seconds: u64) -> Task {
        let task = with_task("/web", Condition::Running, "a", at(seconds)).task.clone().unwrap();
        Task { started_at: Some(at(seconds)), ..task }
    }

    #[test]
    fn an_app_loops_until_a_successor_outlives_its_short_lived_tasks() {
        for (lives, now, is_looping) in [
            (&[(0, 4)][..], 6, false),
            (&[(0, 4), (5, 9)], 11, true),
            (&[(0, 4), (5, 9)], 27, true),
            (&[(0, 4), (5, 9)], 28, false),
            (&[(0, 4), (5, 1_000)], 1_002, false),
            (&[(0, 4), (2_000, 2_004)], 2_006, false),
        ] {
            let (mut restarts, web) = (Restarts::default(), app("/web", 1));
            lives.iter().for_each(|(from, to)| restarts.note(&web, &started(*from), at(*to)));
            let (found, successor) = (restarts.of(&web).unwrap(), lives[lives.len() - 1].1 + 1);
            assert_eq!(found.count, lives.len() as u64);
            assert_eq!(
                found.is_looping(&started(successor), at(now)),
                is_looping,
                "{lives:?} {now}"
            );
            assert!(!found.is_looping(&started(1), at(now)), "an older task is no successor");
        }
    }
}
