//! A round of offers: each is used for what waits, or declined.
//!
//! What can run on only one agent comes first: instances with volumes, and global apps. Then the
//! other apps take turns in random order, one instance a turn, so that a large one doesn't starve the
//! others. Each instance goes to the agent with the fewest of its app, and then of all apps.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use meros_placement::{Neighbours, ResourceNeeds, Rules, TakenResources};
use meros_proto::time::Now;
use rand::seq::SliceRandom;

use super::explain::NoMatch;
use super::launch::OpenOffer;
use super::resources;
use crate::apps::RunSpec;
use crate::instances::Instance;
use crate::output::{Call, Effect};
use crate::state::{Marathon, Out};

/// The waiting instances of one version of an app.
struct Candidate {
    spec: Arc<RunSpec>,
    rules: Arc<Rules>,
    /// The number of what it needs: the same for all that need the same.
    need: usize,
    /// Where its others are. Those of an older configuration go soon, and don't count.
    neighbours: Neighbours,
    /// The same, including those.
    with_old: Neighbours,
    /// The offers that it hasn't looked at, modulo their number.
    unseen: Range<usize>,
    /// Offers of agents that have some of its instances: their number, the offer, and whether it was used.
    occupied: BinaryHeap<Reverse<(usize, usize, bool)>>,
}

/// What offers lack, by offer and need. They only get smaller, so it stays true.
type Shortages = BTreeMap<(usize, usize), Vec<NoMatch>>;

impl Marathon {
    /// Uses or declines all offers of this batch.
    pub(crate) fn match_offers(&mut self, now: Now, out: &mut Out) {
        let mut offers: Vec<_> = self.offers.drain(..).map(OpenOffer::of).collect();
        // Offers go with the connection.
        if offers.is_empty() || !self.connection.is_up() {
            return;
        }
        offers.sort_by_cached_key(|open| self.instances.load(&open.offer.agent.id));
        let specs = self.connection.demand.launchable().flat_map(|app| self.waiting_specs(app));
        let (global, mut others): (Vec<_>, Vec<_>) = specs
            .filter(|spec| !self.queue.delays().holds(now.mono, spec))
            .cloned()
            .partition(|spec| spec.global);
        for open in &mut offers {
            self.use_reservations(now, open, out);
            global.iter().for_each(|spec| self.cover_agent(now, open, spec, out));
        }
        others.shuffle(&mut self.generators.matching);
        let (mut turns, mut shortages) = (self.candidates(&others, offers.len()), Shortages::new());
        while let Some(mut candidate) = turns.pop_front().filter(|_| self.queue.has_token()) {
            if self.place_one(now, &mut candidate, &mut offers, &mut shortages, out) {
                turns.push_back(candidate);
            }
        }

        // With more launch tokens more would be launched: Mesos's short default applies then.
        let is_held_up = !self.queue.has_token()
            && others.iter().any(|spec| self.instances.waiting(&spec.id).is_some());
        let refuse = (!is_held_up).then_some(self.config.decline_offer);
        let (unused, used): (Vec<_>, Vec<_>) =
            offers.into_iter().partition(|open| open.uses() == 0);
        used.into_iter().for_each(|open| out.effect(Effect::Call(open.into_call(refuse))));
        if !unused.is_empty() {
            out.effect(Effect::Call(Call::Decline {
                offers: unused.iter().map(|open| open.offer.id.clone()).collect(),
                refuse,
            }));
        }
    }

    /// Each begins at another offer.
    fn candidates(&mut self, specs: &[Arc<RunSpec>], offers: usize) -> VecDeque<Candidate> {
        let mut needs: BTreeMap<ResourceNeeds, usize> = BTreeMap::new();
        let candidate = |(first, spec): (usize, &Arc<RunSpec>)| {
            let (rules, numbered) = (self.queue.rules_of(spec), needs.len());
            let all = self.instances.of(&spec.id);
            let staying = all.clone().filter(|it| {
                it.spec.version >= spec.version_info.last_config_change || it.reservation.is_some()
            });
            Candidate {
                spec: Arc::clone(spec),
                need: *needs
                    .entry(resources::needs(spec, self.config.accepted_roles))
                    .or_insert(numbered),
                neighbours: rules.neighbours(staying.filter_map(|it| it.agent())),
                with_old: rules.neighbours(all.filter_map(|it| it.agent())),
                rules,
                unseen: first..first + offers,
                occupied: BinaryHeap::new(),
            }
        };
        specs.iter().enumerate().map(candidate).collect()
    }

