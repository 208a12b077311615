//! Opens a deployment's apps to the reconciler in their order, and reports how far they are.
//!
//! ```text
//! started → step 1 → step 2 → … → done       published: info, step success, …, success
//!               └────── stopped                    step failure, failed
//! ```
//! Steps are only the report: an action of a later step begins as soon as its own dependencies are
//! done. An app is locked by at most one deployment, from its start to its end.

use std::collections::BTreeSet;
use std::sync::Arc;

use meros_proto::time::Now;

use super::running::Next;
use super::{Action, ActionKind, DeploymentId, Plan};
use crate::events::EventKind;
use crate::groups::Root;
use crate::output::{ChangeDone, ChangeError};
use crate::path_id::PathId;
use crate::reconciler::{Outcome, Revisions};
use crate::records::Record;
use crate::state::{Marathon, Out};
use crate::view::DeploymentView;

/// The reason in the event of a cancelled deployment.
pub(crate) const CANCELLED: &str = "The upgrade has been cancelled";

impl Marathon {
    /// Begins a deployment from the root `old`. One that changes nothing is done at once.
    pub(crate) fn start_deployment(
        &mut self,
        now: Now,
        plan: Arc<Plan>,
        old: &Root,
        out: &mut Out,
    ) {
        if plan.steps.is_empty() {
            let id = plan.id.clone();
            self.publish(now, EventKind::DeploymentSuccess { id, plan }, out);
            return;
        }
        let deployment = self.deployments.add(Arc::clone(&plan), &self.root);
        let first: BTreeSet<_> = deployment.first_apps().iter().collect();
        for app in plan.affected.keys().filter(|app| !plan.removes(app)) {
            // Instances that an overridden deployment was about to stop stay, if they are wanted again.
            let [before, after] =
                [old, &self.root].map(|root| root.apps.get(app).map_or(0, |it| it.instances));
            let running = u32::try_from(self.instances.tally(app, ..).counted).unwrap_or(u32::MAX);
            let had = before.max(running.min(after));
            self.reconciler
                .change(app, |it| if first.contains(app) { it.open() } else { it.hold(had) });
        }
        self.save_revisions(out);
        self.dirty.extend(plan.affected.keys().cloned());
        out.persist(Record::Deployment(plan));
    }

    /// Ends a deployment where it is. The caller decides what becomes of its unfinished apps.
    pub(crate) fn stop_deployment(
        &mut self,
        now: Now,
        id: &DeploymentId,
        reason: String,
        out: &mut Out,
    ) {
        let Some(DeploymentView { plan, step }) = self.end_deployment(id, out) else { return };
        plan.affected.keys().for_each(|app| self.stop_rebalancing(now, app, out));
        if let Some(step) = step {
            let plan = Arc::clone(&plan);
            self.publish(now, EventKind::DeploymentStepFailure { plan, step }, out);
        }
        let failed = EventKind::DeploymentFailed { id: id.clone(), plan, reason };
        self.publish(now, failed, out);
    }

    /// Approves the steps that a deployment has reached, and forgives its failures so far.
    pub(crate) fn resume_deployment(
        &mut self,
        id: &DeploymentId,
    ) -> Result<ChangeDone, ChangeError> {
        let plan = self.deployments.plan(id).cloned();
        let plan = plan.ok_or_else(|| ChangeError::DeploymentNotFound(id.clone()))?;
        let is_paused = |app: &&PathId| self.reconciler.of(app).pause().is_some();
        let paused: Vec<_> = plan.control.paused.keys().filter(is_paused).collect();
        if paused.is_empty() {
            return Err(ChangeError::NotPaused(id.clone()));
        }
        for app in paused {
            self.reconciler.resume(app);
            self.mark(app);
            if self.global_spec(app).is_some() {
                self.request_offers(app);
            }
        }
        Ok(ChangeDone::of(plan.version, plan))
    }

    /// Reconciles an app that something happened to, and moves its deployment on.
    pub(crate) fn review(&mut self, now: Now, app: &PathId, out: &mut Out) {
        let lock = self.deployments.lock_of(app).cloned();
        lock.iter().for_each(|id| self.advance(now, id, out));
        let deployment = lock.as_ref().and_then(|id| self.deployments.get(id));
        let (is_locked, is_open) =
            (deployment.is_some(), deployment.is_some_and(|it| it.is_open(app)));
        let outcome = match self.root.apps.get(app).cloned() {
            Some(target) => self.reconcile_app(now, &target, out),
            None => {
                self.review_evictions_of_removed(app);
                self.forget_order(app);
                self.reconciler.end_fetches(app);
                if !is_locked {
                    self.clean_up(now, app, out);
                }
                if is_open { self.remove_app(now, app, out) } else { Outcome::Underway }
            }
        };
        let Some(id) = lock else { return };
        self.report_decisions(&id, app, out);
        match outcome {
            Outcome::Done if is_open => {
                self.deployments.get_mut(&id).into_iter().for_each(|it| it.finish_action(app));
                self.advance(now, &id, out);
            }
            Outcome::Failed(why) => self.roll_back(now, &id, app, &why, out),
            Outcome::Done | Outcome::Underway => {}
        }
    }

