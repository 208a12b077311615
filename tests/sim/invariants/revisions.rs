//! What users are promised about revisions: steps, availability and rollbacks.
//!
//! The model sees definitions, instances and users' requests. It doesn't read Marathon's stable
//! revisions, allowances or pauses. It only ever gains knowledge, so a batch that is lost in a crash
//! makes it more lenient, never wrong.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meros_marathon_core::apps::{Budget, RunSpec, Share};
use meros_marathon_core::deployment::{ActionKind, Plan};
use meros_marathon_core::health::{self, Verdict};
use meros_marathon_core::instances::{Goal, Instance};
use meros_marathon_core::path_id::PathId;
use meros_marathon_core::reconciler::Reason;
use meros_marathon_core::version::Version;
use meros_marathon_core::view::View;

use super::Breach;

/// The requests of users in one batch.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Requests {
    pub(crate) changes: bool,
    pub(crate) kills: bool,
    pub(crate) undoes: bool,
}

#[derive(Debug, Default)]
pub(crate) struct RevisionWatch {
    apps: BTreeMap<PathId, App>,
}

#[derive(Debug, Default)]
struct App {
    revisions: BTreeMap<Version, Revision>,
    /// The fewest and the most instances that were wanted since it last ran as defined.
    wanted: Option<(usize, usize)>,
    /// The revision with which it was last created.
    created: Version,
    /// The last revision whose deployment succeeded.
    deployed: Option<Version>,
}

#[derive(Debug)]
struct Revision {
    spec: Arc<RunSpec>,
    /// It replaces running instances, and is no return to an earlier configuration.
    is_staged: bool,
    approvals: usize,
    /// It was approved, and all instances ran it.
    has_finished: bool,
}

impl Revision {
    /// The most instances that may run it, if that is limited, of an app that has `wanted`.
    fn allowed(&self, wanted: usize) -> Option<usize> {
        let steps = &self.spec.rollout.as_ref().filter(|_| self.is_staged)?.steps;
        let most = steps.get(..=self.approvals)?.iter().map(|it| share(*it, wanted)).max()?;
        (self.approvals == 0 || most < wanted).then_some(most.max(1))
    }

    fn is_standby(&self) -> bool {
        self.is_staged
            && self.approvals == 0
            && self.spec.rollout.as_ref().is_some_and(|it| it.blue_green)
    }
}

fn share(share: Share, of: usize) -> usize {
    match share {
        Share::Count(count) => of.min(count as usize),
        Share::Percent(percent) => (of * usize::from(percent)).div_ceil(100),
    }
}

fn revision(spec: &RunSpec) -> Version {
    spec.version_info.last_config_change
}

/// Whether the deployment that brought a revision creates its app.
fn is_started(view: &View, spec: &RunSpec) -> bool {
    let plans = view.deployments_of(&spec.id).filter(|it| it.plan.version == revision(spec));
    let mut actions = plans.flat_map(|it| &it.plan.steps).flat_map(|step| &step.actions);
    actions.any(|it| it.app == spec.id && it.kind == ActionKind::Start)
}

fn staying<'a>(view: &'a View, app: &PathId) -> impl Iterator<Item = &'a Arc<Instance>> + use<'a> {
    view.instances_of(app).filter(|it| it.counts())
}

/// The instances that are to run `after` a batch, and weren't `before`.
pub(super) fn added<'a>(
    before: &'a View,
    after: &'a View,
    app: &'a PathId,
) -> impl Iterator<Item = &'a Arc<Instance>> {
    let was = |it: &Instance| before.instances.get(app)?.get(&it.id).map(|it| it.goal);
    staying(after, app).filter(move |it| was(it) != Some(Goal::Running))
}

impl RevisionWatch {
    /// A user resumes a deployment.
    pub(crate) fn record_approval(&mut self, plan: &Plan) {
        for spec in plan.affected.values().flat_map(|it| &it.after) {
            let known =
                self.apps.get_mut(&spec.id).and_then(|it| it.revisions.get_mut(&revision(spec)));
            known.into_iter().for_each(|it| it.approvals += 1);
        }
    }

