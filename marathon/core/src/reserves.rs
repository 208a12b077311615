//! The most that the rows of an app can grow to without another admission.
//!
//! An app has a number of *slots*, each as large as its largest definition: for its versions, and for the two copies in
//! a deployment. Removing it, scaling it down and rolling it back only make versions that fit into these.
//!
//! Instances count in advance too, twice their number plus one, as during an update. Further ones,
//! and those of a global app, count when they start, and wait if they don't fit. A rollback can
//! still be refused if it needs a fifth version, or more instances than the app had before its
//! deployment.

use std::sync::Arc;

use meros_service_core::RememberedVolumes;
use meros_task::Secret;

use crate::apps::RunSpec;
use crate::deployment::{Affected, Plan};
use crate::groups::history::Undo;
use crate::groups::{Group, Root, at_or_within};
use crate::path_id::PathId;
use crate::records::Record;

/// Of the message of an app's last failure, as stored.
pub(crate) const FAILURE_BYTES_MAX: usize = 1 << 10;
/// The same of a pod's container, and of the reason for a paused update.
pub(crate) const NOTE_BYTES_MAX: usize = 512;
/// The target, the stable revision, the one before, and a rollback.
const VERSIONS_RESERVED: usize = 4;
/// The definitions before and after a deployment.
const COPIES: usize = 2;
/// An app's current version, last failure and part of a deployment, without its id.
const APP_BYTES: u64 = 4 << 10;
/// How often these contain the id.
const IDS_OF_APP: u64 = 12;
/// An instance with its task, addresses and agent.
const INSTANCE_BYTES: u64 = 1 << 10;
/// A container of a pod's instance, without its message; or the reservation of an instance with volumes.
const PART_BYTES: u64 = 512;
/// The release of an instance's volumes, without its app's id and its role, which is a part of that id.
const RELEASE_BYTES: u64 = 512;
/// A number in a list: a port, a time or a version.
const NUMBER_BYTES: u64 = 32;
/// What a group takes besides its id and its dependencies.
const GROUP_BYTES: usize = 80;
/// What an earlier version of the root takes besides the apps and groups of a namespace.
const UNDO_BYTES: u64 = 320;

/// The most that a definition takes, and one instance of it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Sizes {
    definition: u64,
    pub(crate) instance: u64,
}

/// What decides the reserve of an app.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Reserve {
    pub(crate) largest: Sizes,
    pub(crate) versions: usize,
    pub(crate) instances: u64,
}

impl Sizes {
    /// The same for all versions that scaling, a rollback or new values of secrets make of `spec`.
    pub(crate) fn of(spec: &RunSpec) -> Self {
        let mut widest =
            RunSpec { instances: u32::MAX, is_idle: spec.autoscale.is_some(), ..spec.clone() };
        widest.version_info.revision = u32::MAX;
        let followed = spec.used_secrets();
        let followed = followed.iter().filter_map(Secret::followed);
        widest.secrets.versions = followed.map(|name| (name, u64::MAX)).collect();
        widest.secrets.skipped.clone_from(&widest.secrets.versions);

        let id = spec.id.as_str().len() as u64;
        let policy = spec.restart_policy();
        let times = policy.window.and(policy.max_attempts).map_or(0, u64::from);
        let containers = spec.containers().len() as u64;
        let instance = INSTANCE_BYTES
            + 3 * id
            + NUMBER_BYTES * (spec.needs_host_ports().count() as u64 + times)
            + containers * (PART_BYTES + NOTE_BYTES_MAX as u64 + id)
            + u64::from(spec.is_resident()) * PART_BYTES;
        // Each number of an ordered app has its own volumes.
        let volumes: u64 =
            spec.named_volumes().map(|it| RememberedVolumes::bytes_for(&it.name)).sum();
        let instance = instance + u64::from(spec.ordered.is_some()) * volumes;
        // The app's revisions may name the version twice.
        Self { definition: of_row(&Arc::new(widest)) + 2 * NUMBER_BYTES + volumes, instance }
    }

    /// The larger of the copies that a deployment has of an app.
    pub(crate) fn of_copies(change: &Affected) -> Self {
        change
            .before
            .iter()
            .chain(&change.after)
            .map(|it| Self::of(it))
            .fold(Self::default(), Self::max)
    }

    pub(crate) fn max(self, other: Self) -> Self {
        let definition = self.definition.max(other.definition);
        Self { definition, instance: self.instance.max(other.instance) }
    }
}

impl Reserve {
    pub(crate) fn bytes(self, app: &PathId) -> u64 {
        let slots = (self.versions.max(VERSIONS_RESERVED) + COPIES) as u64;
        let rest = APP_BYTES + IDS_OF_APP * app.as_str().len() as u64;
        let instances = self.instances.saturating_mul(self.largest.instance);
        // A sum over all apps must not overflow.
        (rest + slots * self.largest.definition).saturating_add(instances).min(1 << 40)
    }
}

/// The instances that an app can have during an update: old and new ones, and one more where the strategy leaves no room.
/// Those of a global app are admitted one by one, since agents join without a change.
pub(crate) fn instances_of(spec: &RunSpec) -> u64 {
    match spec.instances {
        0 => 0,
        _ if spec.global => 0,
        wanted => 2 * u64::from(wanted) + 1,
    }
}

/// The pending releases of an app that is gone.
pub(crate) fn of_releases(app: &PathId, count: usize) -> u64 {
    count as u64 * (RELEASE_BYTES + 2 * app.as_str().len() as u64)
}

/// The groups within `top` that a deployment has copies or names of. A name counts like the group that an undo makes of it.
pub(crate) fn of_plans_groups(plan: &Plan, top: &PathId) -> u64 {
    let groups = at_or_within(&plan.groups_before, top).map(|(id, it)| of_group(id, Some(it)));
    let added = plan.added_groups.range(top.first_within()..).take_while(|id| id.is_within(top));
    groups.chain(added.chain(plan.added_groups.get(top)).map(|id| of_group(id, None))).sum()
}

pub(crate) fn of_groups(root: &Root, top: &PathId) -> u64 {
    at_or_within(&root.groups, top).map(|(id, it)| of_group(id, Some(it))).sum()
}

/// A change in the history of the namespace whose group is `top`.
pub(crate) fn of_undo(undo: &Undo, top: &PathId) -> u64 {
    let (apps, groups) = undo.contents();
    let apps = apps.iter().map(|(id, it)| it.as_ref().map_or_else(|| of_group(id, None), of_row));
    let own: u64 = apps.chain(groups.iter().map(|(id, it)| of_group(id, it.as_ref()))).sum();
    own + UNDO_BYTES + 2 * top.as_str().len() as u64
}

fn of_row(spec: &Arc<RunSpec>) -> u64 {
    let row = Record::App(Arc::clone(spec)).row();
    (row.key.len() + row.value.map_or(0, |it| it.len())) as u64
}

fn of_group(id: &PathId, group: Option<&Group>) -> u64 {
    let ids = group.into_iter().flat_map(|it| &it.dependencies).chain([id]);
    // Each has two quotes and a separator.
    (GROUP_BYTES + ids.map(|it| it.as_str().len() + 3).sum::<usize>()) as u64
}
