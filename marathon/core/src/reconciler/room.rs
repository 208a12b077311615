//! How many instances may be added to an app. The starts of updates, evictions and scaling ask here.
//!
//! An instance that is ending may still have its place:
//!
//! | the app | waits for the end of |
//! | --- | --- |
//! | is only scaled or kept | none, as in Marathon |
//! | is being updated | old instances, as far as the over-capacity doesn't cover them |
//! | starts a successor | all, as far as the over-capacity doesn't cover them |
//! | stops first | all that can be reached |
//!
//! The two sides of a blue-green update have their own places.

use super::Revisions;
use super::allowance::Allowance;
use super::capacity::Bounds;
use super::census::Census;
use super::replace::Stage;
use crate::apps::RunSpec;
use crate::state::Marathon;

/// The free places of an app.
pub(super) struct Room<'a> {
    target: &'a RunSpec,
    revisions: &'a Revisions,
    census: &'a Census,
}

impl Marathon {
    pub(super) fn room<'a>(&'a self, target: &'a RunSpec, census: &'a Census) -> Room<'a> {
        Room { target, revisions: self.reconciler.of(&target.id), census }
    }
}

impl Room<'_> {
    /// New instances that an update may start.
    pub(super) fn for_new(&self, bounds: &Bounds, stage: Stage) -> usize {
        let Census { old, new, successors, .. } = self.census;
        let ending_new = if self.target.stops_first() { new.ending } else { 0 };
        // An old instance that is between two tasks keeps its place.
        let others = old.active.max(old.counted + old.stopping) + successors.len() + ending_new;
        let room = bounds.may_start(stage.allowance.total, others, new.counted);
        room.min(stage.paced.saturating_sub(new.counted + self.stopping_new()))
    }

    /// Stable instances that an update starts for the old ones that were lost before their turn.
    pub(super) fn for_lost(&self, stage: Stage) -> usize {
        let (Census { old, new, .. }, allowance) = (self.census, stage.allowance);
        let before = self.revisions.update().map_or(0, |it| it.protected as usize);
        let replaced = stage.paced.max(new.counted.min(allowance.new_max));
        let floor = allowance.old_min.max(allowance.total.min(before).saturating_sub(replaced));
        let stopping = if allowance.is_standby { 0 } else { self.stopping_new() };
        floor.saturating_sub(old.counted + old.ending + stopping)
    }

    /// The stable and the new instances that are missing while none are being replaced.
    pub(super) fn for_missing(&self, allowance: Allowance) -> (usize, usize) {
        let (census, ending) = (self.census, self.awaited_ends(allowance.total));
        let serving = if allowance.is_standby { census.old } else { census.all() };
        let missing = allowance.total.saturating_sub(serving.counted + ending);
        let old_missing = allowance.old_min.saturating_sub(census.old.counted + ending);
        let new = match allowance.is_standby {
            true => 0,
            false => allowance.new_max.saturating_sub(census.new.counted),
        };
        let new = new.min(missing.saturating_sub(old_missing));
        (old_missing.max(missing - new), new)
    }

    /// Successors of evicted instances. One at a time is always possible, or a small app could never move.
    pub(super) fn for_successors(&self) -> usize {
        let (census, wanted) = (self.census, self.revisions.wanted(self.target));
        let capacity = wanted as f64 * (1.0 + self.target.upgrade.maximum_over_capacity);
        let present = census.all().counted + census.all().ending + census.successors.len();
        let is_idle = census.successors.is_empty() && census.departing == 0;
        (capacity.floor() as usize).saturating_sub(present).max(is_idle.into())
    }

    fn stopping_new(&self) -> usize {
        if self.target.stops_first() { self.census.new.stopping } else { 0 }
    }

    /// How many instances have to end before their places are filled.
    fn awaited_ends(&self, total: usize) -> usize {
        let Self { target, revisions, census } = *self;
        let is_frozen = revisions.update().is_some_and(|it| it.frozen.is_some());
        let of_update = match revisions.is_unfinished() && !revisions.is_stopped() {
            true => {
                let over = (total as f64 * target.upgrade.maximum_over_capacity) as usize;
                census.old.ending.min(census.old.active).saturating_sub(over)
            }
            false => 0,
        };
        match target.stops_first() {
            true if is_frozen || target.has_exclusive_volumes() => census.all().ending,
            true => census.departing.max(census.all().stopping).max(of_update),
            false => of_update,
        }
    }
}
