//! What an action does, and when it is done. And what is done for an app outside of deployments.
//!
//! Every function here compares the whole of what is wanted of an app with the whole of what there
//! is, and may be called at any time.

use std::sync::Arc;

use meros_proto::time::Now;

use super::{Action, ActionKind, Plan};
use crate::apps::RunSpec;
use crate::events::EventKind;
use crate::instances::{Condition, Instance, victims};
use crate::path_id::PathId;
use crate::state::{Marathon, Out};

impl Marathon {
    /// What is done once, when the step of an action begins.
    pub(super) fn begin_action(
        &mut self,
        now: Now,
        action: &Action,
        target: Option<&Arc<RunSpec>>,
        out: &mut Out,
    ) {
        if let Some(target) = target {
            self.announce_checks(now, target, out);
            self.retire_checks(now, &action.app, out);
        }
        match &action.kind {
            ActionKind::Start => return,
            ActionKind::Stop => self.end_all_checks(now, &action.app, out),
            ActionKind::Scale { victims } => {
                for victim in victims {
                    self.retire(now, victim, out);
                }
            }
            ActionKind::Restart => self.forget_delay(&action.app),
        }
        if let Some(target) = target.filter(|target| target.global) {
            self.survey_agents(now, target);
        }
        let waits = |instance: &&Arc<Instance>| {
            instance.condition() == Condition::Running && !instance.spec.readiness_checks.is_empty()
        };
        let asked: Vec<_> = self.instances.of(&action.app).filter(waits).cloned().collect();
        for instance in asked {
            self.watch_readiness(now, &instance);
        }
    }

    /// Does what an action can do by now. Returns whether it is done.
    pub(super) fn act(
        &mut self,
        now: Now,
        plan: &Plan,
        action: &Action,
        target: Option<&Arc<RunSpec>>,
        out: &mut Out,
    ) -> bool {
        match (&action.kind, target) {
            (ActionKind::Stop, _) | (_, None) => self.stop(now, &action.app, out),
            (ActionKind::Start, _) => true,
            (ActionKind::Scale { .. }, Some(target)) => self.scale(now, target, out),
            (ActionKind::Restart, Some(target)) => self.replace(now, plan, target, out),
        }
    }

    /// Ends all instances of an app. Done when none is left; then nothing of it is.
    fn stop(&mut self, now: Now, app: &PathId, out: &mut Out) -> bool {
        self.decommission_all(now, app, out);
        if self.instances.has_any(app) {
            return false;
        }
        self.forget(app, out);
        self.publish(now, EventKind::AppTerminated { app: app.clone() }, out);
        true
    }

    /// Gives an app as many instances as it wants. Done when they are all up, and no others left.
    fn scale(&mut self, now: Now, target: &Arc<RunSpec>, out: &mut Out) -> bool {
        self.keep_count(now, target, out);
        let tally = self.instances.tally(&target.id, ..);
        let is_complete = if target.global {
            self.covers_agents(&target.id)
        } else {
            tally.counted == count(target.instances)
        };
        is_complete && tally.up == tally.counted && tally.ending == 0
    }

    /// Starts instances that an app lacks, ends those that it has too many.
    pub(super) fn keep_count(&mut self, now: Now, target: &Arc<RunSpec>, out: &mut Out) {
        if target.global && target.instances > 0 {
            return;
        }
        let there = self.instances.tally(&target.id, ..).counted;
        let wanted = count(target.instances);
        if there > wanted {
            let counted = self.instances.of(&target.id).filter(|instance| instance.counts());
            for victim in victims::choose(counted, there - wanted, target.kill_selection) {
                self.retire(now, &victim, out);
            }
        }
        self.add_instances(now, target, wanted.saturating_sub(there), out);
    }

    /// Looks after an app that no deployment changes: as many instances as it wants, none if there
    /// is no such app.
    pub(crate) fn keep(&mut self, now: Now, app: &PathId, out: &mut Out) {
        match self.root.apps.get(app).map(Arc::clone) {
            Some(spec) => self.keep_count(now, &spec, out),
            None if self.instances.has_any(app) => self.decommission_all(now, app, out),
            None if self.history.contains_key(app) => self.forget(app, out),
            None => {}
        }
    }
}

fn count(instances: u32) -> usize {
    usize::try_from(instances).unwrap_or(usize::MAX)
}
