//! How many instances may run the target revision, and how many old ones have to stay.
//!
//! There is no pause at 100 %, unless that is the first step. An update that also lowers
//! `instances` does so after the last approval. If the first step covers all instances, one old
//! instance stays beside them, unless the upgrade strategy or a volume forbids that.

use super::Revisions;
use crate::apps::{Rollout, RunSpec};

/// What steps, approvals and failures allow at the moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Allowance {
    /// How many instances serve. An update that also shrinks the app does so after the last step.
    pub(super) total: usize,
    /// The most that may run the target.
    pub(super) new_max: usize,
    /// The fewest that run an earlier revision.
    pub(super) old_min: usize,
    /// The new instances wait for a blue-green switch.
    pub(super) is_standby: bool,
    /// Nothing limits the target.
    pub(super) is_final: bool,
}

impl Allowance {
    /// The most instances that stay side by side.
    pub(super) fn most(&self) -> usize {
        self.total.max(self.old_min + self.new_max)
    }
}

impl Revisions {
    /// Whether the update waits at a step, or will.
    pub(super) fn has_step_ahead(&self, target: &RunSpec) -> bool {
        let open = self.policy(target).zip(self.approved());
        open.is_some_and(|(policy, approved)| {
            next_step(policy, approved, target.instances as usize).is_some()
        })
    }

    /// The allowance of an app that is to have `wanted` instances.
    pub(super) fn allowance(&self, target: &RunSpec, wanted: usize) -> Allowance {
        let all = Allowance {
            total: wanted,
            new_max: wanted,
            old_min: 0,
            is_standby: false,
            is_final: true,
        };
        let Some(update) = self.update().filter(|_| self.other_stable(target).is_some()) else {
            return all;
        };
        let is_standby = self.standby(target).is_some();
        let limited = Allowance { is_standby, is_final: false, ..all };
        if !update.has_begun || (wanted == 0 && !target.global) {
            return Allowance { new_max: 0, old_min: wanted, ..limited };
        }
        let total = if target.global { wanted } else { wanted.max(update.protected as usize) };
        // An app that is held at more instances than it is to have gets no larger steps for that.
        let base = if target.global { wanted } else { wanted.min(target.instances as usize) };
        let step = self.policy(target).and_then(|it| next_step(it, update.approved, base));
        let allowance = match step {
            _ if is_standby => Allowance { total, old_min: total, ..limited },
            Some(new_max) => {
                let old_min = total.saturating_sub(new_max).max(may_keep_one(target, total).into());
                Allowance { total, new_max, old_min, ..limited }
            }
            None => all,
        };
        let Some((old, new)) = update.frozen else { return allowance };
        let (total, new_max) = (allowance.total, allowance.new_max.min(new));
        let old_min = allowance.old_min.max(total.saturating_sub(new_max)).max(old.min(total));
        Allowance { total, new_max, old_min, ..limited }
    }
}

/// The number of new instances at the next pause. A step that covers all instances is left out
/// once another has been approved.
fn next_step(policy: &Rollout, approved: usize, wanted: usize) -> Option<usize> {
    let reached = policy.steps.get(..=approved)?.iter().map(|step| step.of(wanted)).max()?;
    (approved == 0 || reached < wanted).then_some(reached.max(1))
}

/// Whether the upgrade strategy has room for an old instance beside `total` new ones.
fn may_keep_one(target: &RunSpec, total: usize) -> bool {
    let (total, strategy) = (total as f64, target.upgrade);
    let has_room = (total * strategy.maximum_over_capacity) >= 1.0
        || (total * strategy.minimum_health_capacity).ceil() >= total;
    has_room && !target.global && !target.has_exclusive_volumes()
}
