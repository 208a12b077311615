//! A round of offers: each is used for what waits, or declined.
//!
//! What can run on only one agent comes first: instances with volumes, and global apps. Then the
//! other apps take turns in random order, one instance a turn, so that a large one doesn't starve the
//! others. An app is compared with an offer only if one of the two has changed since the last time.
//!
//! If more instances wait than there are launch tokens, only the apps with the fewest take turns. They are
//! done sooner, and their rows and tasks lie close together in the store and in the master. They also use the
//! same agents, because messages to one agent cost less together than one by one.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use meros_placement::{Operator, TakenResources};
use meros_proto::time::Now;
use rand::seq::SliceRandom;

use super::candidate::{Candidate, Round};
use super::explain::NoMatch;
use super::launch::OpenOffer;
use super::resources;
use super::rooms::Room;
use super::spread::is_partial;
use super::survey::Finding;
use crate::apps::RunSpec;
use crate::connection::Change;
use crate::instances::Instance;
use crate::output::{Call, Effect};
use crate::state::{Marathon, Out};

/// How long an offer is refused that was of no use twice. A change of what waits revives it sooner.
pub(super) const REPEATED_REFUSAL: Duration = Duration::from_hours(1);
/// At least so many apps take turns together, however large they are.
pub(super) const APPS_IN_TURN_MIN: usize = 32;

impl Marathon {
    /// Uses or declines all offers of this batch.
    pub(crate) fn match_offers(&mut self, now: Now, out: &mut Out) {
        self.use_held_offers(now, out);
        let rooms = &self.placer.rooms;
        let open = self.offers.drain(..).map(|offer| OpenOffer::of(rooms.compared(&offer), offer));
        let mut offers: Vec<_> = open.collect();
        let Some(compared) = offers.iter().map(|open| open.compared).min() else { return };
        // Offers go with the connection.
        if !self.connection.is_up() {
            return;
        }
        let changed = self.connection.demand.changed_since(compared.unwrap_or_default());
        let (global, others): (Vec<_>, Vec<_>) = changed
            .flat_map(|(change, app)| self.waiting_specs(app).map(move |spec| (spec, change)))
            .filter(|(spec, _)| !self.is_held_back(now, spec))
            .map(|(spec, change)| (Arc::clone(spec), change))
            .partition(|(spec, _)| spec.global);
        for open in &mut offers {
            self.use_reservations(now, open, out);
            for (spec, change) in &global {
                if Some(*change) > open.compared {
                    self.cover_agent(now, open, &spec.id, out);
                }
            }
        }
        if !others.is_empty() {
            offers = self.share_offers(now, offers, others, out);
        }
        self.answer_offers(now, offers, out);
    }

    fn share_offers(
        &mut self,
        now: Now,
        offers: Vec<OpenOffer>,
        mut specs: Vec<(Arc<RunSpec>, Change)>,
        out: &mut Out,
    ) -> Vec<OpenOffer> {
        specs.sort_by_key(|(spec, change)| (*change, spec.revision()));
        specs.dedup_by_key(|(spec, change)| (*change, spec.revision()));
        specs.shuffle(&mut self.generators.matching);
        let mut specs = Vec::from_iter(specs.into_iter().map(|it| (self.count_waiting(&it.0), it)));
        let all = specs.iter().map(|it| it.0).sum::<usize>();
        if all > self.queue.tokens_left() {
            specs.sort_by_key(|it| it.0);
        }
        let (mut round, mut turns, mut wanted) = (self.round_of(offers), VecDeque::new(), 0);
        round.bundles = all as u64 > self.config.launch_tokens;
        round.surveyed = self.placer.surveyed_agents();
        for (waiting, (spec, change)) in specs {
            if !self.queue.has_token() {
                self.drop_survey(&spec);
                continue;
            }
            let mut candidate = self.candidate(&mut round, spec, change);
            candidate.survey = self.placer.surveys.remove(&candidate.key());
            self.note_offers(now, &mut round, &mut candidate);
            turns.push_back(candidate);
            wanted += waiting;
            if turns.len() >= APPS_IN_TURN_MIN && wanted > self.queue.tokens_left() {
                self.take_turns(now, &mut round, std::mem::take(&mut turns), out);
                wanted = 0;
            }
        }
        self.take_turns(now, &mut round, turns, out);
        round.offers
    }

    fn take_turns(
        &mut self,
        now: Now,
        round: &mut Round,
        mut turns: VecDeque<Candidate>,
        out: &mut Out,
    ) {
        while let Some(mut candidate) = turns.pop_front() {
            if self.queue.has_token() && self.place_one(now, round, &mut candidate, out) {
                turns.push_back(candidate);
                continue;
            }
            // Groups that were too full may have caught up.
            let is_grouped = |it: &meros_placement::Constraint| it.operator == Operator::GroupBy;
            if candidate.has_placed && candidate.spec.constraints.iter().any(is_grouped) {
                self.request_offers(&candidate.spec.id);
            }
            if let Some(survey) = candidate.survey.take() {
                self.advance_survey(now, candidate.key(), survey);
            }
        }
    }

