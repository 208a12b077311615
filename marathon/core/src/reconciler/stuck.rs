//! Recognizes updates that won't finish by themselves, so that a correction may replace their deployment unforced.

use super::Pause;
use super::fetches::FAILURES_MAX;
use crate::apps::RunSpec;
use crate::deployment::{DeploymentId, Plan};
use crate::path_id::PathId;
use crate::state::Marathon;
use meros_proto::phrase::NOT_LAUNCHED;

impl Marathon {
    /// Whether `plan` gives an app that `deployment` is stuck on a new revision, removes it, or scales away
    /// instances that can never start.
    pub(crate) fn corrects(&self, plan: &Plan, deployment: &DeploymentId) -> bool {
        let Some(running) = self.deployments.plan(deployment) else { return false };
        // A replaced deployment can no longer be rolled back, which returns a removed app with its data.
        let removes_data = |app: &PathId| {
            running.removes(app) && self.instances.of(app).any(|instance| instance.has_data())
        };
        let is_corrected = |app: &PathId| {
            plan.affected.get(app).zip(self.root.apps.get(app)).is_some_and(|(change, target)| {
                let next = change.after.as_ref();
                let is_replaced = next.is_none_or(|next| next.revision() != target.revision());
                let is_scaled_down = next.is_some_and(|next| next.instances < target.instances);
                match self.has_too_many_writers(target) {
                    true => is_replaced || is_scaled_down,
                    false => is_replaced && self.is_stuck(target),
                }
            })
        };
        running.affected.keys().any(is_corrected) && !running.affected.keys().any(removes_data)
    }

    /// Whether an agent's failure to get the images or URIs of `target` holds its update up.
    pub(super) fn fails_to_fetch(&self, target: &RunSpec) -> bool {
        let Some(problem) = self.reconciler.fetches.problem(target) else { return false };
        let keeps_old_instance = || {
            self.instances.all_of_agent(&problem.agent).any(|instance| {
                instance.spec.id == target.id && instance.spec.version < target.revision()
            })
        };
        !self.has_come_up(target) || (problem.attempts >= FAILURES_MAX && keeps_old_instance())
    }

    fn is_stuck(&self, target: &RunSpec) -> bool {
        let fails_to_launch = self.failures.get(&target.id).is_some_and(|failure| {
            failure.version >= target.revision() && NOT_LAUNCHED.begins(&failure.message)
        });
        matches!(self.reconciler.of(&target.id).pause(), Some(Pause::Failure(_)))
            || self.fails_to_fetch(target)
            || (fails_to_launch && !self.has_come_up(target))
    }

    fn has_come_up(&self, target: &RunSpec) -> bool {
        self.instances.tally(&target.id, target.revision()..).up > 0
    }
}