    /// Places one instance. False: none is left, or none fits.
    fn place_one(
        &mut self,
        now: Now,
        candidate: &mut Candidate,
        offers: &mut [OpenOffer],
        shortages: &mut Shortages,
        out: &mut Out,
    ) -> bool {
        let spec = Arc::clone(&candidate.spec);
        let Some(waiting) = self.instances.waiting(&spec.id).and_then(|all| all.get(&spec.version))
        else {
            return false;
        };
        let instance = waiting
            .iter()
            .filter_map(|id| self.instances.get(id))
            .find(|it| it.reservation.is_none())
            .cloned();
        while let Some((count, at, was_used)) = self.next_offer(candidate, offers) {
            let open = &mut offers[at];
            let Some(instance) = &instance else {
                if open.uses() == 0 {
                    self.note_unused(
                        now,
                        open,
                        &spec,
                        vec![NoMatch::NoCorrespondingReservationFound],
                    );
                }
                continue;
            };
            if !self.may_use(open) {
                continue;
            }
            let placed = self.fits(now, (at, open), candidate, shortages).and_then(|taken| {
                if spec.is_resident() {
                    return self.reserve(now, instance, open, &taken.resources, out);
                }
                self.launch(now, Instance::clone(instance), open, taken, out);
                Ok(())
            });
            match placed {
                Ok(()) => {
                    if !was_used {
                        self.queue
                            .stats_mut(&spec.id, now.wall)
                            .used(&open.offer.agent.id, now.wall);
                    }
                    candidate.rules.add(&mut candidate.neighbours, &open.offer.agent);
                    candidate.rules.add(&mut candidate.with_old, &open.offer.agent);
                    candidate.occupied.push(Reverse((count + 1, at, true)));
                    return true;
                }
                Err(reasons) if !was_used => self.note_unused(now, open, &spec, reasons),
                Err(_) => {}
            }
        }
        false
    }

    /// The offer whose agent has the fewest of the candidate's instances.
    fn next_offer(
        &self,
        candidate: &mut Candidate,
        offers: &[OpenOffer],
    ) -> Option<(usize, usize, bool)> {
        let Candidate { spec, unseen, occupied, .. } = candidate;
        for at in
            unseen.map(|at| at % offers.len()).filter(|at| offers[*at].offer.role == spec.role)
        {
            match self.instances.on_agent(
                &offers[at].offer.agent.id,
                &spec.id,
                spec.version_info.last_config_change,
            ) {
                0 => return Some((0, at, false)),
                count => occupied.push(Reverse((count, at, false))),
            }
        }
        occupied.pop().map(|least| least.0)
    }

    /// What an instance of a candidate would take of an offer, or why it doesn't suit.
    fn fits(
        &mut self,
        now: Now,
        (at, open): (usize, &OpenOffer),
        candidate: &Candidate,
        shortages: &mut Shortages,
    ) -> Result<TakenResources, Vec<NoMatch>> {
        let Candidate { spec, rules, need, neighbours, with_old, .. } = candidate;
        let mut reasons = self.objections(now, &open.offer, spec, rules, neighbours);
        let taken = match shortages.get(&(at, *need)) {
            Some(missing) => Err(missing.clone()),
            None => resources::take(
                &open.free,
                spec,
                self.config.accepted_roles,
                &mut self.generators.ports,
            ),
        };
        match taken {
            Ok(_) if !reasons.is_empty() => Err(reasons),
            Ok(_)
                if rules.is_full(&open.offer.agent, with_old)
                    && self.avoids_old_instances(now, &spec.id) =>
            {
                Err(vec![NoMatch::UnfulfilledConstraint])
            }
            Ok(taken) => Ok(taken),
            Err(missing) => {
                reasons.extend_from_slice(&missing);
                shortages.insert((at, *need), missing);
                reasons.sort_unstable();
                Err(reasons)
            }
        }
    }
}
