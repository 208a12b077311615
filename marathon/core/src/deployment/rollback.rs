//! Undoing a deployment: stopping it, and changing back what it changed.
//!
//! Only that: what others changed since stays. The revert is a deployment of its own, to the
//! revisions that were stable when the undone one began.

use std::collections::BTreeSet;
use std::sync::Arc;

use meros_proto::time::Now;

use super::progress::CANCELLED;
use super::{DeploymentId, Plan};
use crate::apps::RunSpec;
use crate::changes::Draft;
use crate::groups::Root;
use crate::output::{ChangeDone, ChangeError};
use crate::path_id::PathId;
use crate::reconciler::Revisions;
use crate::state::{Marathon, Out};

impl Marathon {
    /// Ends a deployment: with `force` it is only stopped, otherwise undone, too.
    pub(crate) fn cancel_deployment(
        &mut self,
        now: Now,
        id: &DeploymentId,
        force: bool,
        out: &mut Out,
    ) -> Result<ChangeDone, ChangeError> {
        let plan = self
            .deployments
            .plan(id)
            .map(Arc::clone)
            .ok_or_else(|| ChangeError::DeploymentNotFound(id.clone()))?;
        if force {
            self.stop_deployment(now, id, CANCELLED.into(), out);
            for app in plan.affected.keys() {
                self.reconciler.change(app, Revisions::stop);
                self.reconciler.end_watch(app);
            }
            return Ok(ChangeDone::of(self.root.version, plan));
        }
        self.undo(now, &plan, CANCELLED.into(), out)
    }

    /// Undoes the deployment in which the update of `app` has failed, if that app asks for it and has
    /// a stable revision. Otherwise the update stays paused.
    pub(super) fn roll_back(
        &mut self,
        now: Now,
        id: &DeploymentId,
        app: &PathId,
        why: &str,
        out: &mut Out,
    ) {
        let Some((plan, target)) = self.deployments.plan(id).zip(self.root.apps.get(app)) else {
            return;
        };
        let revisions = self.reconciler.of(app);
        if !revisions.rolls_back(target) || !revisions.has_finished(self.stable_of(target), target)
        {
            return;
        }
        // No user has asked for it, so new apps with data stay, and apps that were never stable go on.
        let created: BTreeSet<_> = plan.created().collect();
        let mut plan = Plan::clone(plan);
        plan.affected.retain(|app, it| match (&it.before, &it.after) {
            // It has the data of a removed app, of whose revisions a new leader knows nothing.
            (Some(_), Some(_)) if created.contains(app) => false,
            (Some(before), Some(after)) => self.reconciler.of(app).has_finished(before, after),
            (None, Some(new)) => !new.is_resident(),
            (_, None) => true,
        });
        // A refusal is published as an event.
        let undone =
            self.undo(now, &plan, format!("The upgrade was rolled back: {app}: {why}"), out);
        if let Some(restored) = self.root.apps.get(app).filter(|_| undone.is_ok()) {
            Arc::make_mut(&mut self.reconciler.rollbacks)
                .insert(app.clone(), (restored.revision(), why.to_owned()));
        }
    }

    fn undo(
        &mut self,
        now: Now,
        plan: &Plan,
        why: String,
        out: &mut Out,
    ) -> Result<ChangeDone, ChangeError> {
        let mut draft = revert(&self.root, plan);
        draft.keep_autoscaled_numbers(&self.root);
        draft.undoes = Some((plan.id.clone(), why));
        (draft.is_direct, draft.is_restore) = (true, true);
        self.carry_out(now, Ok(draft), PathId::root(), true, out)
    }
}

/// The root without what `plan` changed.
fn revert(root: &Root, plan: &Plan) -> Draft {
    let mut draft = Draft::new(root);
    draft.root.groups.extend(plan.groups_before.clone());
    for above in plan.groups_before.keys().flat_map(PathId::ancestors) {
        draft.root.groups.entry(above).or_default();
    }
    for (app, change) in &plan.affected {
        let adjusted = root.apps.get(app).filter(|current| {
            let differs = |it: &Arc<RunSpec>| {
                it.routes != current.routes || it.autoscale != current.autoscale
            };
            // A site keeps its login also if that came with the change that is undone.
            let is_protected = current.routes.iter().any(|rule| rule.is_protected());
            change.after.as_ref().is_some_and(differs)
                || (is_protected
                    && change.before.as_ref().is_some_and(|before| before.routes != current.routes))
        });
        match &change.before {
            Some(before) => draft.put_app(match adjusted {
                Some(current) => Arc::new(before.with_live_settings_of(current)),
                None => Arc::clone(before),
            }),
            None => {
                draft.root.apps.remove(app);
            }
        }
    }
    for group in plan.added_groups.iter().rev() {
        if draft.root.is_empty_group(group) {
            draft.root.groups.remove(group);
        }
    }
    draft
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::deployment::plan::tests::root;
    use crate::groups::tests::id;

    #[test]
    fn a_revert_undoes_what_the_plan_changed_and_nothing_else() {
        let before = root(&[("/a", 1, 1, ""), ("/b", 1, 1, ""), ("/c", 1, 1, "")]);
        let after = root(&[("/b", 5, 1, ""), ("/c", 1, 1, ""), ("/new/d", 1, 2, "")]);
        let added = BTreeSet::from([id("/new")]);
        let plan = Plan::between(&before, &after, DeploymentId::new(1), BTreeMap::new(), added);
        // Meanwhile somebody scaled `/c`, and put `/e` in.
        let current =
            root(&[("/b", 5, 1, ""), ("/c", 9, 1, ""), ("/new/d", 1, 2, ""), ("/e", 1, 3, "")]);
        let reverted = revert(&current, &plan).root;
        let apps: Vec<_> =
            reverted.apps.iter().map(|(id, spec)| (id.as_str(), spec.instances)).collect();
        assert_eq!(apps, [("/a", 1), ("/b", 1), ("/c", 9), ("/e", 1)]);
        assert!(!reverted.groups.contains_key(&id("/new")));
    }

    #[test]
    fn a_group_that_others_put_something_into_stays() {
        let before = root(&[]);
        let after = root(&[("/new/d", 1, 2, "")]);
        let added = BTreeSet::from([id("/new")]);
        let plan = Plan::between(&before, &after, DeploymentId::new(1), BTreeMap::new(), added);
        let current = root(&[("/new/d", 1, 2, ""), ("/new/e", 1, 3, "")]);
        assert!(revert(&current, &plan).root.groups.contains_key(&id("/new")));
    }
}
