//! How many bytes are stored for a namespace.
//!
//! Only sizes are remembered, so that nothing is encoded twice. What exists is read from the state each time, and so
//! a new leader comes to the same count.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;

use crate::apps::RunSpec;
use crate::deployment::{DeploymentId, Plan};
use crate::groups::history::Undo;
use crate::groups::{Group, Root, at_or_within, within};
use crate::path_id::PathId;
use crate::records::Record;
use crate::state::Marathon;
use crate::version::Version;
use crate::view::VersionsOfApp;

/// What a group takes besides its id and its dependencies.
const GROUP_BYTES: usize = 80;

/// The sizes of what is stored for one top-level group.
#[derive(Debug, Default)]
pub(crate) struct Footprint {
    apps: BTreeMap<PathId, AppSizes>,
    deployments: BTreeMap<DeploymentId, u64>,
    undos: BTreeMap<Version, u64>,
    groups: u64,
}

#[derive(Debug, Default)]
struct AppSizes {
    versions: BTreeMap<Version, u64>,
    sum: u64,
}

impl Footprint {
    /// Catches up with what `marathon` has within `top`.
    pub(crate) fn update(&mut self, marathon: &Marathon, top: &PathId) {
        let mut known = take(&mut self.apps);
        let apps = within(&marathon.history, top).map(|(app, versions)| {
            (app.clone(), known.remove(app).unwrap_or_default().updated(versions))
        });
        self.apps = apps.collect();

        let known = take(&mut self.deployments);
        for plan in marathon.deployments.within(top) {
            let size = known.get(&plan.id).copied().unwrap_or_else(|| of_plan(plan, top));
            self.deployments.insert(plan.id.clone(), size);
        }

        let known = take(&mut self.undos);
        for undo in marathon.root_history.changes() {
            let size = known.get(&undo.version).copied().unwrap_or_else(|| of_undo(undo, top));
            self.undos.insert(undo.version, size);
        }
        self.groups = of_groups(&marathon.root, top);
    }

    pub(crate) fn total(&self) -> u64 {
        let copies: u64 = self.deployments.values().chain(self.undos.values()).sum();
        self.versions() + copies + self.groups
    }

    /// The size of all versions of apps.
    pub(crate) fn versions(&self) -> u64 {
        self.apps.values().map(|it| it.sum).sum()
    }

    pub(crate) fn version(&self, app: &PathId, version: Version) -> u64 {
        self.apps.get(app).and_then(|it| it.versions.get(&version)).copied().unwrap_or(0)
    }

    /// The size of the deployments that aren't `replaced`.
    pub(crate) fn deployments_except(&self, replaced: &[DeploymentId]) -> u64 {
        let gone: u64 = replaced.iter().filter_map(|id| self.deployments.get(id)).sum();
        self.deployments.values().sum::<u64>() - gone
    }

    /// The apps with more than one version, the largest first.
    pub(crate) fn apps_with_history(&self) -> Vec<&PathId> {
        let mut all = Vec::from_iter(self.apps.iter().filter(|it| it.1.versions.len() > 1));
        all.sort_by_key(|it| std::cmp::Reverse(it.1.sum));
        all.into_iter().map(|it| it.0).collect()
    }

    /// Its part of each earlier version of the root that has one, the oldest first.
    pub(crate) fn undos(&self) -> impl Iterator<Item = (Version, u64)> {
        self.undos.iter().map(|(version, size)| (*version, *size)).filter(|it| it.1 > 0)
    }
}

impl AppSizes {
    fn updated(self, kept: &VersionsOfApp) -> Self {
        // Versions are only added at the end.
        if self.versions.len() == kept.len()
            && self.versions.keys().next_back() == kept.keys().next_back()
        {
            return self;
        }
        let versions = BTreeMap::from_iter(kept.iter().map(|(version, spec)| {
            (*version, self.versions.get(version).copied().unwrap_or_else(|| of_spec(spec)))
        }));
        Self { sum: versions.values().sum(), versions }
    }
}

pub(crate) fn of_spec(spec: &Arc<RunSpec>) -> u64 {
    let row = Record::App(Arc::clone(spec)).row();
    (row.key.len() + row.value.map_or(0, |it| it.len())) as u64
}

/// The copies that a deployment has of what lies within `top`.
pub(crate) fn of_plan(plan: &Plan, top: &PathId) -> u64 {
    let specs = within(&plan.affected, top).flat_map(|(_, it)| it.before.iter().chain(&it.after));
    let groups = at_or_within(&plan.groups_before, top).map(|(id, it)| of_group(id, Some(it)));
    let added = plan.added_groups.range(top.first_within()..).take_while(|id| id.is_within(top));
    specs.map(of_spec).chain(groups).chain(added.map(|id| of_group(id, None))).sum()
}

pub(crate) fn of_groups(root: &Root, top: &PathId) -> u64 {
    at_or_within(&root.groups, top).map(|(id, it)| of_group(id, Some(it))).sum()
}

fn of_undo(undo: &Undo, top: &PathId) -> u64 {
    let (apps, groups) = undo.contents();
    let apps =
        within(apps, top).map(|(id, it)| it.as_ref().map_or(id.as_str().len() as u64, of_spec));
    apps.chain(at_or_within(groups, top).map(|(id, it)| of_group(id, it.as_ref()))).sum()
}

fn of_group(id: &PathId, group: Option<&Group>) -> u64 {
    let ids = group.into_iter().flat_map(|it| &it.dependencies).chain([id]);
    // Each has two quotes and a separator.
    (GROUP_BYTES + ids.map(|it| it.as_str().len() + 3).sum::<usize>()) as u64
}
