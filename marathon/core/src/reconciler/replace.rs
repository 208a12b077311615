//! Replaces the instances of earlier revisions: within the allowance, at the rollout's pace, and
//! within the bounds of the upgrade strategy.

use std::sync::Arc;
use std::time::Duration;

use meros_proto::time::Now;
use meros_service_core::clip;

use super::allowance::Allowance;
use super::capacity::{Bounds, Situation};
use super::census::Among;
use super::fetches::{self, Readiness, confines_fetches};
use super::{Outcome, Revisions, pulls_ahead};
use crate::apps::{Rollout, RunSpec};
use crate::health::{self, Verdict};
use crate::instances::{Condition, Instance, InstanceId};
use crate::reserves::NOTE_BYTES_MAX;
use crate::state::{Marathon, Out};
use crate::timers::Timer;
use crate::volumes::state;

/// How long an update waits for the namespaces before it is looked at again.
const RULES_WAIT: Duration = Duration::from_secs(1);

/// How far an update may go at the moment.
#[derive(Debug, Clone, Copy)]
pub(super) struct Stage {
    pub(super) allowance: Allowance,
    /// New instances that have been up for the rollout's delay.
    pub(super) proven: usize,
    /// How many new instances there may be by now: the allowance, or fewer by the parallelism.
    pub(super) paced: usize,
    /// No approval is missing.
    pub(super) may_finish: bool,
}

impl Marathon {
    /// Done when only instances of `target` are left, and all are up.
    pub(super) fn replace(&mut self, now: Now, target: &Arc<RunSpec>, out: &mut Out) -> Outcome {
        if let Some((agent, at)) = self.reconciler.fetches.expire_failure(now.mono, &target.id) {
            self.timers.set_once(Timer::Fetch(target.id.clone(), agent), at);
        }
        let outcome = match target.global {
            _ if target.ordered.is_some() => self.replace_in_order(now, target, out),
            true => self.replace_on_agents(now, target, out),
            false => self.exchange(now, target, out),
        };
        match outcome {
            // The numbers below the partition keep the stable revision, so the update stays open.
            Ok(true) if target.ordered.is_some() && self.has_outdated(target) => Outcome::Done,
            Ok(true) => {
                self.finish_update(target);
                Outcome::Done
            }
            Ok(false) => {
                pulls_ahead::begin(self, now, target, out);
                Outcome::Underway
            }
            Err(mut why) => {
                if let Some(problem) = self.reconciler.fetches.failure(target) {
                    why = format!("{why}; {problem}");
                }
                let census = self.census(target);
                let counts = (census.old.counted, census.new.counted);
                let note = clip(&why, NOTE_BYTES_MAX).to_owned();
                self.reconciler.change(&target.id, |it| it.fail(note, counts));
                self.mark(&target.id);
                Outcome::Failed(why)
            }
        }
    }

    /// Watches the new instances, and pauses at a step. No more than `reachable` of the `wanted`
    /// instances can be new. An error says why the update has failed.
    pub(super) fn stage(
        &mut self,
        now: Now,
        target: &RunSpec,
        (wanted, reachable): (usize, usize),
    ) -> Result<Stage, String> {
        let (app, plain, up) = (&target.id, Rollout::default(), self.census(target).new.up);
        let revisions = self.reconciler.of(app);
        let allowance = revisions.allowance(target, wanted);
        let (policy, is_paused) = (revisions.policy(target), revisions.pause().is_some());
        // The instances that a rollback keeps have proven themselves before.
        let kept = if revisions.is_rollback() { up } else { 0 };
        let (policy, watch) = (policy.unwrap_or(&plain), self.reconciler.watch(app, kept));
        let proven = watch.observe(now.mono, up, policy);
        let is_reached = proven >= allowance.new_max.min(reachable);
        if is_reached {
            watch.suspend_deadline();
        }
        if let Some(why) =
            watch.failure(now.mono, wanted, policy).or_else(|| watch.errors.failure(target))
        {
            return Err(why);
        }
        if let Some(at) = watch.next_review(policy) {
            self.timers.set(Timer::Review(app.clone()), at);
        }
        if is_reached && !allowance.is_final && !is_paused {
            self.reconciler.change(app, Revisions::await_approval);
        }
        let at_once = policy.parallelism.or(target.global.then_some(1));
        let paced = at_once.map_or(usize::MAX, |it| proven + it as usize).min(allowance.new_max);
        Ok(Stage { allowance, proven, paced, may_finish: allowance.is_final && !is_paused })
    }

