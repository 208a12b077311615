//! GET_ROLES and GET_WEIGHTS.

use meros_master_core::{RoleView, Snapshot};
use meros_master_term::viewer::Viewer;
use meros_proto::resources::ReservationFormat;
use meros_proto::v1;
use meros_proto::v1::master::response::{GetRoles, GetWeights};

pub(super) fn all(snapshot: &Snapshot, viewer: &Viewer<'_>) -> GetRoles {
    let role = |role: &RoleView| {
        // A role may use what is reserved for its ancestors.
        let mut resources = role.allocated.to_protos(ReservationFormat::Refined);
        viewer.hide_roles(&mut resources);
        v1::Role {
            name: Some(role.role.to_string()),
            weight: Some(role.weight),
            frameworks: role.frameworks.iter().map(Into::into).collect(),
            resources,
        }
    };
    GetRoles { roles: seen(snapshot, viewer).map(role).collect() }
}

/// Weights other than 1.
pub(super) fn weights(snapshot: &Snapshot, viewer: &Viewer<'_>) -> GetWeights {
    let weight = |role: &RoleView| v1::WeightInfo {
        role: Some(role.role.to_string()),
        weight: Some(role.weight),
    };
    let set = seen(snapshot, viewer).filter(|role| (role.weight - 1.0).abs() > f64::EPSILON);
    GetWeights { weight_infos: set.map(weight).collect() }
}

fn seen<'a>(snapshot: &'a Snapshot, viewer: &'a Viewer<'a>) -> impl Iterator<Item = &'a RoleView> {
    snapshot.roles.iter().filter(|role| viewer.sees_role(role.role.as_str()))
}
