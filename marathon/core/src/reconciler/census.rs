//! Counts an app's instances by revision, and chooses among them.
//!
//! The successor of an evicted instance is left out until that instance stops. So updates and
//! scaling see one instance where two run.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::allowance::Allowance;
use crate::apps::RunSpec;
use crate::health::{self, Verdict};
use crate::instances::slots;
use crate::instances::tally::Tally;
use crate::instances::{Goal, Instance, InstanceId, victims};
use crate::state::Marathon;

/// The instances of an app.
#[derive(Debug, Default)]
pub(super) struct Census {
    /// Of earlier revisions.
    pub(super) old: Tally,
    /// Of the target.
    pub(super) new: Tally,
    pub(super) successors: BTreeSet<InstanceId>,
    /// Evicted instances that have yet to end.
    pub(super) departing: usize,
}

/// Instances by revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Among {
    Old,
    New,
    All,
}

impl Census {
    pub(super) fn all(&self) -> Tally {
        self.old + self.new
    }
}

impl Marathon {
    pub(super) fn census(&self, target: &RunSpec) -> Census {
        let (app, revision) = (&target.id, target.revision());
        let mut census = Census {
            old: self.instances.tally(app, ..revision),
            new: self.instances.tally(app, revision..),
            ..Census::default()
        };
        for leaving in self.instances.leaving_of(app) {
            census.departing += Tally::of(leaving).ending;
            if let Some(successor) = self.successor_of(leaving) {
                census.successors.insert(successor.id.clone());
                match successor.spec.version < revision {
                    true => census.old -= Tally::of(successor),
                    false => census.new -= Tally::of(successor),
                }
            }
        }
        census
    }

    /// The instance that is to take the place of one that still runs.
    pub(crate) fn successor_of(&self, leaving: &Instance) -> Option<&Arc<Instance>> {
        let id = leaving.leaving.as_ref()?.successor.as_ref().filter(|_| leaving.counts())?;
        self.instances.get(id).filter(|it| it.counts())
    }

    /// Chooses up to `count` old instances to be replaced among those that `may_go`. If all will go
    /// and are alike, any will do: a large update doesn't sort its instances for each one.
    pub(super) fn choose_old(
        &self,
        target: &Arc<RunSpec>,
        count: usize,
        allowance: Allowance,
        may_go: impl Fn(&Instance) -> bool,
    ) -> Vec<InstanceId> {
        let (app, stable) = (&target.id, self.stable_of(target));
        let may_go = |it: &Instance| Among::Old.has(target, it) && may_go(it);
        let old = self.instances.tally(app, ..target.revision());
        let are_alike = old.healthy == old.wanted
            && !target.has_slots()
            && !target.is_resident()
            && self.instances.leaving_of(app).next().is_none()
            && (Arc::ptr_eq(stable, target)
                || self.instances.tally(app, stable.revision()..=stable.version).wanted
                    == old.wanted);
        if !allowance.is_final || !are_alike {
            return self.choose(target, (count, usize::MAX), may_go);
        }
        let all = self.instances.of(app).filter(|it| it.goal == Goal::Running && may_go(it));
        all.take(count).map(|it| it.id.clone()).collect()
    }

    /// Chooses up to `count` instances to stop among those that `may_go`, and at most `spare` that
    /// are healthy. Those that serve least go first, then evicted ones, then those of abandoned
    /// revisions, then those whose slot another has too, then the highest slots. The others stay spread.
    pub(super) fn choose(
        &self,
        target: &Arc<RunSpec>,
        (count, spare): (usize, usize),
        may_go: impl Fn(&Instance) -> bool,
    ) -> Vec<InstanceId> {
        if count == 0 {
            return Vec::new();
        }
        let leaving = self.instances.leaving_of(&target.id);
        let successors: BTreeSet<_> =
            leaving.filter_map(|it| self.successor_of(it)).map(|it| &it.id).collect();
        let stable = self.stable_of(target);
        let shared = slots::shared(self.instances.of(&target.id).filter(|it| it.counts()));
        let rank = |it: &Instance| {
            let health = match health::verdict(it) {
                _ if !it.counts() => 0,
                Verdict::Unhealthy => 1,
                Verdict::Unknown => 2,
                Verdict::Healthy => HEALTHY,
            };
            let is_new = it.spec.version >= target.revision();
            let is_current = is_new || it.spec.revision() == stable.revision();
            let slot = (it.slot.is_none_or(|slot| !shared.contains(&slot)), Reverse(it.slot));
            (health, it.leaving.is_none(), is_current, !is_new || health::is_ready(it), slot)
        };
        let present = self.instances.of(&target.id).filter(|it| it.goal == Goal::Running);
        let (candidates, mut staying): (Vec<_>, Vec<_>) =
            present.partition(|it| may_go(it) && !successors.contains(&it.id));
        let mut ranks: BTreeMap<_, Vec<_>> = BTreeMap::new();
        candidates.into_iter().for_each(|it| ranks.entry(rank(it)).or_default().push(it));

        let (mut chosen, mut spare) = (Vec::new(), spare);
        while let Some(((health, ..), alike)) = ranks.pop_first() {
            let left = count - chosen.len();
            let left = if health == HEALTHY { left.min(spare) } else { left };
            if left < alike.len() {
                staying.extend(ranks.into_values().flatten());
                let (alike, staying) = (alike.into_iter(), staying.into_iter());
                chosen.extend(victims::choose_beside(alike, staying, left, target.kill_selection));
                break;
            }
            spare -= if health == HEALTHY { alike.len() } else { 0 };
            match target.is_resident() {
                // The order decides whose volumes are used first if fewer instances return.
                true => chosen.extend(victims::choose(
                    alike.iter().copied(),
                    alike.len(),
                    target.kill_selection,
                )),
                false => chosen.extend(alike.into_iter().map(|it| it.id.clone())),
            }
        }
        chosen
    }
}

const HEALTHY: u8 = 3;

impl Among {
    pub(super) fn has(self, target: &RunSpec, instance: &Instance) -> bool {
        self == Self::All || (self == Self::New) == (instance.spec.version >= target.revision())
    }
}
