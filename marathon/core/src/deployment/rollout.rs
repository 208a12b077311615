//! Decides how far an update may go by its [`Rollout`], and when it pauses or is undone.
//!
//! Pauses and users' decisions are stored with the plan. Delays, the deadline and the count of failures
//! begin anew after a failover, which can only make an update wait longer. A rollback then skips one delay.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use meros_proto::spans;
use meros_proto::time::{Mono, Now};
use serde::{Deserialize, Serialize};

use super::{DeploymentId, Plan};
use crate::apps::{Rollout, RunSpec, UpgradeStrategy};
use crate::instances::InstanceId;
use crate::output::{ChangeDone, ChangeError};
use crate::path_id::PathId;
use crate::records::Record;
use crate::state::{Marathon, Out};
use crate::timers::Timer;
use crate::version::Version;

/// The stored state of a deployment's rollouts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Control {
    /// The apps that wait for a user.
    pub paused: BTreeMap<PathId, Pause>,
    /// How many steps of each app a user has approved.
    approved: BTreeMap<PathId, usize>,
    /// It is a rollback: it follows the apps' settings for those, and is never rolled back itself.
    pub(crate) is_direct: bool,
}

/// Why an update waits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pause {
    /// A canary step is reached, or the blue-green switch is ready.
    Approval,
    /// For this reason.
    Failure(String),
}

/// What was seen of an app's new instances.
#[derive(Debug, Default)]
pub(super) struct Observation {
    has_begun: bool,
    proven: usize,
    /// For each further one that is up, when it will be proven.
    pending: VecDeque<Mono>,
    /// The most that were proven, and since when.
    best: Option<(usize, Mono)>,
    failed: BTreeSet<InstanceId>,
}

/// How far an update may go at the moment.
#[derive(Debug, Clone, Copy)]
pub(super) struct Stage {
    /// New instances that have been up for the rollout's delay.
    pub(super) proven: usize,
    pub(super) new_max: usize,
    pub(super) old_min: usize,
    pub(super) upgrade: UpgradeStrategy,
    /// The new ones start regardless of the maximum over-capacity.
    pub(super) is_beside_old: bool,
    pub(super) is_paused: bool,
}

impl Observation {
    pub(super) fn note_failure(&mut self, instance: InstanceId) {
        self.failed.insert(instance);
    }

    fn observe(&mut self, now: Mono, up: usize, policy: &Rollout) {
        self.proven = self.proven.min(up);
        self.pending.resize(up - self.proven, now + policy.delay);
        self.proven += self.pending.drain(..self.pending.partition_point(|at| *at <= now)).len();
        self.best = self.best.filter(|(best, _)| *best >= self.proven).or(Some((self.proven, now)));
    }

    fn deadline(&self, policy: &Rollout) -> Option<Mono> {
        Some(self.best?.1 + policy.progress_deadline? + policy.delay)
    }

    fn failure(&self, now: Mono, wanted: usize, policy: &Rollout) -> Option<String> {
        let failed = self.failed.len();
        if policy.max_failure_ratio.is_some_and(|most| failed as f64 > most * wanted as f64) {
            return Some(format!("{failed} of {wanted} new instances failed"));
        }
        self.deadline(policy).filter(|at| *at <= now)?;
        Some(format!(
            "no further instance came up within {}",
            spans::text(policy.progress_deadline?)
        ))
    }
}

impl Plan {
    /// The version of an app whose instances wait for a blue-green switch.
    pub fn standby_version(&self, app: &PathId) -> Option<Version> {
        let change = self.affected.get(app)?;
        let after = change
            .after
            .as_ref()
            .filter(|after| after.rollout.as_ref().is_some_and(|it| it.blue_green))?;
        let replaces = change.before.as_ref()?.instances > 0
            && after.version_info.last_config_change == after.version;
        (replaces && !self.control.is_direct && !self.control.approved.contains_key(app))
            .then_some(after.version)
    }
}

