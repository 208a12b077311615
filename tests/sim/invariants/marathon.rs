//! Invariants of Marathon: its guarantees to users, checked on its state before and after each
//! batch.

use std::collections::{BTreeMap, BTreeSet};

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::deployment::ActionKind;
use meros_marathon_core::events::EventKind;
use meros_marathon_core::health::{self, Verdict};
use meros_marathon_core::instances::{Goal, Instance, InstanceId};
use meros_marathon_core::output::ChangeDone;
use meros_marathon_core::path_id::PathId;
use meros_marathon_core::version::Version;
use meros_marathon_core::view::View;

use super::Breach;

/// What Marathon has guaranteed so far.
#[derive(Debug, Default)]
pub(crate) struct MarathonWatch {
    /// The last change that Marathon confirmed.
    answered: Option<ChangeDone>,
    /// Apps whose upgrade was cancelled by force: old and new instances remain until all are
    /// replaced.
    mixed: BTreeSet<PathId>,
}

impl MarathonWatch {
    /// Marathon confirmed that a change is stored.
    pub(crate) fn record_change(&mut self, done: ChangeDone) {
        let last = self.answered.as_ref().map_or(Version::default(), |last| last.version);
        if done.version > last {
            self.answered = Some(done);
        }
    }

    /// A user forces a change while these deployments run and changes of these apps are queued.
    pub(crate) fn record_forced_change<'a>(
        &mut self,
        view: &'a View,
        waiting: impl Iterator<Item = &'a PathId>,
    ) {
        // Queued changes may be cancelled as well.
        let affected = view.deployments.iter().flat_map(|one| one.plan.affected.keys());
        self.mixed.extend(affected.chain(waiting).cloned());
    }

    /// Marathon published an event.
    pub(crate) fn record_event(&mut self, event: &EventKind) {
        let EventKind::DeploymentSuccess { plan, .. } = event else { return };
        let actions = plan.steps.iter().flat_map(|step| &step.actions);
        for action in actions.filter(|action| action.kind == ActionKind::Restart) {
            self.mixed.remove(&action.app);
        }
    }

    /// Whether an app may keep instances of an older configuration.
    pub(crate) fn may_be_mixed(&self, app: &PathId) -> bool {
        self.mixed.contains(app)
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

    /// Marathon handled a batch. `meddled`: the batch contained a user's request.
    pub(crate) fn check_batch(
        &self,
        before: Option<&View>,
        after: &View,
        has_request: bool,
    ) -> Option<Breach> {
        let overlap = locks_overlap(after);
        let overlap = overlap.map(|how| ("an app is changed by one deployment at most", how));
        overlap
            .or_else(|| {
                let how = beyond_the_goal(after)?;
                Some(("nothing is launched beyond the goal and its over-capacity", how))
            })
            .or_else(|| {
                let how = not_kept(after)?;
                Some(("an app that no deployment changes has the instances it wants", how))
            })
            .or_else(|| {
                let before = before.filter(|_| !has_request)?;
                let how =
                    upgrades(after).find_map(|target| beyond_the_bounds(before, after, target))?;
                Some(("an upgrade keeps to its bounds", how))
            })
    }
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

fn beyond_the_goal(view: &View) -> Option<String> {
    view.instances.iter().find_map(|(app, instances)| {
        if instances.values().any(|it| it.spec.global) {
            let (mut seen, staying) =
                (BTreeSet::new(), instances.values().filter(|it| it.counts()));
            let twice =
                staying.filter_map(|it| it.agent()).find(|agent| !seen.insert(&agent.id))?;
            return Some(format!("{app} is twice on {}", twice.id));
        }
        let to_stay = instances.values().filter(|instance| instance.counts()).count();
        let bound = match view.deployments_of(app).next() {
            None => view.root.apps.get(app).map_or(0, |spec| spec.instances as usize),
            Some(deployment) => {
                let change = deployment.plan.affected.get(app)?;
                // An app that is being removed only shrinks.
                let target = change.after.as_ref()?;
                let is_old = |instance: &&std::sync::Arc<Instance>| {
                    instance.counts() && instance.spec.version < target.version
                };
                let old = instances.values().filter(is_old).count();
                let wanted = target.instances as usize;
                // Before its step in the plan, an app is unchanged.
                let later = &deployment.plan.steps[deployment.step? + 1..];
                if later.iter().flat_map(|step| &step.actions).any(|action| action.app == *app) {
                    return None;
                }
                if is_blue_green(target) {
                    old + wanted
                } else {
                    most_of(target).max(old).max(wanted)
                }
            }
        };
        (to_stay > bound).then(|| format!("{app} has {to_stay}, at most {bound}"))
    })
}

fn is_blue_green(target: &RunSpec) -> bool {
    target.rollout.as_ref().is_some_and(|it| it.blue_green)
}

fn least_of(target: &RunSpec) -> usize {
    (f64::from(target.instances) * target.upgrade.minimum_health_capacity).ceil() as usize
}

/// The largest number of instances: one more if the strategy would leave no room at all.
fn most_of(target: &RunSpec) -> usize {
    let over = 1.0 + target.upgrade.maximum_over_capacity;
    let most = (f64::from(target.instances) * over).floor() as usize;
    if most == least_of(target) { most + 1 } else { most }
}

fn not_kept(view: &View) -> Option<String> {
    let unlocked = view
        .root
        .apps
        .values()
        .filter(|spec| !spec.global && view.deployments_of(&spec.id).next().is_none());
    for spec in unlocked {
        let counted = view.instances_of(&spec.id).filter(|instance| instance.counts()).count();
        // Volumes that are about to be free are used again.
        let ending = view
            .instances_of(&spec.id)
            .filter(|it| spec.is_resident() && !it.counts() && !it.is_parked())
            .count();
        if !(counted..=counted + ending).contains(&(spec.instances as usize)) {
            return Some(format!("{} has {counted} of {}", spec.id, spec.instances));
        }
    }
    let stray = view.instances.iter().find(|(app, instances)| {
        !view.root.apps.contains_key(*app)
            && view.deployments_of(app).next().is_none()
            && instances.values().any(|instance| instance.goal == Goal::Running)
    });
    stray.map(|(app, _)| format!("{app} is gone and still wanted"))
}

/// The apps that are being replaced.
fn upgrades(view: &View) -> impl Iterator<Item = &RunSpec> {
    view.deployments.iter().flat_map(|deployment| {
        let step = deployment.step.and_then(|step| deployment.plan.steps.get(step));
        let actions = step.into_iter().flat_map(|step| &step.actions);
        actions
            .filter(|action| action.kind == ActionKind::Restart)
            .filter_map(|action| deployment.plan.affected.get(&action.app)?.after.as_deref())
            .filter(|target| !target.global)
    })
}

/// Whether Marathon itself took an app below its minimum or above its maximum. Failures of tasks
/// don't count.
fn beyond_the_bounds(before: &View, after: &View, target: &RunSpec) -> Option<String> {
    let app = &target.id;
    let (least, most) = (least_of(target), most_of(target));
    // An instance with volumes has to end before its successor starts.
    let least = if target.is_resident() {
        least.min(target.instances.saturating_sub(1) as usize)
    } else {
        least
    };
    let was = |id: &InstanceId| before.instances.get(app)?.get(id).cloned();
    let is_healthy = |instance: &Instance| health::verdict(instance) == Verdict::Healthy;
    let (mut serving, mut healthy_goes, mut added, mut active) = (0, false, false, 0);
    for instance in after.instances_of(app) {
        let old = instance.spec.version < target.version;
        let up = if old { is_healthy(instance) } else { health::is_up(instance) };
        serving += usize::from(instance.counts() && up);
        let earlier = was(&instance.id);
        added |= !old && earlier.is_none();
        let sentenced = instance.goal != Goal::Running
            && earlier.is_some_and(|earlier| earlier.goal == Goal::Running);
        healthy_goes |= old && sentenced && is_healthy(instance);
        let is_there = if old { instance.condition().is_active() } else { instance.counts() };
        active += usize::from(is_there);
    }
    let surplus = after.instances_of(app).filter(|one| one.counts()).count() > most;
    if healthy_goes && serving < least && !surplus {
        return Some(format!("{app}: a healthy one goes, {serving} of {least} are left"));
    }
    (added && active > most && !is_blue_green(target))
        .then(|| format!("{app}: {active} are there, at most {most} may be"))
}
