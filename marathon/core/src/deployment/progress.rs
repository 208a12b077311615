//! Takes deployments through their steps.
//!
//! ```text
//! started → step 1 → step 2 → … → done       published: info, step success, …, success
//!               └────── stopped                    step failure, failed
//! ```
//! An app is locked by at most one deployment, from its start to its end.

use std::sync::Arc;

use meros_proto::time::Now;

use super::{ActionKind, DeploymentId, Plan};
use crate::apps::RunSpec;
use crate::events::EventKind;
use crate::path_id::PathId;
use crate::records::Record;
use crate::state::{Marathon, Out};
use crate::view::DeploymentView;

/// The reason in the event of a cancelled deployment.
pub(crate) const CANCELLED: &str = "The upgrade has been cancelled";

impl Marathon {
    /// Begins a deployment. One that changes nothing is done at once.
    pub(crate) fn start_deployment(&mut self, now: Now, plan: Arc<Plan>, out: &mut Out) {
        if plan.steps.is_empty() {
            let id = plan.id.clone();
            self.publish(now, EventKind::DeploymentSuccess { id, plan }, out);
            return;
        }
        out.persist(Record::Deployment(Arc::clone(&plan)));
        self.dirty.extend(plan.affected.keys().cloned());
        self.deployments.add(plan);
    }

    /// Gives a deployment up where it is. What it did stays; its apps are kept as they are now
    /// wanted to be.
    pub(crate) fn stop_deployment(
        &mut self,
        now: Now,
        id: &DeploymentId,
        reason: String,
        out: &mut Out,
    ) {
        let Some(DeploymentView { plan, step }) = self.deployments.remove(id) else { return };
        out.persist(Record::DeploymentGone(id.clone()));
        self.dirty.extend(plan.affected.keys().cloned());
        if let Some(step) = step {
            let plan = Arc::clone(&plan);
            self.publish(now, EventKind::DeploymentStepFailure { plan, step }, out);
        }
        let failed = EventKind::DeploymentFailed { id: id.clone(), plan, reason };
        self.publish(now, failed, out);
    }

    /// Does what a deployment can do by now for an app that something happened to.
    pub(crate) fn advance(&mut self, now: Now, id: &DeploymentId, app: &PathId, out: &mut Out) {
        let Some(DeploymentView { plan, step }) = self.deployments.get(id) else { return };
        let Some(step) = step else { return self.enter(now, &plan, 0, out) };
        if self.drive(now, &plan, app, out) && self.deployments.finish_action(app) {
            let published = Arc::clone(&plan);
            self.publish(now, EventKind::DeploymentStepSuccess { plan: published, step }, out);
            self.enter(now, &plan, step + 1, out);
        }
    }

    /// Begins a step; after the last one, the deployment is done.
    fn enter(&mut self, now: Now, plan: &Arc<Plan>, step: usize, out: &mut Out) {
        let Some(begun) = plan.steps.get(step) else {
            self.finish(now, plan, out);
            return;
        };
        let apps = || begun.actions.iter().map(|action| action.app.clone());
        self.deployments.begin_step(&plan.id, step);
        let published = Arc::clone(plan);
        self.publish(now, EventKind::DeploymentInfo { plan: published, step }, out);
        for action in &begun.actions {
            self.begin_action(now, action, target_of(plan, &action.app), out);
        }
        self.dirty.extend(apps());
    }

    /// Drives the action on an app, and returns whether it has finished just now. After that the app
    /// is kept as the action left it, since it is locked and nothing else does.
    fn drive(&mut self, now: Now, plan: &Plan, app: &PathId, out: &mut Out) -> bool {
        let Some(((step, at), is_open)) = self.deployments.action_on(app) else { return false };
        let action = &plan.steps[step].actions[at];
        match (&action.kind, target_of(plan, app)) {
            (_, target) if is_open => return self.act(now, plan, action, target, out),
            (ActionKind::Scale { .. } | ActionKind::Restart, Some(target)) => {
                self.keep_count(now, target, out);
            }
            // What was stopped stays so, and what was only started has nothing to keep.
            _ => {}
        }
        false
    }

    fn finish(&mut self, now: Now, plan: &Arc<Plan>, out: &mut Out) {
        let id = plan.id.clone();
        self.deployments.remove(&id);
        out.persist(Record::DeploymentGone(id.clone()));
        self.dirty.extend(plan.affected.keys().cloned());
        self.publish(now, EventKind::DeploymentSuccess { id, plan: Arc::clone(plan) }, out);
    }
}

fn target_of<'a>(plan: &'a Plan, app: &PathId) -> Option<&'a Arc<RunSpec>> {
    plan.affected.get(app).and_then(|change| change.after.as_ref())
}
