//! The running deployments: the step of each, its unfinished actions, and the apps that it locks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::rollout::Observation;
use super::{ActionKind, Control, DeploymentId, Plan};
use crate::instances::Instance;
use crate::path_id::PathId;
use crate::view::DeploymentView;

/// All running deployments.
#[derive(Debug, Default)]
pub(crate) struct Deployments {
    /// The oldest first.
    running: Vec<Deployment>,
    locks: BTreeMap<PathId, DeploymentId>,
}

#[derive(Debug)]
struct Deployment {
    plan: Arc<Plan>,
    /// The step under way, once the first has begun.
    step: Option<usize>,
    /// Apps whose action of this step isn't done.
    open: BTreeSet<PathId>,
    /// What is done to each app: steps, and places in them, in order.
    actions: BTreeMap<PathId, Vec<(usize, usize)>>,
    /// Of apps whose instances are being replaced.
    observations: BTreeMap<PathId, Observation>,
}

impl Deployment {
    fn of(plan: Arc<Plan>) -> Self {
        let mut actions: BTreeMap<PathId, Vec<(usize, usize)>> = BTreeMap::new();
        for (nth, step) in plan.steps.iter().enumerate() {
            for (at, action) in step.actions.iter().enumerate() {
                actions.entry(action.app.clone()).or_default().push((nth, at));
            }
        }
        Self { plan, step: None, open: BTreeSet::new(), actions, observations: BTreeMap::new() }
    }

    fn view(&self) -> DeploymentView {
        DeploymentView { plan: Arc::clone(&self.plan), step: self.step }
    }

    /// The last action on an app that has begun: its step, and its place there.
    fn last_begun(&self, app: &PathId) -> Option<(usize, usize)> {
        let under_way = self.step?;
        self.actions.get(app)?.iter().rev().find(|(step, _)| *step <= under_way).copied()
    }
}

impl Deployments {
    /// How many there are.
    pub(crate) fn len(&self) -> usize {
        self.running.len()
    }

    /// The deployment that changes an app.
    pub(crate) fn lock_of(&self, app: &PathId) -> Option<&DeploymentId> {
        self.locks.get(app)
    }

    /// How many apps are locked.
    pub(crate) fn locks(&self) -> usize {
        self.locks.len()
    }

    /// Those that change an app that `plan` would change, too; the oldest first.
    pub(crate) fn conflicting(&self, plan: &Plan) -> Vec<DeploymentId> {
        let locked = |deployment: &&Deployment| {
            plan.affected.keys().any(|app| deployment.plan.affected.contains_key(app))
        };
        let conflicting = self.running.iter().filter(locked);
        conflicting.map(|deployment| deployment.plan.id.clone()).collect()
    }

    /// For showing.
    pub(crate) fn views(&self) -> Vec<DeploymentView> {
        self.running.iter().map(Deployment::view).collect()
    }

    /// What a deployment does.
    pub(crate) fn plan(&self, id: &DeploymentId) -> Option<&Arc<Plan>> {
        self.find(id).map(|deployment| &deployment.plan)
    }

    /// Takes in a deployment that is to begin, or to begin anew.
    pub(crate) fn add(&mut self, plan: Arc<Plan>) {
        for app in plan.affected.keys() {
            self.locks.insert(app.clone(), plan.id.clone());
        }
        self.running.push(Deployment::of(plan));
        self.running.sort_by_key(|deployment| deployment.plan.version);
    }

    /// Whether a deployment waits for an instance to come up, rather than to go.
    pub(crate) fn brings_up(&self, instance: &Instance) -> bool {
        let deployment = self.locks.get(instance.id.app()).and_then(|id| self.find(id));
        let Some(deployment) = deployment else { return false };
        let change = deployment.plan.affected.get(instance.id.app());
        let target = change.and_then(|change| change.after.as_ref());
        let action = deployment.last_begun(instance.id.app());
        let action = action.map(|(step, at)| &deployment.plan.steps[step].actions[at].kind);
        target.is_some_and(|target| {
            action != Some(&ActionKind::Restart) || instance.spec.version >= target.version
        })
    }

    /// A deployment's plan and its step.
    pub(super) fn get(&self, id: &DeploymentId) -> Option<DeploymentView> {
        self.find(id).map(Deployment::view)
    }

    /// The step and the place of the last action on an app that has begun, and whether it is unfinished.
    pub(super) fn action_on(&self, app: &PathId) -> Option<((usize, usize), bool)> {
        let deployment = self.find(self.locks.get(app)?)?;
        Some((deployment.last_begun(app)?, deployment.open.contains(app)))
    }

    /// Whether an app's deployment has yet to reach its last action.
    pub(crate) fn holds_back(&self, app: &PathId) -> bool {
        let deployment = self.locks.get(app).and_then(|id| self.find(id));
        deployment.is_some_and(|it| {
            it.last_begun(app).as_ref() != it.actions.get(app).and_then(|all| all.last())
        })
    }

    pub(super) fn begin_step(&mut self, id: &DeploymentId, step: usize) {
        if let Some(deployment) = self.find_mut(id) {
            deployment.step = Some(step);
            deployment.open = deployment.plan.steps[step]
                .actions
                .iter()
                .map(|action| action.app.clone())
                .collect();
        }
    }

    /// Returns whether this was the last action of its step.
    pub(super) fn finish_action(&mut self, app: &PathId) -> bool {
        self.of_app(app).is_some_and(|it| it.open.remove(app) && it.open.is_empty())
    }

    /// Returns the changed plan, which has to be stored.
    pub(super) fn control(
        &mut self,
        app: &PathId,
        change: impl FnOnce(&mut Control),
    ) -> Option<Arc<Plan>> {
        let plan = &mut self.of_app(app)?.plan;
        change(&mut Arc::make_mut(plan).control);
        Some(Arc::clone(plan))
    }

    pub(super) fn observation(&mut self, app: &PathId) -> Option<&mut Observation> {
        Some(self.of_app(app)?.observations.entry(app.clone()).or_default())
    }

    /// Counts the failure of an instance against the update that started it.
    pub(crate) fn note_failure(&mut self, instance: &Instance) {
        if let Some(deployment) = self.of_app(instance.id.app())
            && instance.spec.version >= deployment.plan.version
            && instance.spec.rollout.is_some()
        {
            deployment
                .observations
                .entry(instance.id.app().clone())
                .or_default()
                .note_failure(instance.id.clone());
        }
    }

    fn of_app(&mut self, app: &PathId) -> Option<&mut Deployment> {
        let id = self.locks.get(app)?.clone();
        self.find_mut(&id)
    }

    fn find(&self, id: &DeploymentId) -> Option<&Deployment> {
        self.running.iter().find(|deployment| deployment.plan.id == *id)
    }

    fn find_mut(&mut self, id: &DeploymentId) -> Option<&mut Deployment> {
        self.running.iter_mut().find(|deployment| deployment.plan.id == *id)
    }

    pub(super) fn remove(&mut self, id: &DeploymentId) -> Option<DeploymentView> {
        let at = self.running.iter().position(|deployment| deployment.plan.id == *id)?;
        let deployment = self.running.remove(at);
        for app in deployment.plan.affected.keys() {
            self.locks.remove(app);
        }
        Some(deployment.view())
    }
}
