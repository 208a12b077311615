//! Invariants of Marathon's dependencies and persistent volumes.

use std::collections::BTreeSet;

use meros_marathon_core::deployment::{ActionKind, Step};
use meros_marathon_core::health;
use meros_marathon_core::instances::{Goal, Instance, InstanceId};
use meros_marathon_core::path_id::PathId;
use meros_marathon_core::view::{DeploymentView, View};
use meros_proto::ids::AgentId;
use meros_proto::resources::{ReservationFormat, Resources};

use super::Breach;

pub(crate) fn instances(view: &View) -> impl Iterator<Item = &Instance> {
    view.instances.values().flat_map(|all| all.values()).map(AsRef::as_ref)
}

/// Marathon handled a batch. `wipes`: it contained a request to delete data.
pub(crate) fn check_batch(before: &View, after: &View, wipes: bool) -> Option<Breach> {
    let keeps_data = |it: &&Instance| {
        let has_run = it.task.as_ref().is_some_and(|task| task.started_at.is_some());
        it.reservation.as_ref().is_some_and(|it| it.was_used || has_run)
            && it.goal != Goal::Decommissioned
    };
    let is_removed = |it: &Instance| {
        [before, after].iter().any(|view| !view.root.apps.contains_key(it.id.app()))
    };
    let lost = instances(before).filter(keeps_data).find(|old| {
        let is_kept = instances(after).filter(keeps_data).any(|new| {
            new.id == old.id
                && new.agent().map(|it| &it.hostname) == old.agent().map(|it| &it.hostname)
        });
        !is_kept && !wipes && !is_removed(old)
    });
    let lost = lost.map(|it| ("no data is given up without a request", it.id.to_string()));
    lost.or_else(|| {
        Some((
            "dependencies come first",
            after.deployments.iter().find_map(|it| out_of_order(before, after, it))?,
        ))
    })
}

fn out_of_order(
    before: &View,
    after: &View,
    DeploymentView { plan, step }: &DeploymentView,
) -> Option<String> {
    let step_of = |app: &PathId| {
        plan.steps.iter().rposition(|step: &Step| step.actions.iter().any(|it| it.app == *app))
    };
    let earlier = before.deployments.iter().find(|it| it.plan.id == plan.id).and_then(|it| it.step);
    for (app, needed) in
        after.root.dependencies().into_iter().filter(|_| after.root.version == plan.version)
    {
        if let Some(other) = needed
            .into_iter()
            .find(|other| step_of(app).is_some() && step_of(other) >= step_of(app))
        {
            return Some(format!("{other} is not planned before {app}"));
        }
    }
    plan.steps
        .iter()
        .enumerate()
        .flat_map(|(at, step)| step.actions.iter().map(move |it| (Some(at), it)))
        .find_map(|(at, action)| {
            let (app, change) = (&action.app, &plan.affected[&action.app]);
            let is_new = action.kind == ActionKind::Restart
                || (change.before.is_none() && action.kind != ActionKind::Start);
            let target = change.after.as_ref().filter(|it| is_new && !it.global)?;
            let is_early = at > *step
                && after.instances_of(app).any(|it| {
                    it.spec.version == plan.version
                        && before.instances_of(app).all(|old| old.id != it.id)
                });
            let up = after.instances_of(app).filter(|it| health::is_up(it)).count();
            // Of several actions, one may have finished before its task failed.
            let is_unfinished = plan.steps[at?].actions.len() == 1
                && earlier == at
                && at < *step
                && up < target.instances as usize;
            (is_early || is_unfinished)
                .then(|| format!("{app} of step {at:?} has {up} up in step {step:?}"))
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