impl Marathon {
    /// `None`: the update has failed, and was paused or rolled back just now.
    pub(super) fn rollout_stage(
        &mut self,
        now: Now,
        plan: &Plan,
        target: &RunSpec,
        wanted: usize,
        out: &mut Out,
    ) -> Option<Stage> {
        let (app, plain, (old, new)) = (&target.id, Rollout::default(), self.tallies(target));
        let (policy, upgrade) = match (plan.control.is_direct, target.rollback()) {
            (false, _) => (target.rollout.as_ref().unwrap_or(&plain), None),
            (true, Some(rollback)) => (&rollback.rollout, rollback.upgrade),
            (true, None) => (&plain, None),
        };
        let upgrade = upgrade.unwrap_or(target.upgrade);
        let seen = self.deployments.observation(app)?;
        // A rollback keeps the instances that were never replaced. They have proven themselves before.
        if plan.control.is_direct && !std::mem::replace(&mut seen.has_begun, true) {
            seen.proven = new.up;
        }
        seen.observe(now.mono, new.up, policy);
        let (proven, pause, is_beside_old) =
            (seen.proven, plan.control.paused.get(app), plan.standby_version(app).is_some());
        if let Some(Pause::Failure(_)) = pause {
            return Some(Stage {
                proven,
                new_max: new.counted,
                old_min: old.wanted,
                upgrade,
                is_beside_old,
                is_paused: true,
            });
        }

        let approved = plan.control.approved.get(app).copied().unwrap_or(0);
        let canaries =
            policy.steps.get(approved).map(|step| step.of(wanted)).filter(|_| old.wanted > 0);
        let goal = canaries.unwrap_or(wanted);
        if proven >= goal {
            // It waits for a user or for old instances, which has no deadline.
            seen.best = None;
        }
        if let Some(why) = seen.failure(now.mono, wanted, policy) {
            if !policy.rolls_back
                || self.roll_back(now, plan, &format!("{app}: {why}"), out).is_err()
            {
                self.pause(app, Pause::Failure(why), out);
            }
            return None;
        }
        if let Some(at) =
            seen.deadline(policy).into_iter().chain(seen.pending.front().copied()).min()
        {
            self.timers.set(Timer::Review(app.clone()), at);
        }
        let needs_approval = proven >= goal && (goal < wanted || is_beside_old);
        if needs_approval && pause.is_none() {
            self.pause(app, Pause::Approval, out);
        }

        let at_once = policy.parallelism.or(target.global.then_some(1));
        let new_max = at_once.map_or(goal, |at_once| goal.min(proven + at_once as usize));
        let old_min = if is_beside_old { old.wanted } else { wanted - new_max };
        Some(Stage {
            proven,
            new_max,
            old_min,
            upgrade,
            is_beside_old,
            is_paused: needs_approval || pause.is_some(),
        })
    }

    fn pause(&mut self, app: &PathId, pause: Pause, out: &mut Out) {
        let plan = self
            .deployments
            .control(app, |control| drop(control.paused.insert(app.clone(), pause)));
        out.records.extend(plan.map(Record::Deployment));
    }

    /// Approves the steps that a deployment has reached, and forgives its failures so far.
    pub(crate) fn resume_deployment(
        &mut self,
        id: &DeploymentId,
        out: &mut Out,
    ) -> Result<ChangeDone, ChangeError> {
        let plan =
            self.deployments.plan(id).ok_or_else(|| ChangeError::DeploymentNotFound(id.clone()))?;
        let mut resumed = Err(ChangeError::NotPaused(id.clone()));
        for (app, pause) in plan.control.paused.clone() {
            self.mark(&app);
            if let Some(seen) = self.deployments.observation(&app) {
                (seen.best, seen.failed) = (None, BTreeSet::new());
            }
            let plan = self.deployments.control(&app, |control| {
                control.paused.remove(&app);
                if pause == Pause::Approval {
                    *control.approved.entry(app.clone()).or_default() += 1;
                }
            });
            resumed = plan.map_or(resumed, Ok);
        }
        let plan = resumed?;
        out.persist(Record::Deployment(plan.clone()));
        Ok(ChangeDone::of(plan.version, plan))
    }
}
