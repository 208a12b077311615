//! The reconciler: compares the instances of an app or a pod with what is wanted of it.
//!
//! A *revision* is a configuration; scaling makes none. The *target* revision is the definition in
//! the root. [`Revisions`] stores the *stable* one, and what decides the `allowance`: how many
//! instances may run the target.
//!
//! ```text
//! evictions ─→ an update is open ── yes ─→ replace: old instances make way, within the allowance
//!                    └─ no, or it is held, stopped or has failed ─→ keep: only the number is kept
//! ```
//! For an ordered app, `ordered` chooses the instances in both cases.
//!
//! It runs whenever something has happened to an app, with or without a deployment, and remembers
//! nothing of what it did. So a new leader continues from the instances that it finds.
//!
//! The stable revision, approvals and pauses are stored with the app, so they outlast a forced change. The
//! allowance is a pure function of them.
//!
//! An instance that its restart policy doesn't restart stays without a task, and still counts, so that nothing
//! replaces it. It is *complete* and counts as up, or it has *given up* and counts as unhealthy.
//!
//! An eviction marks one instance for a drain, rebalancing or preemption. Its successor isn't counted until the
//! instance stops, so updates and scaling need not know of it. The disruption budget, which does count successors,
//! decides when it stops.

mod allowance;
mod canary;
pub mod capacity;
mod census;
mod evictions;
mod fetches;
mod global;
pub mod history;
mod keep;
pub(crate) mod listening;
mod ordered;
mod pulls_ahead;
mod replace;
mod revisions;
mod room;
mod state;
mod stuck;
mod watch;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meros_proto::time::Now;

pub use evictions::{Leaving, Reason, Wait};
pub use fetches::{FetchProblem, FetchWait};
pub(crate) use revisions::{Intent, Pace};
pub use revisions::{Pause, Revisions};
pub(crate) use state::Reconciler;

use crate::apps::RunSpec;
use crate::instances::{Condition, Instance};
use crate::path_id::PathId;
use crate::records::Record;
use crate::state::{Marathon, Out};
use crate::timers::Timer;
use crate::version::Version;
use crate::volumes::left_paths;

/// A round retires the instances of removed apps until it has enough for so many chunks of kills. The other apps
/// follow after the pause, so that requests are answered while a huge group is removed.
const REMOVED_CHUNKS_MAX: usize = 4;
const REMOVAL_PAUSE: Duration = Duration::from_millis(10);

/// How far an app is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// Instances have yet to come up or to end, or its update waits.
    Underway,
    /// It runs as wanted.
    Done,
    /// Its update has failed just now, for this reason, and is paused.
    Failed(String),
}

impl Marathon {
    /// Starts and stops instances of an app in the root.
    pub(crate) fn reconcile_app(
        &mut self,
        now: Now,
        target: &Arc<RunSpec>,
        out: &mut Out,
    ) -> Outcome {
        self.review_evictions(now, target, out);
        if self.reconciler.of(&target.id).is_untried(target) && self.census(target).new.up > 0 {
            self.reconciler.change(&target.id, |it| it.note_tried(target));
        }
        let outcome = match self.reconciler.of(&target.id).replaces(target) {
            true => {
                listening::watch_ports(self, now, target, out);
                self.replace(now, target, out)
            }
            false => self.keep(now, target, out),
        };
        match outcome {
            Outcome::Done if self.is_rebalancing(&target.id) => Outcome::Underway,
            other => other,
        }
    }

    /// Stops all instances of a removed app, and keeps their data. Returns whether none runs.
    pub(crate) fn stop_all(&mut self, now: Now, app: &PathId, out: &mut Out) -> bool {
        left_paths::remember(self, now, app, out);
        if self.instances.tally(app, ..).wanted > 0 {
            if self.kills.removed_in_round / REMOVED_CHUNKS_MAX >= self.config.max_kills.max(1) {
                self.timers.set(Timer::Review(app.clone()), now.mono + REMOVAL_PAUSE);
                return false;
            }
            let all = || self.instances.of(app).map(|it| it.id.clone()).collect::<Vec<_>>();
            let ids = self.next_to_remove(app).unwrap_or_else(all);
            self.kills.removed_in_round += ids.len();
            self.retire_removed(now, &ids, out);
        }
        let left = self.instances.tally(app, ..);
        left.wanted + left.ending == 0
    }

