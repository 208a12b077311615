//! How many bytes are [reserved](crate::reserves) for each namespace.
//!
//! Only sizes are remembered, so that nothing is encoded twice. What exists is read from the state each time, and so
//! a new leader comes to the same count.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use meros_namespaces::Shares;

use crate::deployment::{DeploymentId, Plan};
use crate::groups::within;
use crate::path_id::PathId;
use crate::reserves::{self, Reserve, Sizes};
use crate::state::Marathon;
use crate::version::Version;
use crate::view::VersionsOfApp;

/// The footprints of all namespaces, by their groups.
#[derive(Debug)]
pub(crate) struct Footprints {
    pub(crate) each: BTreeMap<PathId, Footprint>,
    pub(crate) shares: Shares,
    /// Those that are new or may have shrunk since `shares` has heard of them.
    pub(crate) stale: BTreeSet<PathId>,
}

/// What is reserved for one top-level group.
#[derive(Debug, Default)]
pub(crate) struct Footprint {
    apps: BTreeMap<PathId, AppSizes>,
    deployments: BTreeMap<DeploymentId, PlanSizes>,
    undos: BTreeMap<Version, u64>,
    groups: u64,
}

#[derive(Debug, Default)]
struct AppSizes {
    versions: BTreeMap<Version, Sizes>,
    largest: Sizes,
    /// For its deployment and its instances.
    beside: Reserve,
}

/// What a deployment holds of one top-level group.
#[derive(Debug)]
pub(crate) struct PlanSizes {
    pub(crate) apps: BTreeMap<PathId, Sizes>,
    pub(crate) groups: u64,
}

impl Footprints {
    pub(crate) fn new(whole: u64) -> Self {
        Self { each: BTreeMap::new(), shares: Shares::new(whole), stale: BTreeSet::new() }
    }

    /// Follows the creation or the removal of a namespace.
    pub(crate) fn set_namespace(&mut self, name: &str, exists: bool) {
        let Ok(top) = PathId::from_safe(name) else { return };
        if exists {
            self.each.entry(top.clone()).or_default();
            self.stale.insert(top);
        } else {
            self.each.remove(&top);
            self.stale.remove(&top);
            self.shares.set(name, None);
        }
    }

    /// Less is reserved for an app than before.
    pub(crate) fn note_shrinking(&mut self, app: &PathId) {
        let top = app.segments().next().filter(|_| !self.each.is_empty());
        let top = top.and_then(|it| PathId::from_safe(it).ok());
        self.stale.extend(top.filter(|it| self.each.contains_key(it)));
    }
}

impl Footprint {
    /// Catches up with what `marathon` has within `top`.
    pub(crate) fn update(&mut self, marathon: &Marathon, top: &PathId) {
        let mut known = take(&mut self.deployments);
        for plan in marathon.deployments.within(top) {
            let sizes = known.remove(&plan.id).unwrap_or_else(|| PlanSizes::of(plan, top));
            self.deployments.insert(plan.id.clone(), sizes);
        }

        let mut known = take(&mut self.apps);
        for (app, versions) in within(&marathon.history, top) {
            let lock = marathon.deployments.lock_of(app);
            let copies = lock.and_then(|id| self.deployments.get(id)?.apps.get(app));
            let plan = lock.and_then(|id| marathon.deployments.plan(id));
            let beside = Reserve {
                largest: copies.copied().unwrap_or_default(),
                versions: 0,
                instances: marathon.instances_reserved(app, plan.map(AsRef::as_ref)),
            };
            let sizes = known.remove(app).unwrap_or_default().updated(versions);
            self.apps.insert(app.clone(), AppSizes { beside, ..sizes });
        }

        let known = take(&mut self.undos);
        for undo in marathon.root_history.changes() {
            let size = known.get(&undo.version).copied();
            self.undos.insert(undo.version, size.unwrap_or_else(|| reserves::of_undo(undo, top)));
        }
        self.groups = reserves::of_groups(&marathon.root, top);
    }

    pub(crate) fn total(&self) -> u64 {
        self.apps() + self.groups() + self.undos.values().sum::<u64>()
    }

    /// What is reserved for all apps.
    pub(crate) fn apps(&self) -> u64 {
        self.apps.keys().map(|app| self.app(app)).sum()
    }

    /// The same for one app, with all its versions.
    pub(crate) fn app(&self, app: &PathId) -> u64 {
        self.apps.get(app).map_or(0, |it| {
            let largest = it.largest.max(it.beside.largest);
            Reserve { largest, versions: it.versions.len(), ..it.beside }.bytes(app)
        })
    }

    /// What would be reserved for an app if only the versions `kept` were left.
    pub(crate) fn app_with(&self, app: &PathId, kept: &BTreeSet<Version>) -> Reserve {
        let Some(AppSizes { versions, beside, .. }) = self.apps.get(app) else {
            return Reserve::default();
        };
        let sizes = kept.iter().filter_map(|it| versions.get(it).copied());
        Reserve { largest: sizes.fold(beside.largest, Sizes::max), versions: kept.len(), ..*beside }
    }

    /// The size of the groups, and of their copies in deployments.
    pub(crate) fn groups(&self) -> u64 {
        self.groups + self.groups_in_deployments(&[])
    }

    pub(crate) fn groups_in_deployments(&self, except: &[DeploymentId]) -> u64 {
        self.deployments.iter().filter(|it| !except.contains(it.0)).map(|it| it.1.groups).sum()
    }

    /// The apps with more than one version, the largest first.
    pub(crate) fn apps_with_history(&self) -> Vec<&PathId> {
        let all = self.apps.iter().filter(|it| it.1.versions.len() > 1);
        let mut all = Vec::from_iter(all.map(|it| it.0));
        all.sort_by_cached_key(|app| std::cmp::Reverse(self.app(app)));
        all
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
            (*version, self.versions.get(version).copied().unwrap_or_else(|| Sizes::of(spec)))
        }));
        let largest = versions.values().copied().fold(Sizes::default(), Sizes::max);
        Self { versions, largest, ..self }
    }
}

impl PlanSizes {
    pub(crate) fn of(plan: &Plan, top: &PathId) -> Self {
        let apps = within(&plan.affected, top).map(|(app, it)| (app.clone(), Sizes::of_copies(it)));
        Self { apps: apps.collect(), groups: reserves::of_plans_groups(plan, top) }
    }
}

impl Marathon {
    /// The instances that an app has, or can get while `plan` runs or by its undo.
    pub(crate) fn instances_reserved(&self, app: &PathId, plan: Option<&Plan>) -> u64 {
        let change = plan.and_then(|it| it.affected.get(app));
        let copies = change.into_iter().flat_map(|it| it.before.iter().chain(&it.after));
        let wanted = copies.chain(self.root.apps.get(app));
        let wanted = wanted.map(|it| reserves::instances_of(it, self.agents.present()));
        wanted.fold(self.instances.tally(app, ..).all as u64, u64::max)
    }
}
