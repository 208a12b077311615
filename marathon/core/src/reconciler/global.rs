//! Updates of global apps. The reconciler only stops instances: an offer brings each successor,
//! with the revision that the allowance permits at that moment.

use std::sync::Arc;

use meros_proto::time::Now;

use super::census::Among;
use crate::apps::RunSpec;
use crate::instances::{Goal, Instance};
use crate::path_id::PathId;
use crate::state::{Marathon, Out};

impl Marathon {
    /// The definition of a global app's next launch. None while it is to have no instances.
    pub(crate) fn global_spec(&self, app: &PathId) -> Option<&Arc<RunSpec>> {
        let (target, revisions) = (self.root.apps.get(app)?, self.reconciler.of(app));
        if !target.global || revisions.wanted(target) == 0 {
            return None;
        }
        let allowance = revisions.allowance(target, self.agents_to_cover(target));
        let is_allowed = allowance.is_final || self.census(target).new.counted < allowance.new_max;
        Some(if is_allowed && !self.is_unfetchable(target) {
            target
        } else {
            self.stable_of(target)
        })
    }

    /// The agents that have an instance of a global app, or had one a moment ago.
    pub(super) fn agents_to_cover(&self, target: &RunSpec) -> usize {
        let all = self.instances.tally(&target.id, ..);
        all.counted + all.ending + self.vacancies.vacated(&target.id)
    }

    /// Returns whether the update has finished. An agent without room for the target keeps its old
    /// instance, and doesn't hold up the others.
    pub(super) fn replace_on_agents(
        &mut self,
        now: Now,
        target: &Arc<RunSpec>,
        out: &mut Out,
    ) -> Result<bool, String> {
        let (app, census, wanted) = (&target.id, self.census(target), self.agents_to_cover(target));
        let is_at_rest = self.covers_agents(app)
            && census.all().ending + self.vacancies.vacated(app) == 0
            && (census.new.counted > 0 || census.old.wanted == 0);
        // Before the last approval, an instance goes only where a new one can take its place.
        let is_final = self.reconciler.of(app).allowance(target, wanted).is_final;
        let rules = self.queue.rules_of(target);
        let can_go = |core: &Self, it: &Instance| {
            Among::Old.has(target, it)
                && it.goal == Goal::Running
                && core.has_room_to_replace(it, target)
                && (is_final || it.agent().is_some_and(|agent| core.qualifies(agent, &rules)))
        };
        let is_exhausted = is_at_rest
            && (census.old.wanted == 0 || !self.instances.of(app).any(|it| can_go(self, it)));
        let reachable = if is_exhausted { census.new.counted } else { usize::MAX };
        let stage = self.stage(now, target, (wanted, reachable))?;
        self.retire_given_up(now, target, out);
        if !self.vacancies.is_surveying(app) {
            let surplus = census.old.wanted.saturating_sub(wanted.saturating_sub(stage.paced));
            for id in self.choose_old(target, surplus, stage.allowance, |it| can_go(self, it)) {
                self.stop_for_successor(now, &id, target, out);
            }
        }
        Ok(stage.may_finish && is_exhausted && stage.proven == census.new.counted)
    }
}
