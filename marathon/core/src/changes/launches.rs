//! Admits the instances that no change has reserved [space](super::space) for: those of global apps, and replacements
//! beyond what an update needs. One that doesn't fit waits until its namespace shrinks or gets a higher limit.

use std::mem::take;
use std::sync::Arc;

use meros_namespaces::{Limit, Rules};

use crate::apps::RunSpec;
use crate::footprint::Margin;
use crate::path_id::PathId;
use crate::state::{Marathon, Out};

impl Marathon {
    /// How many of `count` new instances there is space for. The others are noted as waiting.
    pub(crate) fn admit_instances(&mut self, spec: &RunSpec, count: usize) -> usize {
        let app = &spec.id;
        let plan = self.deployments.lock_of(app).and_then(|id| self.deployments.plan(id));
        let reserved = self.instances_admitted(app, plan.map(AsRef::as_ref)) as usize;
        let covered = reserved.saturating_sub(self.instances_stored(app)).min(count);
        let admitted = covered + self.take_space(spec, count - covered);
        if admitted < count {
            *self.footprints.waiting.entry(app.clone()).or_default() += count - admitted;
        }
        admitted
    }

    /// Counts up to `count` further instances toward an app's namespace, and returns how many.
    pub(crate) fn take_space(&mut self, spec: &RunSpec, count: usize) -> usize {
        // A new leader doesn't know the namespaces at once. Their groups enforce their roles.
        if count == 0 || !self.objects.is_known() && self.root.enforces_role(&spec.id) {
            return 0;
        }
        let Some(top) = self.footprints.top_of(&spec.id) else { return count };
        let footprint = &self.footprints.each[&top];
        let Margin { spare, is_exact, .. } = footprint.margin;
        if footprint.instance(&spec.id).is_none_or(|it| !is_exact && it * count as u64 > spare) {
            self.count_margin(&top);
        }
        let Some(footprint) = self.footprints.each.get_mut(&top) else { return 0 };
        let Some(each) = footprint.instance(&spec.id) else { return 0 };
        let margin = &mut footprint.margin;
        let admitted = (margin.spare / each).min(count as u64);
        margin.has_refused |= admitted < count as u64;
        if admitted * each > margin.free {
            self.footprints.crowded.insert(top);
        }
        margin.spare -= admitted * each;
        margin.free = margin.free.saturating_sub(admitted * each);
        admitted as usize
    }

    /// Drops the history whose space new instances have taken.
    pub(crate) fn trim_crowded(&mut self, out: &mut Out) {
        for top in take(&mut self.footprints.crowded) {
            if let Some(rules) = self.rules_at(&top) {
                self.trim_history(&top, &rules, None, out);
            }
        }
    }

    /// Lets the apps try again whose namespaces may have space now.
    pub(crate) fn wake_relieved(&mut self) {
        for top in take(&mut self.footprints.relieved) {
            let waiting = self.footprints.waiting.keys().filter(|it| it.is_within(&top));
            self.dirty.extend(waiting.cloned());
            let apps = self.root.apps_within(&top).filter(|it| it.global);
            let apps = apps.filter(|it| self.vacancies.lacks_space(&it.id));
            for app in Vec::from_iter(apps.map(Arc::clone)) {
                self.request_offers(&app.id);
            }
        }
    }

    fn count_margin(&mut self, top: &PathId) {
        self.update_footprint(top);
        let room = self.rules_at(top).map_or(0, |it| it.spec.limit(Limit::StoreBytes));
        let least = self.without_history(&self.footprints.each[top]);
        if let Some(footprint) = self.footprints.each.get_mut(top) {
            footprint.margin.free = room.saturating_sub(footprint.total());
            (footprint.margin.spare, footprint.margin.is_exact) =
                (room.saturating_sub(least), true);
        }
    }

    fn rules_at(&self, top: &PathId) -> Option<Rules> {
        self.objects.table().rules(top.segments().next()?)
    }
}
