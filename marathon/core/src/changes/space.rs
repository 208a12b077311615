//! Keeps what is [reserved](crate::reserves) for a namespace within its room: its limit `store-bytes`.
//!
//! A change is taken if it fits once all history is gone that nothing needs, or if it reserves no more than before.
//! Afterwards as much of that history is dropped as is necessary.
//!
//! Invariant: what is reserved for a namespace doesn't grow beyond its room.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meros_namespaces::{Limit, Rules};

use super::Draft;
use crate::deployment::{DeploymentId, Plan};
use crate::footprint::{Footprint, PlanSizes};
use crate::instances::Instance;
use crate::output::{ChangeError, Space, Violation};
use crate::path_id::PathId;
use crate::reserves::{self, Reserve};
use crate::state::{Marathon, Out};
use crate::version::Version;

/// A stamped draft, with its complete plan and the deployments that this replaces.
#[derive(Clone, Copy)]
pub(super) struct Change<'a> {
    pub(super) draft: &'a Draft,
    pub(super) plan: &'a Plan,
    pub(super) replaced: &'a [DeploymentId],
}

/// The versions of the changed apps for which there is room in any case.
pub(super) type Admitted = BTreeMap<PathId, BTreeSet<Version>>;

impl Marathon {
    /// Refuses a change for which one of its namespaces has no room.
    pub(super) fn judge_space(&mut self, change: Change<'_>) -> Result<Admitted, ChangeError> {
        let (namespaces, mut admitted) = (self.namespaces_of(change.plan), Admitted::new());
        for (top, rules) in namespaces {
            self.update_footprint(&top);
            let verdict = self.judge_footprint(change, &top, &rules, &mut admitted);
            verdict.map_err(|why| ChangeError::Invalid(vec![Violation::new("/", &*why)]))?;
        }
        Ok(admitted)
    }

    /// What the namespace `name` uses, if it exists.
    pub(crate) fn space_of(&mut self, name: &str) -> Option<Space> {
        let (rules, top) = (self.objects.table().rules(name)?, PathId::from_safe(name).ok()?);
        self.update_footprint(&top);
        let used = self.without_history(&self.footprints.each[&top]);
        Some(Space { used, limit: rules.spec.limit(Limit::StoreBytes) })
    }

    /// Drops history of the namespaces that `plan` has changed, until they are within their room.
    pub(super) fn free_space(&mut self, plan: &Plan, admitted: &Admitted, out: &mut Out) {
        for (top, rules) in self.namespaces_of(plan) {
            // The change may have made a spare version the target of a rollback. That goes only if it must.
            if self.trim_history(&top, &rules, None, out) > 0 {
                self.trim_history(&top, &rules, Some(admitted), out);
            }
            self.footprints.note_shrinking_within(top);
        }
    }

    /// Returns by how much the namespace is still beyond its room.
    pub(super) fn trim_history(
        &mut self,
        top: &PathId,
        rules: &Rules,
        admitted: Option<&Admitted>,
        out: &mut Out,
    ) -> u64 {
        self.update_footprint(top);
        let footprint = self.footprints.each.remove(top).unwrap_or_default();
        let excess = footprint.total().saturating_sub(rules.spec.limit(Limit::StoreBytes));
        let left = self.drop_history(top, &footprint, excess, admitted, out);
        self.footprints.each.insert(top.clone(), footprint);
        left
    }