    /// Whether the images or URIs of `target` can't be had, as far as is known. Instances that are
    /// lost or drained meanwhile get the stable revision.
    pub(super) fn is_unfetchable(&self, target: &RunSpec) -> bool {
        self.reconciler.fetches.failure(target).is_some()
            && self.instances.tally(&target.id, target.revision()..).up == 0
    }

    /// Returns whether the update has finished.
    fn exchange(&mut self, now: Now, target: &Arc<RunSpec>, out: &mut Out) -> Result<bool, String> {
        let wanted = target.instances as usize;
        let mut stage = self.stage(now, target, (wanted, wanted))?;
        self.retire_given_up(now, target, out);
        let old_min_at = |it: Stage| it.allowance.old_min.max(it.allowance.total - it.paced);
        // The old instances that would go are still chosen, because their agents try to fetch again.
        let old_min = old_min_at(stage);
        if self.is_unfetchable(target) {
            stage.paced = 0;
        }
        self.trim_new(now, target, stage.allowance, out);
        self.trim_resident(now, target, stage.allowance, out);
        self.retire_broken(now, target, old_min_at(stage), out);

        let (census, revisions) = (self.census(target), self.reconciler.of(&target.id));
        // A canary may be among the instances that were just stopped.
        stage.proven = stage.proven.min(census.new.up);
        let Allowance { total, is_standby, .. } = stage.allowance;
        // An old one was ready long ago; a new one must be, before another goes for it.
        let situation = Situation {
            wanted: total,
            healthy: census.old.healthy + if is_standby { 0 } else { stage.proven },
            old: census.old.wanted,
            started: census.new.counted,
            resident: target.has_exclusive_volumes(),
        };
        let strategy = self.strategy_for_volumes(target, revisions.strategy(target));
        let strategy = match state::has_any(self, &target.id) {
            true => state::stopping_first(strategy, total),
            false => strategy,
        };
        let mut bounds = Bounds::of(&strategy, situation);
        bounds.max_capacity = bounds.max_capacity.max(stage.allowance.most());
        // The one instance beyond the capacity is only for taking an old one's place.
        if target.stops_first() && census.old.wanted + census.old.ending == 0 {
            bounds.max_capacity = stage.allowance.most();
        }
        // Old instances in their grace period may take all the room, although enough others are healthy.
        let is_stuck = situation.healthy >= bounds.min_healthy
            && census.old.counted > census.old.healthy
            && census.all().ending == 0
            && census.new.counted == census.new.up
            && bounds.may_start(total, census.old.active, census.new.counted) == 0;
        let surplus =
            bounds.kill_now.max(is_stuck.into()).min(census.old.wanted.saturating_sub(old_min));
        let lacks_successors = census.old.wanted + census.new.counted < total + surplus;
        for id in self.choose_old(target, surplus, stage.allowance, |_| true) {
            match lacks_successors || census.new.up == 0 {
                true => self.stop_for_successor(now, &id, target, out),
                false => self.retire(now, &id, out),
            }
        }

        let starts = self.room(target, &census).for_new(&bounds, stage);
        self.add_instances(now, target, starts, total, out);
        let lost = self.room(target, &self.census(target)).for_lost(stage);
        let stable = Arc::clone(self.stable_of(target));
        self.add_instances(now, &stable, lost, total, out);

        let census = self.census(target);
        Ok(stage.may_finish
            && !self.has_outdated(target)
            && census.all().ending == 0
            && (census.new.counted, census.new.up) == (wanted, wanted)
            && stage.proven >= wanted)
    }

