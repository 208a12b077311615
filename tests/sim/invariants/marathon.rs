//! Invariants of Marathon: its guarantees to users, checked on its state before and after each
//! batch.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::deployment::{ActionKind, DeploymentId, Plan};
use meros_marathon_core::events::EventKind;
use meros_marathon_core::health;
use meros_marathon_core::instances::{Goal, Instance};
use meros_marathon_core::output::ChangeDone;
use meros_marathon_core::path_id::PathId;
use meros_marathon_core::version::Version;
use meros_marathon_core::view::{DeploymentView, View};

use super::Breach;
use super::revisions::{Requests, RevisionWatch, added};

/// What Marathon has guaranteed so far.
#[derive(Debug, Default)]
pub(crate) struct MarathonWatch {
    /// The last change that Marathon confirmed.
    answered: Option<ChangeDone>,
    /// Apps whose deployment a user has stopped: old and new instances remain until their definition
    /// is sent again.
    stopped: BTreeSet<PathId>,
    pub(crate) revisions: RevisionWatch,
    /// The apps that have been up during each deployment.
    up: BTreeSet<(DeploymentId, PathId)>,
}

impl MarathonWatch {
    /// Marathon confirmed that a change is stored.
    pub(crate) fn record_change(&mut self, done: ChangeDone) {
        let last = self.answered.as_ref().map_or(Version::default(), |last| last.version);
        if done.version > last {
            self.answered = Some(done);
        }
    }

    /// A user stops a deployment.
    pub(crate) fn record_stop(&mut self, plan: &Plan) {
        self.stopped.extend(plan.affected.keys().cloned());
    }

    /// Marathon published an event.
    pub(crate) fn record_event(&mut self, event: &EventKind) {
        if let EventKind::DeploymentSuccess { plan, .. } = event {
            self.revisions.record_success(plan);
        }
    }

    /// Whether a user has ever stopped a deployment of an app.
    pub(crate) fn was_stopped(&self, app: &PathId) -> bool {
        self.stopped.contains(app)
    }

    /// Marathon restarted. Returns what it has lost.
    pub(crate) fn find_lost_change(&self, view: &View) -> Option<String> {
        let last = self.answered.as_ref()?;
        let root = &view.root;
        if root.version < last.version {
            return Some(format!("root {} was stored, {} is there", last.version, root.version));
        }
        if root.version > last.version {
            return None;
        }
        let lost = last.apps.iter().find(|put| root.apps.get(&put.spec.id) != Some(&put.spec))?;
        Some(format!("{:?} was stored, {:?} is there", lost.spec, root.apps.get(&lost.spec.id)))
    }

    /// Marathon handled a batch, in a cluster of so many `agents`.
    pub(crate) fn check_batch(
        &mut self,
        before: Option<&View>,
        after: &View,
        (requests, agents): (Requests, usize),
    ) -> Option<Breach> {
        self.revisions.learn(before, after);
        self.note_up(after);
        let overlap = locks_overlap(after);
        let overlap = overlap.map(|how| ("an app is changed by one deployment at most", how));
        let breach = overlap
            .or_else(|| {
                Some((
                    "an app that no deployment changes has the instances it wants",
                    not_kept(after)?,
                ))
            })
            .or_else(|| {
                let how = self.beyond_the_goal(before?, after)?;
                Some(("nothing is launched beyond the goal and its over-capacity", how))
            })
            .or_else(|| Some(("dependencies come first", self.out_of_order(before?, after)?)))
            .or_else(|| self.revisions.check_batch((before?, after), requests, agents));
        self.revisions.conclude(after);
        breach
    }

    fn note_up(&mut self, view: &View) {
        for DeploymentView { plan, .. } in &view.deployments {
            for spec in plan.affected.values().flat_map(|it| &it.after) {
                let up = view.instances_of(&spec.id).filter(|it| it.counts() && health::is_up(it));
                let is_new = |it: &&Arc<Instance>| it.spec.version >= spec.revision();
                let up = up.filter(|it| is_new(it) || self.was_stopped(&spec.id)).count();
                if up >= spec.instances as usize {
                    self.up.insert((plan.id.clone(), spec.id.clone()));
                }
            }
        }
    }

    /// Whether an app got an instance of a new configuration before what it depends on was up.
    fn out_of_order(&self, before: &View, after: &View) -> Option<String> {
        after.deployments.iter().find_map(|DeploymentView { plan, .. }| {
            let is_new = |spec: &&Arc<RunSpec>| {
                spec.revision() == plan.version
                    && added(before, after, &spec.id).any(|it| it.spec.version == plan.version)
                    && !self.revisions.is_return(spec)
            };
            let app = &plan.affected.values().flat_map(|it| &it.after).find(is_new)?.id;
            let needed = after
                .root
                .dependencies()
                .remove(app)
                .filter(|_| after.root.version == plan.version)?;
            let is_late = |other: &&PathId| {
                plan.affected.contains_key(other)
                    && !self.up.contains(&(plan.id.clone(), (*other).clone()))
            };
            Some(format!("{app} starts before {} is up", needed.into_iter().find(is_late)?))
        })
    }