    /// Places one instance. False: none is left, none fits, or the rest waits for better agents.
    fn place_one(
        &mut self,
        now: Now,
        round: &mut Round,
        candidate: &mut Candidate,
        out: &mut Out,
    ) -> bool {
        let spec = Arc::clone(&candidate.spec);
        if self.waiting_of(&spec).next().is_none() {
            return false;
        }
        let next = self.next_instances(&spec);
        while let Some(choice) = self.next_choice(now, round, candidate) {
            let open = &round.offers[choice.at];
            let Some(instance) = next.for_agent(&open.offer.agent) else {
                // No instance is kept for an agent that lacks a driver.
                if !next.among.is_empty() && self.agents.is_complete() {
                    candidate.reject(choice, &open.offer.agent.id, None);
                }
                if open.uses() == 0 && !open.explained.contains(&spec.id) {
                    let reasons = vec![NoMatch::NoCorrespondingReservationFound];
                    self.note_unused(now, open, &spec, reasons);
                }
                continue;
            };
            if !self.may_use(open) {
                continue;
            }
            let has_choice = !next.bound.contains_key(&open.offer.agent.id);
            let taken = self.fits(now, round, candidate, choice.at);
            if taken.is_ok()
                && has_choice
                && !self.spread_admits(now, round, candidate, instance, choice.rank)
            {
                return false;
            }
            let open = &mut round.offers[choice.at];
            let placed = taken.and_then(|taken| self.start_on(now, instance, open, taken, out));
            let Err(reasons) = placed else {
                if !choice.was_used {
                    self.queue.stats_mut(&spec.id, now.wall).used(&open.offer.agent.id, now.wall);
                }
                self.note_placed(round, candidate, choice);
                return true;
            };
            if self.agents.is_complete() {
                let is_too_small = reasons.iter().all(|reason| reason.is_shortage());
                let finding =
                    || match is_partial(&open.offer, self.agents.get(&open.offer.agent.id)) {
                        true => Finding::Awaited,
                        false => Finding::TooSmall,
                    };
                candidate.reject(choice, &open.offer.agent.id, is_too_small.then(finding));
            }
            if !choice.was_used {
                self.note_unused(now, open, &spec, reasons);
            }
        }
        false
    }

    /// Launches an instance, or reserves what it needs if it has volumes.
    pub(super) fn start_on(
        &mut self,
        now: Now,
        instance: &Arc<Instance>,
        open: &mut OpenOffer,
        taken: TakenResources,
        out: &mut Out,
    ) -> Result<(), Vec<NoMatch>> {
        if instance.spec.is_resident() {
            return self.reserve(now, instance, open, &taken.resources, out);
        }
        self.launch(now, Instance::clone(instance), open, taken, out);
        Ok(())
    }

    /// What an instance of a candidate would take of an offer, or why it doesn't suit.
    pub(super) fn fits(
        &mut self,
        now: Now,
        round: &mut Round,
        candidate: &Candidate,
        at: usize,
    ) -> Result<TakenResources, Vec<NoMatch>> {
        let Candidate { spec, rules, relations, needs, need, neighbours, with_old, .. } = candidate;
        let open = &round.offers[at];
        let mut reasons = self.objections(now, open, spec, rules, neighbours);
        if !reasons.contains(&NoMatch::UnfulfilledConstraint)
            && !round.locations.allow(&self.instances, relations, &open.offer.agent)
        {
            reasons.insert(0, NoMatch::UnfulfilledConstraint);
        }
        let taken = match round.shortages.get(&(at, *need)) {
            Some(missing) => Err(missing.clone()),
            None => resources::take_needs(&open.free, needs, &mut self.generators.ports),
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
                round.shortages.insert((at, *need), missing);
                reasons.sort_unstable();
                Err(reasons)
            }
        }
    }

    /// Accepts or declines the offers, and remembers what is left of them.
    fn answer_offers(&mut self, now: Now, offers: Vec<OpenOffer>, out: &mut Out) {
        // With more launch tokens more would be launched. A revive would wait behind the round's other calls,
        // so the next round couldn't be stored while this one is being launched.
        let is_postponed = self.queue.awaits_tokens() && !self.placer.awaiting_survey.is_empty();
        let is_held_up =
            is_postponed || (!self.queue.has_token() && !self.instances.all_waiting().is_empty());
        let (usual, mut declined) = (self.config.decline_offer, BTreeMap::<_, Vec<_>>::new());
        for mut open in offers {
            self.connection.demand.note_offer(&open.offer.role);
            self.note_room_for_moves(&open);
            let compared = match self.may_use(&open) {
                true => self.connection.demand.last_change(),
                false => Change::default(),
            };
            let (offer, free) = (Arc::clone(&open.offer), std::mem::take(&mut open.free));
            let is_repeated =
                open.uses() == 0 && open.compared.is_some() && self.can_do_without(&offer);
            let refuse = match is_held_up {
                true => self.held_up_refusal(now),
                false if is_repeated => usual.max(REPEATED_REFUSAL),
                false => usual,
            };
            match open.uses() {
                0 => declined.entry(refuse).or_default().push(offer.id.clone()),
                _ => out.effect(Effect::Call(open.into_call(Some(refuse)))),
            }
            self.placer.rooms.note(Room { offer, free, at: now.mono, compared });
        }
        for (refuse, offers) in declined {
            out.effect(Effect::Call(Call::Decline { offers, refuse: Some(refuse) }));
        }
    }

    /// Whether nothing depends on regular offers of an agent. Without the master's list of agents,
    /// they are the only sign that it still exists.
    fn can_do_without(&self, offer: &meros_placement::Offer) -> bool {
        self.agents.is_complete() && !self.releases.awaits(offer)
    }
}