    /// Removes the new instances that gave up before this attempt at the update, which a user has resumed or
    /// rolls back.
    pub(super) fn retire_given_up(&mut self, now: Now, target: &Arc<RunSpec>, out: &mut Out) {
        let given_up = self.census(target).new.given_up;
        let has_given_up = |it: &Instance| Among::New.has(target, it) && it.has_given_up();
        for id in self.choose(target, (given_up, 0), has_given_up) {
            self.retire(now, &id, out);
        }
    }

    /// Stops old instances that serve nobody, which costs no health. Of the `old_min` that stay,
    /// those of an abandoned revision go, so that stable ones take their places.
    fn retire_broken(&mut self, now: Now, target: &Arc<RunSpec>, old_min: usize, out: &mut Out) {
        let old = self.census(target).old;
        if old.broken == 0 {
            return;
        }
        let stable = self.stable_of(target).revision();
        let is_broken =
            |it: &Instance| Among::Old.has(target, it) && health::verdict(it) == Verdict::Unhealthy;
        let is_abandoned = |it: &Instance| is_broken(it) && it.spec.revision() != stable;
        for id in self.choose(target, (old.broken, 0), is_abandoned) {
            self.retire(now, &id, out);
        }
        let surplus = self.census(target).old.wanted.saturating_sub(old_min);
        for id in self.choose(target, (surplus, 0), is_broken) {
            self.retire(now, &id, out);
        }
    }

    /// Stops an old instance before a successor is up, once that [may be done](Self::may_stop_for).
    pub(super) fn stop_for_successor(
        &mut self,
        now: Now,
        id: &InstanceId,
        successor: &Arc<RunSpec>,
        out: &mut Out,
    ) {
        if self.may_stop_for(now, id, successor, out) {
            self.retire(now, id, out);
        }
    }

    /// Whether an old instance's agent has its successor's images and URIs; asks for them otherwise. Every
    /// stop-first update of apps, pods, global and ordered apps comes through here.
    pub(super) fn may_stop_for(
        &mut self,
        now: Now,
        id: &InstanceId,
        successor: &Arc<RunSpec>,
        out: &mut Out,
    ) -> bool {
        if self.absent_secret(successor).is_some() {
            return false;
        }
        let running = self.instances.get(id).filter(|it| it.condition() == Condition::Running);
        let Some(agent) = running.and_then(|it| it.agent()).map(|it| it.id.clone()) else {
            return !self.is_unfetchable(successor);
        };
        let mut confinement = None;
        if self.may_be_confined(successor) {
            let is_able = confines_fetches(self, &agent);
            if is_able && !self.objects.is_known() {
                // A new leader is about to learn the namespace's rules.
                self.timers.set(Timer::Fetch(successor.id.clone(), agent), now.mono + RULES_WAIT);
                return false;
            }
            confinement = self.objects.table().rules(&successor.role);
            if !is_able || confinement.is_none() {
                return true;
            }
        }
        let can_move = !successor.global
            && !successor.is_bound_by_volumes()
            && !state::has_any(self, &successor.id);
        let runs_elsewhere =
            can_move && self.instances.tally(&successor.id, successor.revision()..).up > 0;
        match self.reconciler.fetches.check(
            now.mono,
            successor,
            confinement.as_ref(),
            &agent,
            runs_elsewhere,
        ) {
            Readiness::Ready => true,
            Readiness::Waiting(requests, again) => {
                requests.into_iter().for_each(|it| fetches::send(it, out));
                self.timers.set(Timer::Fetch(successor.id.clone(), agent), again);
                false
            }
        }
    }
}
