//! Replaces the instances of older definitions: within the bounds of the upgrade strategy, and as far
//! as the rollout allows.

use std::sync::Arc;

use meros_proto::time::Now;

use super::Plan;
use super::capacity::{Bounds, Situation};
use super::rollout::Stage;
use crate::apps::RunSpec;
use crate::health::{self, Verdict};
use crate::instances::tally::Tally;
use crate::instances::{Goal, victims};
use crate::state::{Marathon, Out};

impl Marathon {
    /// Done when only instances of `target` are left, and all are up.
    pub(super) fn replace(
        &mut self,
        now: Now,
        plan: &Plan,
        target: &Arc<RunSpec>,
        out: &mut Out,
    ) -> bool {
        let (old, new) = self.tallies(target);
        let wanted = match target.global {
            true => old.counted + old.ending + new.counted + self.vacancies.vacated(&target.id),
            false => target.instances as usize,
        };
        let Some(stage) = self.rollout_stage(now, plan, target, wanted, out) else { return false };
        // Those that serve nobody go first: their end costs no health.
        self.retire_old(now, target, old.broken.min(old.wanted.saturating_sub(stage.old_min)), out);
        if target.global {
            // Offers bring the new ones, once the old one has left the agent.
            let surplus = self.tallies(target).0.wanted.saturating_sub(stage.old_min);
            if !self.vacancies.is_surveying(&target.id) {
                self.retire_old(now, target, surplus, out);
            }
        } else {
            self.exchange(now, target, stage, out);
        }
        let (old, new) = self.tallies(target);
        let is_complete = if target.global {
            self.covers_agents(&target.id)
        } else {
            new.all - new.parked == wanted
        };
        old.all == old.parked
            && is_complete
            && new.up == wanted
            && stage.proven >= wanted
            && !stage.is_paused
    }

    fn exchange(&mut self, now: Now, target: &Arc<RunSpec>, stage: Stage, out: &mut Out) {
        let ((old, new), wanted) = (self.tallies(target), target.instances as usize);
        // An old one was ready long ago; a new one must be, before another goes for it.
        let situation = Situation {
            wanted,
            healthy: old.healthy + stage.proven,
            old: old.wanted,
            started: new.counted,
            resident: target.has_exclusive_volumes(),
        };
        let bounds = Bounds::of(&stage.upgrade, situation);
        self.retire_old(
            now,
            target,
            bounds.kill_now.min(old.wanted.saturating_sub(stage.old_min)),
            out,
        );
        let room = if stage.is_beside_old {
            wanted
        } else {
            bounds.may_start(wanted, old.active, new.counted)
        };
        self.add_instances(now, target, room.min(stage.new_max.saturating_sub(new.counted)), out);

        // One that was given up has come back.
        let all_new = self
            .instances
            .of(&target.id)
            .filter(|it| it.counts() && it.spec.version >= target.version);
        for id in
            victims::choose(all_new, new.counted.saturating_sub(wanted), target.kill_selection)
        {
            self.retire(now, &id, out);
        }

        // A pause may last for days, during which agents are lost.
        let serving = old.counted
            + old.ending
            + if stage.is_beside_old { 0 } else { new.counted.max(stage.new_max) };
        if stage.is_paused && serving < wanted {
            let specs = self
                .instances
                .of(&target.id)
                .filter(|it| it.counts())
                .map(|it| &it.spec)
                .filter(|spec| spec.version < target.version);
            if let Some(spec) = specs.max_by_key(|spec| spec.version).cloned() {
                self.add_instances(
                    now,
                    &spec,
                    wanted.min(spec.instances as usize).saturating_sub(serving),
                    out,
                );
            }
        }
    }

    /// The instances that `target` replaces, and those that replace them.
    pub(super) fn tallies(&self, target: &RunSpec) -> (Tally, Tally) {
        (
            self.instances.tally(&target.id, ..target.version),
            self.instances.tally(&target.id, target.version..),
        )
    }

    /// Ends `count` old instances, the healthy ones last.
    fn retire_old(&mut self, now: Now, target: &RunSpec, count: usize, out: &mut Out) {
        if count == 0 {
            return;
        }
        let old = self
            .instances
            .of(&target.id)
            .filter(|it| it.spec.version < target.version && it.goal == Goal::Running);
        let with = |verdict| old.clone().filter(move |it| health::verdict(it) == verdict);
        let order =
            [Verdict::Unhealthy, Verdict::Unknown, Verdict::Healthy].into_iter().flat_map(with);
        let retired: Vec<_> = order.take(count).map(|it| it.id.clone()).collect();
        drop(old);
        for id in retired {
            self.retire(now, &id, out);
        }
    }
}
