//! The running deployments: the apps that each locks, and how far its actions are.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::order::Order;
use super::{Action, ActionKind, Control, DeploymentId, Plan};
use crate::groups::{Root, within};
use crate::path_id::PathId;
use crate::view::DeploymentView;

/// All running deployments.
#[derive(Debug, Default)]
pub(crate) struct Deployments {
    running: BTreeMap<DeploymentId, Deployment>,
    locks: BTreeMap<PathId, DeploymentId>,
}

#[derive(Debug)]
pub(super) struct Deployment {
    plan: Arc<Plan>,
    /// The step that is reported: the first one with an unfinished action.
    step: Option<usize>,
    /// The number of unfinished actions in each step. A start has nothing to wait for.
    left: Vec<usize>,
    /// The step of each unfinished action, and its place there.
    unfinished: BTreeMap<PathId, (usize, usize)>,
    /// Those of them that have begun.
    open: BTreeSet<PathId>,
    /// Removals come first, because they free resources and names.
    stops_left: usize,
    stops: Order,
    others: Order,
}

/// What a deployment reports or does next.
#[derive(Debug)]
pub(super) enum Next {
    /// The first step begins, or a step is done and the next begins.
    Step { done: Option<usize>, next: Option<usize> },
    /// These actions begin.
    Actions(Vec<Action>),
}

impl Deployment {
    fn of(plan: Arc<Plan>, root: &Root) -> Self {
        let (mut unfinished, mut left) = (BTreeMap::new(), vec![0; plan.steps.len()]);
        for (nth, step) in plan.steps.iter().enumerate() {
            for (at, action) in step.actions.iter().enumerate() {
                if action.kind != ActionKind::Start {
                    unfinished.insert(action.app.clone(), (nth, at));
                    left[nth] += 1;
                }
            }
        }
        let (stops, others): (BTreeSet<_>, _) =
            unfinished.keys().cloned().partition(|app| plan.removes(app));
        let before_removal = || {
            let mut root = root.clone();
            root.groups.extend(plan.groups_before.clone());
            let before = plan.affected.values().filter_map(|it| it.before.clone());
            root.apps.extend(before.map(|spec| (spec.id.clone(), spec)));
            root
        };
        Self {
            step: None,
            left,
            unfinished,
            open: BTreeSet::new(),
            stops_left: stops.len(),
            stops: Order::of_stops(stops, before_removal),
            others: Order::of_starts(others, root),
            plan,
        }
    }

    pub(super) fn plan(&self) -> &Arc<Plan> {
        &self.plan
    }

    /// The apps whose action can begin at once.
    pub(super) fn first_apps(&self) -> &[PathId] {
        if self.stops_left > 0 { self.stops.ready() } else { self.others.ready() }
    }

    /// The action on an app, unless it is done.
    pub(super) fn unfinished_action(&self, app: &PathId) -> Option<&Action> {
        self.unfinished.get(app).map(|(step, at)| &self.plan.steps[*step].actions[*at])
    }

    pub(super) fn is_open(&self, app: &PathId) -> bool {
        self.open.contains(app)
    }

    pub(super) fn take_next(&mut self) -> Option<Next> {
        if self.step.is_none_or(|step| self.left[step] == 0) {
            let next =
                Some(self.step.map_or(0, |step| step + 1)).filter(|it| *it < self.left.len());
            return Some(Next::Step { done: std::mem::replace(&mut self.step, next), next });
        }
        let order = if self.stops_left > 0 { &mut self.stops } else { &mut self.others };
        let mut ready = order.take_ready();
        ready.sort_unstable();
        let actions =
            Vec::from_iter(ready.iter().filter_map(|it| self.unfinished_action(it)).cloned());
        self.open.extend(ready);
        (!actions.is_empty()).then_some(Next::Actions(actions))
    }

    pub(super) fn finish_action(&mut self, app: &PathId) {
        let Some((step, _)) = self.unfinished.remove(app) else { return };
        self.open.remove(app);
        self.left[step] -= 1;
        if self.plan.removes(app) {
            self.stops_left -= 1;
            self.stops.finish(app);
        } else {
            self.others.finish(app);
        }
    }

    /// Returns the changed plan, which has to be stored.
    pub(super) fn report(&mut self, change: impl FnOnce(&mut Control)) -> Arc<Plan> {
        change(&mut Arc::make_mut(&mut self.plan).control);
        Arc::clone(&self.plan)
    }

    fn view(&self) -> DeploymentView {
        DeploymentView { plan: Arc::clone(&self.plan), step: self.step }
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

    /// How many deployments hold something within `group`.
    pub(crate) fn count_within(&self, group: &PathId) -> usize {
        self.within(group).len()
    }

    /// The deployments that hold something within the top-level `group`.
    pub(crate) fn within(&self, group: &PathId) -> Vec<&Arc<Plan>> {
        let ids = BTreeSet::from_iter(within(&self.locks, group).map(|it| it.1));
        ids.into_iter().filter_map(|id| self.plan(id)).collect()
    }

    /// How many apps are locked.
    pub(crate) fn locks(&self) -> usize {
        self.locks.len()
    }

    /// Those that change an app that `plan` would change, too; the oldest first.
    pub(crate) fn conflicting(&self, plan: &Plan) -> Vec<DeploymentId> {
        let ids = plan.affected.keys().filter_map(|app| self.locks.get(app));
        let by_age: BTreeSet<_> = ids.filter_map(|id| Some((self.plan(id)?.version, id))).collect();
        by_age.into_iter().map(|(_, id)| id.clone()).collect()
    }

    /// For showing, the oldest first.
    pub(crate) fn views(&self) -> Vec<DeploymentView> {
        let mut views: Vec<_> = self.running.values().map(Deployment::view).collect();
        views.sort_unstable_by_key(|it| it.plan.version);
        views
    }

    /// What a deployment does.
    pub(crate) fn plan(&self, id: &DeploymentId) -> Option<&Arc<Plan>> {
        self.get(id).map(Deployment::plan)
    }

    /// Takes in a deployment that is to begin, or to begin anew, towards `root`.
    pub(super) fn add(&mut self, plan: Arc<Plan>, root: &Root) -> &Deployment {
        for app in plan.affected.keys() {
            self.locks.insert(app.clone(), plan.id.clone());
        }
        self.running.entry(plan.id.clone()).or_insert(Deployment::of(plan, root))
    }

    pub(super) fn get(&self, id: &DeploymentId) -> Option<&Deployment> {
        self.running.get(id)
    }

    pub(super) fn get_mut(&mut self, id: &DeploymentId) -> Option<&mut Deployment> {
        self.running.get_mut(id)
    }

    pub(super) fn remove(&mut self, id: &DeploymentId) -> Option<DeploymentView> {
        let deployment = self.running.remove(id)?;
        for app in deployment.plan.affected.keys() {
            self.locks.remove(app);
        }
        Some(deployment.view())
    }
}