    /// What would be reserved if all history were gone that nothing needs.
    pub(super) fn without_history(&self, footprint: &Footprint) -> u64 {
        let spare = footprint.apps_with_history().into_iter().map(|app| {
            footprint.app(app) - footprint.app_with(app, &self.versions_to_keep(app)).bytes(app)
        });
        footprint.apps() + footprint.groups() - spare.sum::<u64>()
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

    pub(super) fn update_footprint(&mut self, top: &PathId) {
        let mut footprint = self.footprints.each.remove(top).unwrap_or_default();
        footprint.update(self, top);
        self.footprints.each.insert(top.clone(), footprint);
    }

    fn judge_footprint(
        &self,
        Change { draft, plan, replaced }: Change<'_>,
        top: &PathId,
        rules: &Rules,
        admitted: &mut Admitted,
    ) -> Result<(), String> {
        let (footprint, new) = (&self.footprints.each[top], PlanSizes::of(plan, top));
        let mut after = footprint.apps()
            + footprint.groups_in_deployments(replaced)
            + new.groups
            + reserves::of_groups(&draft.root, top);
        for (app, copies) in &new.apps {
            let mut kept = self.versions_to_keep(app);
            let largest = footprint.app_with(app, &kept).largest.max(*copies);
            let next = draft.root.apps.get(app).filter(|it| it.version == draft.root.version);
            let current = self.root.apps.get(app);
            let scaled =
                current.filter(|it| next.is_some_and(|next| next.revision() == it.revision()));
            kept.retain(|version| scaled.is_none_or(|it| it.version != *version));
            kept.extend(next.map(|it| it.version));
            // An update leaves room for its rollback.
            let is_update = next.is_some() && scaled.is_none() && !draft.is_restore;
            let versions = kept.len() + usize::from(is_update);
            let instances = self.instances_reserved(app, Some(plan));
            after =
                after + Reserve { largest, versions, instances }.bytes(app) - footprint.app(app);
            admitted.insert(app.clone(), kept);
        }
        let before = footprint.apps() + footprint.groups();
        let most = rules.spec.limit(Limit::StoreBytes).max(before);
        if after <= most {
            return Ok(());
        }
        for app in footprint.apps_with_history().into_iter().filter(|it| !new.apps.contains_key(it))
        {
            let least = footprint.app_with(app, &self.versions_to_keep(app));
            after -= footprint.app(app) - least.bytes(app);
            if after <= most {
                return Ok(());
            }
        }
        let verdict = rules.judge_count(Limit::StoreBytes, before, after);
        verdict
            .map_err(|why| format!("{why}; its apps use {} bytes", self.without_history(footprint)))
    }

    /// What an app can't do without: what rollbacks need, and the last version of each revision that has instances.
    fn versions_to_keep(&self, app: &PathId) -> BTreeSet<Version> {
        let running = self.instances.versions(app).map(|it| self.last_of_revision(app, it));
        running.chain(self.versions_for_rollbacks(app)).collect()
    }

    fn last_of_revision(&self, app: &PathId, version: Version) -> Version {
        let later = self.history.get(app).into_iter().flat_map(|all| all.range(version..));
        later.take_while(|it| it.1.revision() <= version).last().map_or(version, |it| *it.0)
    }

    /// Returns what is left of `excess`. Earlier versions of groups go last.
    fn drop_history(
        &mut self,
        top: &PathId,
        footprint: &Footprint,
        mut excess: u64,
        admitted: Option<&Admitted>,
        out: &mut Out,
    ) -> u64 {
        if excess == 0 {
            return 0;
        }
        for app in footprint.apps_with_history() {
            let mut needed = self.versions_to_keep(app);
            if let Some(admitted) = admitted.and_then(|it| it.get(app)) {
                let running = self.instances.versions(app).map(|it| self.last_of_revision(app, it));
                let running = BTreeSet::from_iter(running);
                needed.retain(|it| admitted.contains(it) || running.contains(it));
            }
            excess = excess.saturating_sub(self.shrink(footprint, app, &needed, excess, out));
            if excess == 0 {
                return 0;
            }
        }
        let mut count = 0;
        for size in footprint.undos() {
            if excess > 0 {
                (count, excess) = (count + 1, excess.saturating_sub(size));
            }
        }
        let dropped = Arc::make_mut(&mut self.root_history).drop_oldest(top, count);
        self.forget_undos(dropped, out);
        excess
    }

    /// Drops the oldest versions of an app that aren't `needed`, as far as that helps to free `wanted` bytes. Their
    /// instances get the last version of their revision, which only scaling has made different. Returns what is freed.
    fn shrink(
        &mut self,
        footprint: &Footprint,
        app: &PathId,
        needed: &BTreeSet<Version>,
        wanted: u64,
        out: &mut Out,
    ) -> u64 {
        let history = Arc::clone(&self.history[app]);
        let freed = |kept: &_| footprint.app(app) - footprint.app_with(app, kept).bytes(app);
        let (mut kept, mut dropped) = (BTreeSet::from_iter(history.keys().copied()), Vec::new());
        let wanted = wanted.min(freed(needed));
        for version in history.keys().filter(|it| !needed.contains(it)) {
            if freed(&kept) >= wanted {
                break;
            }
            kept.remove(version);
            dropped.push(*version);
        }
        if dropped.is_empty() {
            return 0;
        }
        let moved = self.instances.of(app).filter(|it| dropped.contains(&it.spec.version));
        let moved = moved.filter_map(|it| {
            let spec = Arc::clone(history.get(&self.last_of_revision(app, it.spec.version))?);
            Some(Arc::new(Instance { spec, ..Instance::clone(it) }))
        });
        Vec::from_iter(moved).into_iter().for_each(|instance| self.save(instance, out));
        self.drop_versions(app, &dropped, out);
        freed(&kept)
    }
}