    /// Whether Marathon has added an instance to an app that had enough.
    fn beyond_the_goal(&self, before: &View, after: &View) -> Option<String> {
        after.root.apps.values().find_map(|target| {
            let (app, all) = (&target.id, || after.instances_of(&target.id));
            added(before, after, app).next()?;
            if target.global {
                let mut seen = BTreeSet::new();
                let mut agents = all().filter(|it| it.counts()).filter_map(|it| it.agent());
                return Some(format!(
                    "{app} is twice on {}",
                    agents.find(|it| !seen.insert(&it.id))?.id
                ));
            }
            let is_old = |it: &Instance| it.spec.version < target.revision();
            let wanted = self.revisions.wanted(app).1;
            let bound = match all().any(|it| is_old(it) && !it.is_parked()) {
                false => wanted,
                true if is_blue_green(target) => 2 * wanted,
                true => most_of(target, wanted),
            };
            // An old instance that is ending takes room from a new one.
            let starts_new = added(before, after, app).any(|it| !is_old(it))
                && after.deployments_of(app).any(|it| restarts(&it.plan, app))
                && !self.revisions.is_return(target)
                && !is_blue_green(target);
            // So does any that is ending, if the app never runs more than it wants.
            let is_strict = target.stops_first() && !all().any(|it| is_old(it));
            let takes_room = |it: &&Arc<Instance>| {
                let is_reachable = !it.condition().ignores_kills();
                ((is_strict && is_reachable) || (starts_new && is_old(it)))
                    && it.condition().is_active()
            };
            let there =
                all().filter(|it| it.counts() || takes_room(it)).count() - successors(after, app);
            (there > bound).then(|| format!("{app} has {there}, at most {bound}"))
        })
    }
}

fn restarts(plan: &Plan, app: &PathId) -> bool {
    let mut actions = plan.steps.iter().flat_map(|step| &step.actions);
    actions.any(|it| it.app == *app && it.kind == ActionKind::Restart)
}

/// The instances that run beside those that they are to replace.
fn successors(view: &View, app: &PathId) -> usize {
    let staying = || view.instances_of(app).filter(|it| it.counts());
    let named = staying().filter_map(|it| it.leaving.as_ref()?.successor.as_ref());
    named.filter(|id| staying().any(|it| it.id == **id)).count()
}

fn locks_overlap(view: &View) -> Option<String> {
    let mut locked: BTreeMap<&PathId, &str> = BTreeMap::new();
    view.deployments.iter().find_map(|deployment| {
        let id = deployment.plan.id.as_str();
        let mut affected = deployment.plan.affected.keys();
        affected.find_map(|app| {
            let other = locked.insert(app, id)?;
            Some(format!("{app} by {other} and {id}"))
        })
    })
}

fn is_blue_green(target: &RunSpec) -> bool {
    target.rollout.as_ref().is_some_and(|it| it.blue_green)
}

/// The largest number of instances: one more if the strategy would leave no room at all.
fn most_of(target: &RunSpec, wanted: usize) -> usize {
    let least = (wanted as f64 * target.upgrade.minimum_health_capacity).ceil() as usize;
    let most = (wanted as f64 * (1.0 + target.upgrade.maximum_over_capacity)).floor() as usize;
    if most == least { most + 1 } else { most }
}

fn not_kept(view: &View) -> Option<String> {
    // An ordered app goes on scaling in order after a user has stopped its deployment.
    let is_kept_at_once = |spec: &&Arc<RunSpec>| !spec.global && spec.ordered.is_none();
    let unlocked = view
        .root
        .apps
        .values()
        .filter(is_kept_at_once)
        .filter(|spec| view.deployments_of(&spec.id).next().is_none());
    for spec in unlocked {
        let (all, wanted) = (|| view.instances_of(&spec.id), spec.instances as usize);
        let counted = all().filter(|it| it.counts()).count() - successors(view, &spec.id);
        // Volumes that are about to be free are used again, and some apps never run twice.
        let waits = |it: &Instance| {
            let is_stopping = it.goal != Goal::Running && it.condition().is_active();
            spec.is_resident()
                || (spec.stops_first()
                    && (is_stopping || it.leaving.is_some() || spec.rollout.is_some()))
        };
        let ending = all().filter(|it| !it.counts() && !it.is_parked() && waits(it)).count();
        // A stopped rollout leaves old and new instances side by side.
        let is_mixed = spec.rollout.is_some()
            && all().any(|it| it.counts() && it.spec.version < spec.revision());
        if counted + ending < wanted || (counted > wanted && !is_mixed) {
            return Some(format!("{} has {counted} of {wanted}", spec.id));
        }
    }
    // The lower numbers of an ordered app wait for it.
    let is_awaited_number =
        |it: &Arc<Instance>| it.number().is_some() && it.goal != Goal::Running && it.task.is_some();
    let stray = view.instances.iter().find(|(app, instances)| {
        !view.root.apps.contains_key(*app)
            && view.deployments_of(app).next().is_none()
            && instances.values().any(|instance| instance.goal == Goal::Running)
            && !instances.values().any(is_awaited_number)
    });
    stray.map(|(app, _)| format!("{app} is gone and still wanted"))
}
