//! How many bytes are [reserved](crate::reserves) for each namespace.
//!
//! Only sizes are remembered, so that nothing is encoded twice. What exists is read from the state each time, and so
//! a new leader comes to the same count.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use crate::deployment::{DeploymentId, Plan};
use crate::groups::within;
use crate::path_id::PathId;
use crate::reserves::{self, Reserve, Sizes};
use crate::state::Marathon;
use crate::version::Version;
use crate::view::VersionsOfApp;

/// The footprints of all namespaces, by their groups.
#[derive(Debug, Default)]
pub(crate) struct Footprints {
    pub(crate) each: BTreeMap<PathId, Footprint>,
    /// How many instances each app lacks for want of space.
    pub(crate) waiting: BTreeMap<PathId, usize>,
    /// The namespaces that may have space for those now.
    pub(crate) relieved: BTreeSet<PathId>,
    /// Those that have to drop history before the batch ends.
    pub(crate) crowded: BTreeSet<PathId>,
}

/// What is reserved for one top-level group.
#[derive(Debug, Default)]
pub(crate) struct Footprint {
    apps: BTreeMap<PathId, AppSizes>,
    /// For the volumes of removed apps that have yet to be destroyed.
    released: BTreeMap<PathId, u64>,
    deployments: BTreeMap<DeploymentId, PlanSizes>,
    undos: BTreeMap<Version, u64>,
    groups: u64,
    pub(crate) margin: Margin,
}

/// The bytes that a namespace has left at least, so that few launches have to count.
#[derive(Debug, Default)]
pub(crate) struct Margin {
    pub(crate) free: u64,
    /// With what dropping history would free.
    pub(crate) spare: u64,
    /// Nothing has shrunk since the count.
    pub(crate) is_exact: bool,
    /// An instance has found no space since its apps were last woken.
    pub(crate) has_refused: bool,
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
    /// Follows the creation or the removal of a namespace.
    pub(crate) fn set_namespace(&mut self, name: &str, exists: bool) {
        let Ok(top) = PathId::from_safe(name) else { return };
        if exists {
            self.each.entry(top.clone()).or_default().forget_margin();
        } else {
            self.each.remove(&top);
        }
        self.relieved.insert(top);
    }

    /// The group of the namespace that an app is in.
    pub(crate) fn top_of(&self, app: &PathId) -> Option<PathId> {
        let top = app.segments().next().filter(|_| !self.each.is_empty())?;
        PathId::from_safe(top).ok().filter(|it| it != app && self.each.contains_key(it))
    }

    /// Less may be reserved for an app than before.
    pub(crate) fn note_shrinking(&mut self, app: &PathId) {
        self.top_of(app).into_iter().for_each(|top| self.note_shrinking_within(top));
    }

    pub(crate) fn note_shrinking_within(&mut self, top: PathId) {
        let Some(Footprint { margin, .. }) = self.each.get_mut(&top) else { return };
        margin.is_exact = false;
        if take(&mut margin.has_refused) {
            self.relieved.insert(top);
        }
    }
}

impl Footprint {
    /// Catches up with what `marathon` has within `top`.
    pub(crate) fn update(&mut self, marathon: &Marathon, top: &PathId) {
        self.forget_margin();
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

        let removed = marathon.releases.apps_within(top).filter(|it| !self.apps.contains_key(*it));
        let size = |app: &PathId| reserves::of_releases(app, marathon.releases.count(app));
        self.released = removed.map(|app| (app.clone(), size(app))).collect();

        let known = take(&mut self.undos);
        for undo in marathon.root_history.changes(Some(top)) {
            let size = known.get(&undo.version).copied();
            self.undos.insert(undo.version, size.unwrap_or_else(|| reserves::of_undo(undo, top)));
        }
        self.groups = reserves::of_groups(&marathon.root, top);
    }

    fn forget_margin(&mut self) {
        self.margin = Margin { has_refused: self.margin.has_refused, ..Margin::default() };
    }

    /// What each instance of an app counts.
    pub(crate) fn instance(&self, app: &PathId) -> Option<u64> {
        self.apps.get(app).map(|it| it.largest.max(it.beside.largest).instance)
    }

    pub(crate) fn total(&self) -> u64 {
        self.apps() + self.groups() + self.undos.values().sum::<u64>()
    }

    /// What is reserved for all apps.
    pub(crate) fn apps(&self) -> u64 {
        self.apps.keys().chain(self.released.keys()).map(|app| self.app(app)).sum()
    }

    /// The same for one app, with all its versions.
    pub(crate) fn app(&self, app: &PathId) -> u64 {
        let Some(sizes) = self.apps.get(app) else {
            return self.released.get(app).copied().unwrap_or(0);
        };
        let largest = sizes.largest.max(sizes.beside.largest);
        Reserve { largest, versions: sizes.versions.len(), ..sizes.beside }.bytes(app)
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

    /// The sizes of the changes in its history, the oldest first.
    pub(crate) fn undos(&self) -> impl Iterator<Item = u64> {
        self.undos.values().copied()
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
    /// The instances that an app has or keeps places for, or can get while `plan` runs or by its undo.
    pub(crate) fn instances_reserved(&self, app: &PathId, plan: Option<&Plan>) -> u64 {
        let placed = self.instances_stored(app) + self.vacancies.vacated(app);
        self.instances_admitted(app, plan).max(placed as u64)
    }

    /// Those that have a row: their own, or that of the release of their volumes, which is smaller.
    pub(crate) fn instances_stored(&self, app: &PathId) -> usize {
        self.instances.tally(app, ..).all + self.releases.count(app)
    }

    /// Those that the changes of an app have made room for.
    pub(crate) fn instances_admitted(&self, app: &PathId, plan: Option<&Plan>) -> u64 {
        let change = plan.and_then(|it| it.affected.get(app));
        let copies = change.into_iter().flat_map(|it| it.before.iter().chain(&it.after));
        let wanted = copies.chain(self.root.apps.get(app));
        wanted.map(|it| reserves::instances_of(it)).max().unwrap_or(0)
    }
}
