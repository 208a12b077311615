//! Keeps an app's number of instances, and replaces none for its revision.
//!
//! An update whose deployment was stopped stays within its allowance. So a canary doesn't spread, and the new
//! side of a blue-green update keeps running without serving.

use std::sync::Arc;

use meros_proto::time::Now;

use super::Outcome;
use super::allowance::Allowance;
use super::census::Among;
use crate::apps::RunSpec;
use crate::state::{Marathon, Out};
use crate::volumes::state;

impl Marathon {
    /// Done when all instances are up or have given up, and no others are left.
    pub(super) fn keep(&mut self, now: Now, target: &Arc<RunSpec>, out: &mut Out) -> Outcome {
        let app = &target.id;
        self.reconciler.suspend_deadline(app);
        let wanted = self.reconciler.of(app).wanted(target);
        let is_complete = match target.global {
            _ if target.ordered.is_some() => self.keep_in_order(now, target, out),
            true if wanted > 0 => self.covers_agents(app),
            true => {
                self.trim(now, target, Among::All, (usize::MAX, usize::MAX), out);
                true
            }
            false => {
                let allowance = self.reconciler.of(app).allowance(target, wanted);
                self.trim_to(now, target, allowance, out);
                self.fill(now, target, allowance, out);
                self.census(target).all().counted >= wanted
            }
        };
        let (all, revisions) = (self.census(target).all(), self.reconciler.of(app));
        let is_failed = revisions.pause().is_some() && !revisions.is_stopped() && wanted > 0;
        if revisions.is_held() || is_failed || !is_complete || all.ending > 0 {
            return Outcome::Underway;
        }
        if revisions.is_unfinished()
            && revisions.needs_no_proof(target)
            && all.healthy == all.counted
            && !self.has_outdated(target)
        {
            self.finish_update(target);
        }
        if all.up + all.given_up == all.counted { Outcome::Done } else { Outcome::Underway }
    }

    /// Stops the instances that there are too many of.
    fn trim_to(&mut self, now: Now, target: &Arc<RunSpec>, allowance: Allowance, out: &mut Out) {
        self.trim_new(now, target, allowance, out);
        let census = self.census(target);
        let (among, surplus) = match allowance.is_final {
            true => (Among::All, census.all().counted.saturating_sub(allowance.total)),
            false if allowance.is_standby => {
                (Among::Old, census.old.counted.saturating_sub(allowance.total))
            }
            false => {
                let beside = census.new.healthy.min(allowance.new_max);
                (Among::Old, (census.old.counted + beside).saturating_sub(allowance.most()))
            }
        };
        self.trim(now, target, among, (surplus, usize::MAX), out);
    }

    /// Stops new instances beyond the allowance, as far as the minimum health capacity lets it. There
    /// are such after scaling down, and when one that was given up has come back.
    pub(super) fn trim_new(
        &mut self,
        now: Now,
        target: &Arc<RunSpec>,
        allowance: Allowance,
        out: &mut Out,
    ) {
        let census = self.census(target);
        let required = allowance.total as f64 * target.upgrade.minimum_health_capacity;
        let spare = match allowance.is_standby {
            true => usize::MAX,
            false => census.all().healthy.saturating_sub(required.ceil() as usize),
        };
        let surplus = census.new.counted.saturating_sub(allowance.new_max);
        self.trim(now, target, Among::New, (surplus, spare), out);
    }

    /// An update that also shrinks an app with persistent volumes first stops the instances that scaling alone
    /// would. Otherwise the order in which agents get the new image would decide whose data stays in use.
    pub(super) fn trim_resident(
        &mut self,
        now: Now,
        target: &Arc<RunSpec>,
        allowance: Allowance,
        out: &mut Out,
    ) {
        if (target.is_resident() || state::has_any(self, &target.id)) && allowance.is_final {
            let surplus = self.census(target).all().counted.saturating_sub(allowance.total);
            self.trim(now, target, Among::All, (surplus, usize::MAX), out);
        }
    }

    fn trim(
        &mut self,
        now: Now,
        target: &Arc<RunSpec>,
        among: Among,
        limits: (usize, usize),
        out: &mut Out,
    ) {
        for id in self.choose(target, limits, |it| it.counts() && among.has(target, it)) {
            self.retire(now, &id, out);
        }
    }

    /// Starts the missing instances: of the target within the allowance, otherwise stable ones.
    fn fill(&mut self, now: Now, target: &Arc<RunSpec>, allowance: Allowance, out: &mut Out) {
        let (old, new) = self.room(target, &self.census(target)).for_missing(allowance);
        let stable = Arc::clone(self.stable_of(target));
        self.add_instances(now, &stable, old, allowance.total, out);
        self.add_instances(now, target, new, allowance.total, out);
    }

    /// Makes the target the stable revision.
    pub(super) fn finish_update(&mut self, target: &RunSpec) {
        let has_outdated = self.has_outdated(target);
        self.reconciler.change(&target.id, |it| it.finish(target, has_outdated));
        if !has_outdated {
            self.reconciler.end_watch(&target.id);
        }
    }
}
