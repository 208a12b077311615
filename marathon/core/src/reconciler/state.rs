//! What the reconciler keeps for each app.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::fetches::Fetches;
use super::ordered::OrderedApps;
use super::pulls_ahead::PullsAhead;
use super::watch::Watch;
use super::{Revisions, Wait};
use crate::instances::InstanceId;
use crate::path_id::PathId;
use crate::version::Version;

/// The revisions of all apps, and what is seen of their updates and evictions.
#[derive(Debug, Default)]
pub(crate) struct Reconciler {
    /// Only those that differ from the default.
    revisions: Arc<BTreeMap<PathId, Revisions>>,
    /// The revision that the last automatic rollback made, and its cause.
    pub(crate) rollbacks: Arc<BTreeMap<PathId, (Version, String)>>,
    unsaved: BTreeSet<PathId>,
    watches: BTreeMap<PathId, Watch>,
    pub(crate) fetches: Fetches,
    pub(crate) pulls_ahead: PullsAhead,
    pub(crate) ordered: OrderedApps,
    /// What each instance that is to be replaced waits for.
    waits: BTreeMap<PathId, BTreeMap<InstanceId, Wait>>,
    reviewed: BTreeSet<PathId>,
    /// Global apps that wait until other instances have left their agents.
    last_to_leave: BTreeSet<PathId>,
    has_departures: bool,
}

impl Reconciler {
    pub(crate) fn of(&self, app: &PathId) -> &Revisions {
        self.revisions.get(app).unwrap_or(Revisions::settled())
    }

    /// For a snapshot.
    pub(crate) fn share(&self) -> Arc<BTreeMap<PathId, Revisions>> {
        Arc::clone(&self.revisions)
    }

    /// Takes up what is stored.
    pub(crate) fn restore(&mut self, app: &PathId, revisions: Revisions) {
        let all = Arc::make_mut(&mut self.revisions);
        match revisions == *Revisions::settled() {
            true => all.remove(app),
            false => all.insert(app.clone(), revisions),
        };
    }

    /// Changes the revisions of an app, and has them stored if they differ.
    pub(crate) fn change(&mut self, app: &PathId, change: impl FnOnce(&mut Revisions)) {
        let mut revisions = self.of(app).clone();
        change(&mut revisions);
        if revisions != *self.of(app) {
            self.restore(app, revisions);
            self.touch(app);
        }
    }

    /// The current version or the restarts of an app have changed, which are stored in the same row.
    pub(crate) fn touch(&mut self, app: &PathId) {
        self.unsaved.insert(app.clone());
    }

    pub(super) fn take_unsaved(&mut self) -> BTreeSet<PathId> {
        std::mem::take(&mut self.unsaved)
    }

    /// The observations of an update. They begin with `proven` instances.
    pub(super) fn watch(&mut self, app: &PathId, proven: usize) -> &mut Watch {
        self.watches.entry(app.clone()).or_insert_with(|| Watch::with_proven(proven))
    }

    /// An update has ended, or another has taken its place.
    pub(crate) fn end_watch(&mut self, app: &PathId) {
        self.watches.remove(app);
        self.end_fetches(app);
    }

    pub(crate) fn end_fetches(&mut self, app: &PathId) {
        self.fetches.forget(app);
        self.pulls_ahead.forget(app);
    }

    pub(super) fn open_watch(&mut self, app: &PathId) -> Option<&mut Watch> {
        self.watches.get_mut(app)
    }

    pub(super) fn suspend_deadline(&mut self, app: &PathId) {
        self.watches.get_mut(app).into_iter().for_each(Watch::suspend_deadline);
    }

    /// A task of the target revision has failed.
    pub(crate) fn note_failure(&mut self, app: &PathId, has_given_up: bool) {
        self.watches.get_mut(app).into_iter().for_each(|it| it.note_failure(has_given_up));
    }

    /// Approves the step that an app has reached, and forgives its failures so far.
    pub(crate) fn resume(&mut self, app: &PathId) {
        self.change(app, Revisions::resume);
        self.watches.get_mut(app).into_iter().for_each(Watch::forgive);
    }

    pub(super) fn is_evicting(&self, app: &PathId) -> bool {
        self.waits.contains_key(app)
    }

    pub(super) fn wait_of(&self, id: &InstanceId) -> Option<&Wait> {
        self.waits.get(id.app())?.get(id)
    }

    pub(super) fn set_waits(&mut self, app: &PathId, waits: BTreeMap<InstanceId, Wait>) {
        let before = self.waits.remove(app).unwrap_or_default();
        self.has_departures |= before.keys().any(|id| !waits.contains_key(id));
        if waits.values().any(|it| *it == Wait::OtherTasks) {
            self.last_to_leave.insert(app.clone());
        }
        if waits != before {
            self.reviewed.insert(app.clone());
        }
        self.waits.extend((!waits.is_empty()).then(|| (app.clone(), waits)));
    }

    /// Says more exactly what one instance waits for, until the next review.
    pub(crate) fn refine_wait(&mut self, id: &InstanceId, wait: Wait) {
        if let Some(known) = self.waits.get_mut(id.app()).and_then(|all| all.get_mut(id)) {
            *known = wait;
            self.reviewed.insert(id.app().clone());
        }
    }

    /// The apps for which [`wait_of`](crate::Marathon::wait_of) has changed since the last call.
    pub(super) fn take_reviewed(&mut self) -> BTreeSet<PathId> {
        std::mem::take(&mut self.reviewed)
    }

    /// The global apps whose turn may have come, because other instances have left.
    pub(crate) fn take_woken(&mut self) -> BTreeSet<PathId> {
        match std::mem::take(&mut self.has_departures) {
            true => std::mem::take(&mut self.last_to_leave),
            false => BTreeSet::new(),
        }
    }

    /// Nothing of an app is left.
    pub(crate) fn forget(&mut self, app: &PathId) {
        if self.revisions.contains_key(app) {
            self.restore(app, Revisions::default());
        }
        self.end_watch(app);
        self.ordered.forget(app);
    }
}
