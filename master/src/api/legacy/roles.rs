//! `/roles` and `/weights`.

use std::collections::BTreeMap;

use meros_master_core::{RoleView, Snapshot};
use meros_master_term::viewer::Viewer;
use meros_proto::resources::{Name, Quantities, Resources, Scalar};
use serde::Serialize;

use crate::api::legacy::resources::ResourceSums;

#[derive(Serialize)]
pub(super) struct Roles {
    roles: Vec<Role>,
}

#[derive(Serialize)]
struct Role {
    name: String,
    weight: f64,
    quota: Quota,
    /// Allocated and offered resources. `allocated` is without the offered ones.
    resources: serde_json::Value,
    allocated: serde_json::Value,
    offered: serde_json::Value,
    reserved: serde_json::Value,
    frameworks: Vec<String>,
}

/// A role's quota and its consumption, as amounts by resource name.
#[derive(Serialize)]
struct Quota {
    role: String,
    guarantee: BTreeMap<String, f64>,
    limit: BTreeMap<String, f64>,
    consumed: BTreeMap<String, f64>,
}

impl Quota {
    fn of(role: &RoleView) -> Self {
        let amounts = |amounts: &Quantities| {
            let one = |(name, amount): (&Name, Scalar)| (name.to_string(), amount.as_f64());
            amounts.iter().map(one).collect()
        };
        let set = role.quota.clone().unwrap_or_default();
        let limit = |(name, amount): (&Name, &Scalar)| (name.to_string(), amount.as_f64());
        Self {
            role: role.role.to_string(),
            guarantee: amounts(&set.guarantees),
            limit: set.limits.iter().map(limit).collect(),
            consumed: amounts(&role.consumed),
        }
    }
}

impl Roles {
    pub(super) fn new(snapshot: &Snapshot, viewer: &Viewer<'_>) -> Self {
        let seen = snapshot.roles.iter().filter(|role| viewer.sees_role(role.role.as_str()));
        // One pass over offers and agents, instead of one for each role.
        let (mut offered, mut reserved) = (ByRole::new(), ByRole::new());
        for offer in snapshot.frameworks.iter().flat_map(|framework| &framework.offers) {
            *offered.entry(offer.role.clone()).or_default() += &offer.resources;
        }
        for (role, resources) in
            snapshot.agents.iter().flat_map(|a| a.spec.resources.reservations())
        {
            *reserved.entry(role).or_default() += &resources;
        }
        let of = |all: &ByRole, role: &RoleView| all.get(&role.role).cloned().unwrap_or_default();
        let one = |role| object(role, &of(&offered, role), &of(&reserved, role));
        Self { roles: seen.map(one).collect() }
    }
}

type ByRole = BTreeMap<meros_proto::resources::Role, Resources>;

fn object(role: &RoleView, offered: &Resources, reserved: &Resources) -> Role {
    let held = role.allocated.clone() - offered;
    Role {
        name: role.role.to_string(),
        weight: role.weight,
        quota: Quota::of(role),
        resources: by_name(&role.allocated),
        allocated: by_name(&held),
        offered: by_name(offered),
        reserved: by_name(reserved),
        frameworks: role.frameworks.iter().map(ToString::to_string).collect(),
    }
}

fn by_name(resources: &Resources) -> serde_json::Value {
    serde_json::to_value(ResourceSums(resources)).expect("numbers and texts by name are JSON")
}

#[derive(Serialize)]
pub(super) struct Weight {
    role: String,
    weight: f64,
}

/// Weights other than 1.
pub(super) fn weights(snapshot: &Snapshot, viewer: &Viewer<'_>) -> Vec<Weight> {
    let seen = snapshot.roles.iter().filter(|role| viewer.sees_role(role.role.as_str()));
    seen.filter(|role| role.weight != 1.0)
        .map(|role| Weight { role: role.role.to_string(), weight: role.weight })
        .collect()
}