    /// Publishes the steps that are done, and begins the actions whose turn it is.
    fn advance(&mut self, now: Now, id: &DeploymentId, out: &mut Out) {
        while let Some(deployment) = self.deployments.get_mut(id)
            && let Some(next) = deployment.take_next()
        {
            let plan = Arc::clone(deployment.plan());
            match next {
                Next::Step { done, next } => self.change_step(now, plan, (done, next), out),
                Next::Actions(all) => all.iter().for_each(|it| self.begin_action(now, it, out)),
            }
        }
    }

    fn change_step(
        &mut self,
        now: Now,
        plan: Arc<Plan>,
        (done, next): (Option<usize>, Option<usize>),
        out: &mut Out,
    ) {
        if let Some(step) = done {
            let plan = Arc::clone(&plan);
            self.publish(now, EventKind::DeploymentStepSuccess { plan, step }, out);
        }
        let Some(step) = next else {
            let id = plan.id.clone();
            self.end_deployment(&id, out);
            return self.publish(now, EventKind::DeploymentSuccess { id, plan }, out);
        };
        self.publish(now, EventKind::DeploymentInfo { plan: Arc::clone(&plan), step }, out);
        for start in plan.steps[step].actions.iter().filter(|it| it.kind == ActionKind::Start) {
            self.begin_action(now, start, out);
        }
    }

    fn begin_action(&mut self, now: Now, Action { app, kind }: &Action, out: &mut Out) {
        let target = self.root.apps.get(app).cloned();
        if let Some(target) = &target {
            self.announce_checks(now, target, out);
            self.retire_checks(now, app, out);
        }
        match kind {
            ActionKind::Start => return,
            ActionKind::Stop => self.end_all_checks(now, app, out),
            ActionKind::Scale { victims } => {
                victims.iter().for_each(|it| self.retire(now, it, out));
            }
            ActionKind::Restart => self.forget_delay(app),
        }
        self.reconciler.change(app, Revisions::open);
        self.mark(app);
        if let Some(target) = target.filter(|target| target.global) {
            self.survey_agents(now, &target);
        }
        self.ask_readiness(now, app);
    }

    /// Done when no instance runs. Their data stays for as long as the deployment can be undone.
    fn remove_app(&mut self, now: Now, app: &PathId, out: &mut Out) -> Outcome {
        if !self.stop_all(now, app, out) {
            return Outcome::Underway;
        }
        self.publish(now, EventKind::AppTerminated { app: app.clone() }, out);
        Outcome::Done
    }

    /// Copies an app's pause and approvals into its deployment, where clients and earlier releases
    /// read them.
    fn report_decisions(&mut self, id: &DeploymentId, app: &PathId, out: &mut Out) {
        let Some(deployment) = self.deployments.get_mut(id) else { return };
        let (control, revisions) = (&deployment.plan().control, self.reconciler.of(app));
        let pause = revisions.pause().filter(|_| {
            !revisions.is_stopped() && self.root.apps.get(app).is_some_and(|it| it.instances > 0)
        });
        let reported = control.approved.get(app).copied().unwrap_or(0);
        let approved = revisions.approved().unwrap_or(reported);
        if control.paused.get(app) == pause && reported == approved {
            return;
        }
        out.persist(Record::Deployment(deployment.report(|control| {
            control.paused.remove(app);
            control.paused.extend(pause.map(|it| (app.clone(), it.clone())));
            control.approved.remove(app);
            control.approved.extend((approved > 0).then(|| (app.clone(), approved)));
        })));
    }

    fn end_deployment(&mut self, id: &DeploymentId, out: &mut Out) -> Option<DeploymentView> {
        let view = self.deployments.remove(id)?;
        out.persist(Record::DeploymentGone(id.clone()));
        view.plan.affected.keys().for_each(|app| self.footprints.note_shrinking(app));
        self.dirty.extend(view.plan.affected.keys().cloned());
        self.resume_new_values();
        Some(view)
    }
}
