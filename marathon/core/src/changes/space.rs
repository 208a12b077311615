//! Keeps what is stored for a namespace within its limit `store-bytes`.
//!
//! A change is taken if it fits once all history is gone that nothing needs. Afterwards as much of that is dropped as
//! is necessary. A change that brings nothing new, such as scaling down or a rollback, may exceed the limit. It never
//! makes an app's largest definition larger, and the versions that it can pile up are bounded.

use std::collections::BTreeSet;
use std::sync::Arc;

use meros_namespaces::{Limit, Rules};

use super::Draft;
use crate::apps::RunSpec;
use crate::deployment::{DeploymentId, Plan};
use crate::footprint::{self, Footprint};
use crate::groups::{at_or_within, within};
use crate::output::{ChangeError, Violation};
use crate::path_id::PathId;
use crate::records::Record;
use crate::state::{Marathon, Out};

/// Beyond twice the limit, an app that needs more versions than this can only be suspended or removed.
const VERSIONS_BEYOND_LIMIT_MAX: usize = 4;

/// A stamped draft, with its complete plan and the deployments that this replaces.
#[derive(Clone, Copy)]
pub(super) struct Change<'a> {
    pub(super) draft: &'a Draft,
    pub(super) plan: &'a Plan,
    pub(super) replaced: &'a [DeploymentId],
}

impl Marathon {
    /// Refuses a change for which one of its namespaces has no room.
    pub(super) fn judge_space(&mut self, change: Change<'_>) -> Result<(), ChangeError> {
        for (top, rules) in self.namespaces_of(change.plan) {
            let footprint = self.take_footprint(&top);
            let verdict = self.judge_footprint(change, &top, &rules, &footprint);
            self.footprints.insert(top, footprint);
            verdict.map_err(|why| ChangeError::Invalid(vec![Violation::new("/", &*why)]))?;
        }
        Ok(())
    }

    /// Drops history of the namespaces that `plan` has changed, until they are within their limits.
    pub(super) fn free_space(&mut self, plan: &Plan, out: &mut Out) {
        for (top, rules) in self.namespaces_of(plan) {
            let footprint = self.take_footprint(&top);
            let excess = footprint.total().saturating_sub(rules.spec.limit(Limit::StoreBytes));
            if excess > 0 {
                self.drop_history(&footprint, excess, out);
            }
            self.footprints.insert(top, footprint);
        }
    }

    fn namespaces_of(&self, plan: &Plan) -> Vec<(PathId, Rules)> {
        let ids = plan.affected.keys().chain(plan.groups_before.keys()).chain(&plan.added_groups);
        let names = BTreeSet::from_iter(ids.filter_map(|id| id.segments().next()));
        let found = names.into_iter().filter_map(|name| {
            let rules = self.objects.table().rules(name)?;
            Some((PathId::from_safe(name).ok()?, rules))
        });
        found.collect()
    }

    fn take_footprint(&mut self, top: &PathId) -> Footprint {
        let mut footprint = self.footprints.remove(top).unwrap_or_default();
        footprint.update(self, top);
        footprint
    }

    fn judge_footprint(
        &self,
        Change { draft, plan, replaced }: Change<'_>,
        top: &PathId,
        rules: &Rules,
        footprint: &Footprint,
    ) -> Result<(), String> {
        let most = rules.spec.limit(Limit::StoreBytes);
        let after = within(&plan.affected, top).filter_map(|it| it.1.after.as_ref());
        let new = after.filter(|it| it.version == draft.root.version);
        let new = Vec::from_iter(new.map(|it| (it, footprint::of_spec(it))));
        let mut versions = footprint.versions() + new.iter().map(|it| it.1).sum::<u64>();
        let others = footprint.deployments_except(replaced)
            + footprint::of_plan(plan, top)
            + footprint::of_groups(&draft.root, top);
        if versions + others <= most {
            return Ok(());
        }
        for app in footprint.apps_with_history() {
            let spare = self.spare_versions(app).into_iter();
            versions -= spare.map(|it| footprint.version(app, it)).sum::<u64>();
            if versions + others <= most {
                return Ok(());
            }
        }

        let is_undo = draft.undoes.is_some();
        let keeps_groups = at_or_within(&draft.root.groups, top)
            .all(|(id, new)| self.root.groups.get(id).is_some_and(|it| it.has_settings_of(new)));
        let may_exceed = |&(spec, size): &(&Arc<RunSpec>, u64)| {
            let current = self.root.apps.get(&spec.id);
            let is_smaller = current.is_some_and(|it| size < footprint.version(&it.id, it.version));
            let suspends = spec.instances == 0 && current.is_some_and(|it| it.instances > 0);
            let needed = || {
                let kept = self.history.get(&spec.id).map_or(0, |it| it.len());
                kept - self.spare_versions(&spec.id).len()
            };
            (is_undo || is_smaller || self.repeats_definition(spec, draft.is_restore))
                && (suspends || versions / 2 <= most || needed() <= VERSIONS_BEYOND_LIMIT_MAX)
        };
        match (is_undo || keeps_groups) && new.iter().all(may_exceed) {
            true => Ok(()),
            false => rules.judge_count(Limit::StoreBytes, 0, versions + others),
        }
    }

    /// Whether `spec` is defined like a kept version, whatever the values of its secrets, and isn't just scaled up.
    fn repeats_definition(&self, spec: &RunSpec, is_restore: bool) -> bool {
        let is_alike = |other: &Arc<RunSpec>| {
            !spec.eviction_rules_differ(other) && !spec.differs_beyond_values(other)
        };
        match self.root.apps.get(&spec.id).filter(|it| is_alike(it)) {
            Some(current) => is_restore || spec.instances <= current.instances,
            None => self.history.get(&spec.id).is_some_and(|all| all.values().any(is_alike)),
        }
    }

    /// Earlier versions of the root go last, because all namespaces share them.
    fn drop_history(&mut self, footprint: &Footprint, mut excess: u64, out: &mut Out) {
        let mut is_in_excess = |size: u64| {
            let before = excess;
            excess = excess.saturating_sub(size);
            before > 0
        };
        for app in footprint.apps_with_history() {
            if !is_in_excess(0) {
                return;
            }
            let mut spare = self.spare_versions(app);
            spare.retain(|it| is_in_excess(footprint.version(app, *it)));
            if !spare.is_empty() {
                self.drop_versions(app, &spare, out);
            }
        }
        if let Some((last, _)) = footprint.undos().take_while(|it| is_in_excess(it.1)).last() {
            for version in Arc::make_mut(&mut self.root_history).drop_through(last) {
                out.persist(Record::UndoGone(version));
            }
        }
    }
}
