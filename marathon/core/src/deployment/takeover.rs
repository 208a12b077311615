//! What a deployment inherits: from those that it replaces, and from the last leader.
//!
//! A forced change takes over the remaining work, also for other apps. Forced scaling, as by an
//! external autoscaler, keeps an update's pause and approvals. A forced new revision begins at its
//! first step.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{ActionKind, Affected, DeploymentId, Plan};
use crate::apps::RunSpec;
use crate::groups::Root;
use crate::path_id::PathId;
use crate::reconciler::{Pace, Revisions};
use crate::state::Marathon;

impl Marathon {
    /// Completes a plan towards `target` with what the two roots don't show: the apps that were
    /// `resent` to finish their update, what the `replaced` deployments leave unfinished, and the
    /// stable revisions, which an undo returns to.
    pub(crate) fn take_over(
        &self,
        plan: &mut Plan,
        target: &Root,
        resent: &BTreeSet<PathId>,
        replaced: &[DeploymentId],
    ) {
        let unchanged = |app: &PathId| {
            let spec = target.apps.get(app).cloned();
            Affected { before: spec.clone(), after: spec }
        };
        let mut actions = BTreeMap::new();
        for app in resent {
            plan.affected.insert(app.clone(), unchanged(app));
            actions.insert(app.clone(), ActionKind::Restart);
        }
        for other in replaced.iter().filter_map(|id| self.deployments.get(id)) {
            for (app, change) in &other.plan().affected {
                // A removal is unfinished until its deployment ends: it may yet be undone.
                if other.plan().removes(app) {
                    self.take_over_removal(plan, other.plan(), change, &mut actions);
                } else if let Some(action) = other.unfinished_action(app)
                    && !plan.affected.contains_key(app)
                {
                    plan.affected.insert(app.clone(), unchanged(app));
                    actions.insert(app.clone(), action.kind.clone());
                }
            }
        }
        for (app, change) in &mut plan.affected {
            let Some(current) = self.root.apps.get(app) else { continue };
            let (revisions, stable) = (self.reconciler.of(app), self.stable_of(current));
            if revisions.has_finished(stable, current) && !Arc::ptr_eq(stable, current) {
                let RunSpec { instances, is_idle, .. } = **current;
                change.before =
                    Some(Arc::new(RunSpec { instances, is_idle, ..RunSpec::clone(stable) }));
            }
            let goes_on = !revisions.is_stopped()
                && revisions.is_unfinished()
                && (!Arc::ptr_eq(stable, current) || self.has_outdated(current));
            if goes_on && change.after.as_ref().is_some_and(|it| it.instances > 0) {
                actions.entry(app.clone()).or_insert(ActionKind::Restart);
            }
        }
        plan.amend(target, actions);
    }

    fn take_over_removal(
        &self,
        plan: &mut Plan,
        other: &Plan,
        removal: &Affected,
        actions: &mut BTreeMap<PathId, ActionKind>,
    ) {
        let Some(app) = removal.before.as_ref().map(|it| &it.id) else { return };
        if let Some(created) = plan.affected.get_mut(app) {
            // It goes on with its volumes, which an undo must not remove.
            if self.instances.of(app).any(|it| it.has_data()) {
                created.before.clone_from(&removal.before);
            }
            return;
        }
        plan.affected.insert(app.clone(), removal.clone());
        actions.insert(app.clone(), ActionKind::Stop);
        for group in app.ancestors().into_iter().filter(|it| !self.root.groups.contains_key(it)) {
            let before = other.groups_before.get(&group).cloned();
            plan.groups_before.extend(before.map(|before| (group, before)));
        }
    }

    /// Takes up the stored deployments, and the revisions that are `stored` for the apps. Releases
    /// before 0.3.0 store none: the original of an open deployment is stable then.
    pub(crate) fn restore_deployments(
        &mut self,
        plans: Vec<Arc<Plan>>,
        mut stored: BTreeMap<PathId, Revisions>,
    ) {
        let root = Arc::clone(&self.root);
        for plan in plans {
            let deployment = self.deployments.add(Arc::clone(&plan), &root);
            let first: BTreeSet<_> = deployment.first_apps().iter().cloned().collect();
            for target in plan.affected.keys().filter_map(|app| root.apps.get(app)) {
                let app = &target.id;
                let mut revisions = stored
                    .remove(app)
                    .unwrap_or_else(|| self.migrated(&plan, target, first.contains(app)));
                if !revisions.is_stopped() && target.instances > 0 {
                    let old = self.instances.tally(app, ..target.revision()).counted;
                    let new = self.instances.tally(app, target.revision()..).counted;
                    let approved = plan.control.approved.get(app).copied().unwrap_or(0);
                    revisions.adopt(approved, plan.control.paused.get(app).cloned(), (old, new));
                }
                self.reconciler.restore(app, revisions);
            }
            self.dirty.extend(plan.affected.keys().cloned());
        }
        for (app, mut revisions) in stored {
            root.apps.get(&app).into_iter().for_each(|target| revisions.lose_deployment(target));
            self.reconciler.restore(&app, revisions);
        }
    }

    fn migrated(&self, plan: &Plan, target: &RunSpec, is_first: bool) -> Revisions {
        let app = &target.id;
        let before = plan.affected.get(app).and_then(|it| it.before.as_ref());
        let is_new = self.instances.tally(app, target.version..).all > 0;
        let has_outdated = self.has_outdated(target);
        let pace = match plan.control.is_direct {
            // That release has passed all steps if no old instance is left.
            _ if !has_outdated => Pace::Immediate,
            true => Pace::Rollback,
            false => Pace::Rollout,
        };
        // After forced scaling the original is of the target revision, and only instances tell.
        let running = self.instances.versions(app).find(|it| *it < target.revision());
        let stable = before.map(|it| it.version).filter(|it| *it < target.revision()).or(running);
        let restarts = self.deployments.get(&plan.id).and_then(|it| it.unfinished_action(app));
        let is_update =
            before.is_none() || restarts.is_some_and(|it| it.kind == ActionKind::Restart);
        let mut revisions = match is_update {
            true => Revisions::of_earlier_release(stable, pace, target.instances),
            false => Revisions::default(),
        };
        match is_first || is_new {
            true => revisions.open(),
            false => {
                let counted = self.instances.tally(app, ..).counted;
                revisions.hold(u32::try_from(counted).unwrap_or(u32::MAX));
            }
        }
        revisions
    }
}