    /// Marathon has told its users that a deployment has succeeded.
    pub(crate) fn record_success(&mut self, plan: &Plan) {
        let actions = plan.steps.iter().flat_map(|step| &step.actions);
        for action in
            actions.filter(|it| matches!(it.kind, ActionKind::Start | ActionKind::Restart))
        {
            let spec = plan.affected[&action.app].after.as_ref();
            self.apps.entry(action.app.clone()).or_default().deployed = spec.map(|it| revision(it));
        }
    }

    /// The fewest and the most instances that an app may be having.
    pub(super) fn wanted(&self, app: &PathId) -> (usize, usize) {
        self.apps.get(app).and_then(|it| it.wanted).unwrap_or_default()
    }

    /// Whether a revision has the configuration of an earlier one.
    pub(super) fn is_return(&self, spec: &RunSpec) -> bool {
        self.apps.get(&spec.id).is_some_and(|it| it.has_had(spec))
    }

    /// Learns the definitions of a batch. Comes before the checks.
    pub(super) fn learn(&mut self, before: Option<&View>, after: &View) {
        for spec in after.root.apps.values() {
            let id = &spec.id;
            let app = self.apps.entry(id.clone()).or_default();
            let previous = before.map(|it| it.root.apps.get(id));
            let instances = spec.instances as usize;
            let (least, most) = app.wanted.unwrap_or((0, instances));
            // A definition may have been rolled back in the batch that brought it.
            let since = previous.flatten().map_or(spec.version, |it| it.version).min(spec.version);
            let passed = after.versions.get(id).into_iter().flat_map(|all| all.range(since..));
            let least = passed.map(|(_, it)| it.instances as usize).fold(least, usize::min);
            app.wanted = Some((least.min(instances), most.max(instances)));
            // It may have been removed in the batch that created it again.
            let is_created = previous == Some(None)
                || (!app.revisions.contains_key(&revision(spec)) && is_started(after, spec));
            if is_created {
                (app.created, app.wanted) = (revision(spec), Some((0, most.max(instances))));
            }
            let is_known = |it: &Revision| !it.spec.config_differs(spec);
            let is_same = previous.flatten().is_some_and(|it| Arc::ptr_eq(it, spec));
            if app.revisions.get(&revision(spec)).is_some_and(|it| is_same || is_known(it)) {
                continue;
            }
            let is_return = app.has_had(spec);
            let was_running = before.is_some_and(|it| staying(it, id).next().is_some());
            let is_staged = !is_created && was_running && instances > 0 && !is_return;
            let new =
                Revision { spec: Arc::clone(spec), is_staged, approvals: 0, has_finished: false };
            app.revisions.insert(revision(spec), new);
        }
    }

    /// Notes the updates that have finished. Comes after the checks.
    pub(super) fn conclude(&mut self, view: &View) {
        for spec in view.root.apps.values() {
            let Some(app) = self.apps.get_mut(&spec.id) else { continue };
            let Some(own) = app.revisions.get_mut(&revision(spec)) else { continue };
            let is_new = |it: &Arc<Instance>| it.spec.version >= revision(spec);
            let is_alone = staying(view, &spec.id).all(is_new);
            let wanted =
                if spec.global { staying(view, &spec.id).count() } else { spec.instances as usize };
            let is_approved = own.allowed(wanted).is_none() && !own.is_standby();
            own.has_finished |= is_alone && is_approved && (spec.instances > 0 || !own.is_staged);
            // A rollback is stable from its beginning.
            let is_back = |it: &Revision| it.has_finished && !it.spec.config_differs(spec);
            if !own.has_finished && app.revisions.values().any(is_back) {
                app.revisions.entry(revision(spec)).and_modify(|it| it.has_finished = true);
            }
            let is_settled = app.revisions[&revision(spec)].has_finished || is_approved;
            // An old instance may follow one that has yet to end. All numbers come back while one waits to stop.
            let is_surplus = |it: &Arc<Instance>| {
                it.number() >= Some(spec.instances) && (it.counts() || it.leaving.is_some())
            };
            let is_ending = |it: &Arc<Instance>| {
                (!is_new(it) && it.leaving.is_some())
                    || (it.goal != Goal::Running && it.task.is_some())
            };
            let is_complete = staying(view, &spec.id).count() == wanted
                && !view.instances_of(&spec.id).any(|it| is_ending(it) || is_surplus(it));
            if is_alone
                && is_settled
                && is_complete
                && view.deployments_of(&spec.id).next().is_none()
            {
                app.wanted = Some((spec.instances as usize, spec.instances as usize));
            }
        }
    }