    /// Destroys what is left of a removed app, once no deployment can bring it back.
    pub(crate) fn clean_up(&mut self, now: Now, app: &PathId, out: &mut Out) {
        // Numbers go on stopping downwards if the removal's deployment was stopped.
        if self.next_to_remove(app).is_some() && !self.stop_all(now, app, out) {
            return;
        }
        left_paths::remember(self, now, app, out);
        self.decommission_all(now, app, out);
        if !self.instances.has_any(app) && self.history.contains_key(app) {
            Arc::make_mut(&mut self.reconciler.rollbacks).remove(app);
            self.forget(app, out);
        }
    }

    /// Stores the current version, the revisions and the restarts of the apps for which they have changed.
    pub(crate) fn save_revisions(&mut self, out: &mut Out) {
        for app in self.reconciler.take_unsaved() {
            if let Some(spec) = self.root.apps.get(&app) {
                let revisions = self.reconciler.of(&app).clone();
                let restarts = self.restarts.of(spec).cloned().map(Box::new);
                out.persist(Record::Current(app, spec.version, revisions, restarts));
            }
        }
    }

    /// The definition of an app's stable revision; the target's if it has none.
    pub(crate) fn stable_of<'a>(&'a self, target: &'a Arc<RunSpec>) -> &'a Arc<RunSpec> {
        let version = self.reconciler.of(&target.id).other_stable(target);
        version.and_then(|it| self.history.get(&target.id)?.get(&it)).unwrap_or(target)
    }

    /// The updates that stop no instance until they have their images, URIs or secrets.
    pub(crate) fn waiting_updates(&self) -> BTreeMap<PathId, FetchWait> {
        let mut all = self.reconciler.fetches.waits();
        for (app, wait) in &mut all {
            wait.is_failing = self.root.apps.get(app).is_some_and(|it| self.fails_to_fetch(it));
        }
        for target in self.reconciler.share().keys().filter_map(|app| self.root.apps.get(app)) {
            if let Some(why) = self.absent_secret(target).filter(|_| self.has_outdated(target)) {
                all.insert(
                    target.id.clone(),
                    FetchWait { secret: Some(why), ..FetchWait::default() },
                );
            }
        }
        all
    }

    /// Whether an app has instances of an earlier revision that are to run.
    pub(crate) fn has_outdated(&self, target: &RunSpec) -> bool {
        self.instances.tally(&target.id, ..target.revision()).wanted > 0
    }

    /// Whether a deployment, an update or an eviction waits for an instance to be ready.
    pub(crate) fn brings_up(&self, instance: &Instance) -> bool {
        self.checks_readiness_from(instance.id.app())
            .is_some_and(|from| instance.spec.version >= from)
    }

    /// The version from which on the readiness of an app's instances is asked.
    pub(crate) fn checks_readiness_from(&self, app: &PathId) -> Option<Version> {
        let target = self.root.apps.get(app)?;
        match self.reconciler.of(app).replaces(target) {
            // Any of its instances may have to wait for any other.
            _ if target.ordered.is_some() => Some(Version::default()),
            // Gateways must not use an instance early, also if no deployment has started it.
            _ if target.autoscale.is_some() || !target.routes.is_empty() => {
                Some(Version::default())
            }
            _ if self.reconciler.is_evicting(app) => Some(Version::default()),
            true => Some(target.revision()),
            false => self.deployments.lock_of(app).map(|_| Version::default()),
        }
    }

    /// Has the running instances of an app asked whether they are ready.
    pub(crate) fn ask_readiness(&mut self, now: Now, app: &PathId) {
        let has_checks = |it: &&Arc<Instance>| {
            it.condition() == Condition::Running && !it.spec.readiness_checks.is_empty()
        };
        for instance in self.instances.of(app).filter(has_checks).cloned().collect::<Vec<_>>() {
            self.watch_readiness(now, &instance);
        }
    }
}
