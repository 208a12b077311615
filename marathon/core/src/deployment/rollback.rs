//! Undoing a deployment: stopping it, and changing back what it changed.
//!
//! Only that: what others changed since stays. The revert is a deployment of its own.

use std::sync::Arc;

use meros_proto::time::Now;

use super::progress::CANCELLED;
use super::{DeploymentId, Plan};
use crate::changes::Draft;
use crate::groups::Root;
use crate::instances::{Condition, Goal};
use crate::output::{ChangeDone, ChangeError};
use crate::path_id::PathId;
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
            return Ok(ChangeDone::of(self.root.version, plan));
        }
        self.undo(now, &plan, CANCELLED.into(), out)
    }

    /// Undoes a failed update. No user has asked for it, so new apps with data stay.
    pub(super) fn roll_back(
        &mut self,
        now: Now,
        plan: &Plan,
        why: &str,
        out: &mut Out,
    ) -> Result<ChangeDone, ChangeError> {
        let mut plan = plan.clone();
        plan.affected.retain(|_, it| {
            it.before.is_some() || !it.after.as_ref().is_some_and(|new| new.is_resident())
        });
        self.undo(now, &plan, format!("The upgrade was rolled back: {why}"), out)
    }

    fn undo(
        &mut self,
        now: Now,
        plan: &Plan,
        why: String,
        out: &mut Out,
    ) -> Result<ChangeDone, ChangeError> {
        let mut draft = revert(&self.root, plan);
        (draft.undoes, draft.is_direct) = (Some((plan.id.clone(), why)), true);
        // Instances that still run the old configuration aren't replaced by equal ones.
        for before in plan.affected.values().filter_map(|app| app.before.as_ref()) {
            let same = self.instances.of(&before.id).filter(|it| {
                it.spec.version_info.last_config_change == before.version_info.last_config_change
            });
            let running =
                same.filter(|it| it.goal == Goal::Running && it.condition() == Condition::Running);
            draft.kept.extend(running.map(|it| it.id.clone()));
        }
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
        match &change.before {
            Some(before) => draft.put_app(Arc::clone(before)),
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