    /// Marathon handled a batch, in a cluster that has had at most so many `agents` at a time.
    pub(super) fn check_batch(
        &self,
        (before, after): (&View, &View),
        requests: Requests,
        agents: usize,
    ) -> Option<Breach> {
        after.root.apps.values().find_map(|spec| {
            let app = self.apps.get(&spec.id)?;
            let unapproved = app.beyond_approval((before, after), spec, agents);
            let unapproved =
                unapproved.map(|how| ("no more run an unapproved revision than were allowed", how));
            let rollback = || {
                let how =
                    app.rolled_back_to_unstable(before.root.apps.get(&spec.id)?, spec, requests)?;
                Some(("a rollback ends at a revision that was stable", how))
            };
            let availability = || {
                let how = app.below_minimum((before, after), spec).filter(|_| !requests.kills)?;
                Some(("no voluntary action takes an app below its budget or minimum health", how))
            };
            unapproved.or_else(rollback).or_else(availability)
        })
    }
}

impl App {
    fn has_had(&self, spec: &RunSpec) -> bool {
        self.revisions.range(..revision(spec)).any(|(_, it)| !it.spec.config_differs(spec))
    }

    fn beyond_approval(
        &self,
        (before, after): (&View, &View),
        target: &RunSpec,
        agents: usize,
    ) -> Option<String> {
        let (app, own) = (&target.id, self.revisions.get(&revision(target))?);
        let is_new = |it: &&Arc<Instance>| it.spec.version >= revision(target);
        if own.is_standby() && after.serving_instances_of(app).any(|it| is_new(&it)) {
            return Some(format!("{app} serves from its new side before the switch"));
        }
        // A host that came back under a new id counts twice until the old one is given up.
        let agents = agents.max(staying(after, app).count());
        let allowed = own.allowed(if target.global { agents } else { target.instances as usize });
        // A later step is left out while it covers all instances that there are.
        let is_left_out = target.global && own.allowed(staying(before, app).count()).is_none();
        let allowed = allowed.filter(|_| !own.has_finished && !is_left_out);
        let new = staying(after, app).filter(is_new).count();
        added(before, after, app).find_map(|instance| {
            if is_new(&instance) {
                let allowed = allowed.filter(|allowed| new > *allowed)?;
                return Some(format!("{app} has {new} new instances, {allowed} are allowed"));
            }
            let old = self.revisions.get(&revision(&instance.spec))?;
            // It may have been added before the batch ended its revision.
            let is_of_old = |spec: &RunSpec| revision(spec) == revision(&old.spec);
            let alike = staying(after, app).filter(|it| is_of_old(&it.spec)).count();
            let was_allowed = |previous: &Arc<RunSpec>| {
                let wanted = if previous.global { agents } else { previous.instances as usize };
                is_of_old(previous) && old.allowed(wanted).is_none_or(|most| alike <= most)
            };
            if before.root.apps.get(app).is_some_and(was_allowed) {
                return None;
            }
            // An app that has never been stable has nothing better to fall back on.
            (!old.has_finished
                && self.has_been_stable()
                && self.deployed < Some(revision(&old.spec)))
            .then(|| format!("{} starts with a revision that never finished", instance.id))
        })
    }

