//! Invariants of Marathon's dependencies and persistent volumes.

use std::collections::BTreeSet;

use meros_marathon_core::deployment::Step;
use meros_marathon_core::instances::{Goal, Instance, InstanceId};
use meros_marathon_core::path_id::PathId;
use meros_marathon_core::view::{DeploymentView, View};
use meros_proto::ids::AgentId;
use meros_proto::resources::{ReservationFormat, Resources};

use super::Breach;

pub(crate) fn instances(view: &View) -> impl Iterator<Item = &Instance> {
    view.instances.values().flat_map(|all| all.values()).map(AsRef::as_ref)
}

/// Marathon handled a batch. `wipes`: it contained a request to delete data. An operator has marked
/// the agents of the `abandoned` instances gone.
pub(crate) fn check_batch(
    before: &View,
    after: &View,
    wipes: bool,
    abandoned: &[InstanceId],
) -> Option<Breach> {
    let keeps_data = |it: &&Instance| {
        let has_run = it.task.as_ref().is_some_and(|task| task.started_at.is_some());
        it.reservation.as_ref().is_some_and(|it| it.was_used || has_run)
            && it.goal != Goal::Decommissioned
    };
    // A deployment that runs can still be undone.
    let is_removed = |it: &Instance| {
        let app = it.id.app();
        !after.root.apps.contains_key(app) && after.deployments_of(app).next().is_none()
    };
    let is_deleted_by_scaling = |it: &Instance| {
        let specs = [before, after].map(|view| view.root.apps.get(it.id.app()));
        specs.into_iter().flatten().any(|spec| {
            spec.ordered.as_ref().is_some_and(|it| it.deletes_volumes)
                && spec.instances > 0
                && it.number() >= Some(spec.instances)
        })
    };
    let lost = instances(before).filter(keeps_data).find(|old| {
        let is_kept = instances(after).filter(keeps_data).any(|new| {
            new.id == old.id
                && new.agent().map(|it| &it.hostname) == old.agent().map(|it| &it.hostname)
        });
        !is_kept
            && !wipes
            && !abandoned.contains(&old.id)
            && !is_removed(old)
            && !is_deleted_by_scaling(old)
    });
    let lost = lost.map(|it| ("no data is given up without a request", it.id.to_string()));
    lost.or_else(|| {
        Some((
            "dependencies are planned first",
            after.deployments.iter().find_map(|it| out_of_order(after, it))?,
        ))
    })
}

fn out_of_order(view: &View, DeploymentView { plan, .. }: &DeploymentView) -> Option<String> {
    let step_of = |app: &PathId| {
        plan.steps.iter().rposition(|step: &Step| step.actions.iter().any(|it| it.app == *app))
    };
    let all = view.root.dependencies().into_iter().filter(|_| view.root.version == plan.version);
    all.filter(|(app, _)| step_of(app).is_some()).find_map(|(app, needed)| {
        let other = needed.into_iter().find(|other| step_of(other) >= step_of(app))?;
        Some(format!("{other} is not planned before {app}"))
    })
}

/// At rest, an agent has the volumes of Marathon's instances, and those that were `abandoned` with it.
pub(crate) fn volumes_differ(
    view: &View,
    agent: &AgentId,
    made: &Resources,
    abandoned: &[InstanceId],
) -> Option<String> {
    let here = || {
        instances(view).filter(|it| it.reservation.as_ref().is_some_and(|it| it.agent.id == *agent))
    };
    let all = made.to_protos(ReservationFormat::Refined);
    let volumes: BTreeSet<_> =
        all.iter().filter_map(|it| it.disk.as_ref()?.persistence.as_ref()?.id.clone()).collect();
    let lacks = |it: &&Instance| {
        it.has_data()
            && it.spec.persistent_volumes().any(|(path, _)| !volumes.contains(&it.id.volume(path)))
    };
    if let Some(instance) = here().find(lacks) {
        return Some(format!("has lost the data of {}", instance.id));
    }
    let stray = all
        .iter()
        .map(|it| format!("{:?}", it.reservations))
        .find(|text| !here().map(|it| &it.id).chain(abandoned).any(|id| text.contains(id.uuid())));
    stray.map(|text| format!("still has {text}, which nobody wants"))
}