    fn has_been_stable(&self) -> bool {
        self.deployed >= Some(self.created)
    }

    fn rolled_back_to_unstable(
        &self,
        previous: &RunSpec,
        target: &RunSpec,
        requests: Requests,
    ) -> Option<String> {
        if requests.changes || std::ptr::eq(previous, target) || !previous.config_differs(target) {
            return None;
        }
        let finished = || self.revisions.values().filter(|it| it.has_finished);
        let was_stable = finished().any(|it| !it.spec.config_differs(target));
        // A user may undo a change of an app that has never been stable before it.
        let had_choice = self.has_been_stable() && self.deployed < Some(revision(previous));
        (!was_stable && (had_choice || !requests.undoes))
            .then(|| format!("{} went from {} to {:?}", target.id, previous.version, target.env))
    }

    /// Whether Marathon has stopped a healthy instance that the app couldn't spare.
    fn below_minimum(&self, (before, after): (&View, &View), target: &RunSpec) -> Option<String> {
        let (app, wanted) = (&target.id, self.wanted?.0);
        let is_healthy = |it: &&Arc<Instance>| health::verdict(it) == Verdict::Healthy;
        let served = |it: &&Arc<Instance>| {
            before.serving_instances_of(app).any(|old| old.id == it.id && old.counts())
        };
        // Instances that a user has named go whenever their deployment gets to them.
        let steps = [before, after]
            .into_iter()
            .flat_map(|it| it.deployments_of(app))
            .flat_map(|it| &it.plan.steps);
        let named = steps.flat_map(|step| &step.actions).flat_map(|action| match &action.kind {
            ActionKind::Scale { victims } => &victims[..],
            _ => &[],
        });
        let named: BTreeSet<_> = named.collect();
        // A preemption is decided when it arrives, which may be before the news of the same batch.
        let is_preempted =
            |it: &Instance| it.leaving.as_ref().is_some_and(|it| it.reason == Reason::Preemption);
        let was_healthy =
            |it: &Instance| before.instances_of(app).filter(is_healthy).any(|old| old.id == it.id);
        let was_spare = |it: &Instance| is_preempted(it) && !was_healthy(it);
        let stopped =
            after.instances_of(app).filter(|it| it.goal != Goal::Running && !was_spare(it));
        let stopped =
            stopped.filter(is_healthy).filter(served).find(|it| !named.contains(&it.id))?;

        let is_left =
            |it: &&Arc<Instance>| is_healthy(it) || (is_preempted(stopped) && was_healthy(it));
        let left = after.serving_instances_of(app).filter(|it| it.counts()).filter(is_left).count();
        let stops_first = target.is_resident() || target.upgrade.maximum_over_capacity == 0.0;
        let of_strategy = |capacity: f64, spares_one: bool| {
            ((wanted as f64 * capacity).ceil() as usize)
                .min(wanted.saturating_sub(spares_one.into()))
        };
        let capacity = target.upgrade.minimum_health_capacity;
        let budget = match target.budget {
            Some(Budget::MinAvailable(least)) => share(least, wanted),
            Some(Budget::MaxUnavailable(most)) => wanted - share(most, wanted),
            None => of_strategy(capacity, stops_first),
        };
        let is_updating = after.instances_of(app).any(|it| it.spec.version < revision(target));
        let update = of_strategy(capacity, target.is_resident() || target.ordered.is_some());
        let least = match stopped.leaving {
            Some(_) if is_updating => budget.min(update),
            Some(_) => budget,
            None => update,
        };
        let is_scaled_in_parallel = target.ordered.as_ref().is_some_and(|it| it.is_parallel)
            && stopped.number() >= Some(target.instances);
        (left < least && !target.global && !is_scaled_in_parallel)
            .then(|| format!("{} is stopped, {left} of {least} are left", stopped.id))
    }
}
