//! The order in which an app looks at the offers of a round: by [`Rank`], by load, and then by who has its image.
//!
//! An agent that has pulled an update's image counts as empty, since the new instance replaces one there.

use std::cell::OnceCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::ops::Bound;
use std::sync::Arc;

use meros_placement::{AFFINITIES_MAX, Agent, Neighbours, ResourceNeeds, Rules, Strategy};
use meros_proto::ids::AgentId;
use meros_proto::resources::Scalar;
use meros_proto::time::Now;

use super::affinity::{Locations, Relation};
use super::explain::NoMatch;
use super::launch::OpenOffer;
use super::resources;
use super::spread::SurveyKey;
use super::survey::{Finding, Rank, Survey};
use crate::apps::RunSpec;
use crate::connection::Change;
use crate::state::Marathon;

/// The millionths of an agent's CPUs or memory that are in use, whichever is more, and the number of
/// instances there. The share is 0 if the master doesn't list its agents.
type Load = (u32, usize);

/// One instance of each app that takes turns.
const BUNDLE: usize = super::matching::APPS_IN_TURN_MIN;

/// The offers of one batch.
#[derive(Default)]
pub(super) struct Round {
    pub(super) offers: Vec<OpenOffer>,
    pub(super) locations: Locations,
    /// What offers lack, by offer and need. They only get smaller, so it stays true.
    pub(super) shortages: BTreeMap<(usize, usize), Vec<NoMatch>>,
    /// The agents in the surveys that existed at its start, or have begun since.
    pub(super) surveyed: usize,
    /// An offer keeps its place in the order of loads until it has been used [`BUNDLE`] times.
    pub(super) bundles: bool,
    /// A number for each need.
    needs: BTreeMap<ResourceNeeds, usize>,
    loads: Vec<Load>,
    by_load: BTreeSet<(Load, usize)>,
    by_agent: OnceCell<BTreeMap<AgentId, Vec<usize>>>,
    /// The offers that no app has been compared with.
    new: Vec<usize>,
    /// The earliest change with which one of the others was compared.
    compared: Option<Change>,
}

/// The waiting instances of one revision of an app.
pub(super) struct Candidate {
    pub(super) spec: Arc<RunSpec>,
    pub(super) rules: Arc<Rules>,
    pub(super) relations: Vec<Relation>,
    pub(super) needs: ResourceNeeds,
    /// The same number for all that need the same.
    pub(super) need: usize,
    /// Where its others are. Those that leave or are of an older configuration go soon, and don't count.
    pub(super) neighbours: Neighbours,
    /// The same, including those.
    pub(super) with_old: Neighbours,
    pub(super) survey: Option<Survey>,
    /// Offers that didn't suit before there was a survey, and what it should keep of their agents.
    pub(super) rejected: Vec<(usize, Option<(Rank, Finding)>)>,
    pub(super) has_placed: bool,
    /// The app's last change.
    change: Change,
    cursor: Cursor,
    seen: BTreeSet<usize>,
    /// The offers of agents with its image, and whether they have pulled it for this update.
    with_image: BTreeMap<usize, bool>,
    /// Those that it hasn't seen, by the loads that they had at its start. They go before the cursor's equal ones.
    early: BTreeSet<(Load, usize)>,
    /// Seen offers that are not of the best rank.
    ranked: BinaryHeap<Reverse<Choice>>,
}

/// How far a candidate has come in the offers, which are sorted by load.
#[derive(Clone, Copy)]
enum Cursor {
    Start,
    After((Load, usize)),
    End,
}

/// An offer for a candidate. The lowest is taken first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Choice {
    pub(super) rank: Rank,
    load: Load,
    lacks_image: bool,
    pub(super) at: usize,
    /// The candidate has placed an instance on it.
    pub(super) was_used: bool,
}

impl Candidate {
    pub(super) fn key(&self) -> SurveyKey {
        (self.spec.id.clone(), self.spec.revision())
    }

    /// Notes for constraints and affinities that an instance was placed on `agent`.
    pub(super) fn add_instance(&mut self, locations: &mut Locations, agent: &Agent) {
        locations.add(&self.spec.id, agent);
        self.rules.add(&mut self.neighbours, agent);
        self.rules.add(&mut self.with_old, agent);
        self.has_placed = true;
    }

    /// Notes that an offer didn't suit. Without a `finding`, no other offer of its agent would.
    pub(super) fn reject(&mut self, choice: Choice, agent: &AgentId, finding: Option<Finding>) {
        let finding = finding.filter(|_| !choice.was_used).map(|it| (choice.rank, it));
        match (&mut self.survey, finding) {
            (Some(survey), Some((rank, finding))) => survey.update(agent, rank, finding),
            (Some(survey), None) => survey.remove(agent),
            (None, _) => self.rejected.push((choice.at, finding)),
        }
    }

    fn choice(&self, rank: Rank, round: &Round, at: usize) -> Choice {
        let (load, lacks_image) = (self.load(round, at), !self.with_image.contains_key(&at));
        Choice { rank, load, lacks_image, at, was_used: false }
    }

    fn load(&self, round: &Round, at: usize) -> Load {
        let (share, instances) = round.loads[at];
        match self.spec.placement.strategy {
            Strategy::Spread if self.with_image.get(&at) == Some(&true) => Load::default(),
            Strategy::Spread => (share, instances),
            Strategy::Pack => (u32::MAX - share, usize::MAX - instances),
        }
    }

    /// An offer with its image and no more than `load`. The cursor comes to those whose loads have grown.
    fn next_early(&mut self, round: &Round, load: Option<Load>) -> Option<usize> {
        while self.early.first().is_some_and(|it| load.is_none_or(|load| it.0 <= load)) {
            let (earlier, at) = self.early.pop_first()?;
            if self.load(round, at) == earlier {
                return Some(at);
            }
        }
        None
    }
}

impl Round {
    fn offers_of(&self, agent: &AgentId) -> &[usize] {
        let index = || {
            let mut all = BTreeMap::<_, Vec<_>>::new();
            for (at, open) in self.offers.iter().enumerate() {
                all.entry(open.offer.agent.id.clone()).or_default().push(at);
            }
            all
        };
        self.by_agent.get_or_init(index).get(agent).map_or(&[], Vec::as_slice)
    }
}

impl Marathon {
    pub(super) fn round_of(&self, offers: Vec<OpenOffer>) -> Round {
        let loads: Vec<Load> = offers.iter().map(|open| self.load(open)).collect();
        Round {
            by_load: loads.iter().copied().zip(0..).collect(),
            loads,
            new: (0..offers.len()).filter(|at| offers[*at].compared.is_none()).collect(),
            compared: offers.iter().filter_map(|open| open.compared).min(),
            offers,
            ..Round::default()
        }
    }

    pub(super) fn candidate(
        &mut self,
        round: &mut Round,
        spec: Arc<RunSpec>,
        change: Change,
    ) -> Candidate {
        let (rules, numbered) = (self.queue.rules_of(&spec), round.needs.len());
        let needs = resources::needs(&spec, self.config.accepted_roles);
        let all = self.instances.of(&spec.id);
        let staying = all.clone().filter(|it| {
            (it.spec.version >= spec.revision() && it.leaving.is_none())
                || it.reservation.is_some()
                || it.number().is_some()
        });
        let known = round.needs.get(&needs).copied();
        let pulled = self.reconciler.pulls_ahead.agents(&spec).into_iter().flatten();
        let agents = self.placer.images.agents(&spec).map(|it| (it, false));
        let agents = agents.chain(pulled.map(|it| (it, true)));
        let with_image = BTreeMap::from_iter(agents.flat_map(|(agent, has_pulled)| {
            round.offers_of(agent).iter().map(move |at| (*at, has_pulled))
        }));
        let mut candidate = Candidate {
            need: known.unwrap_or_else(|| *round.needs.entry(needs.clone()).or_insert(numbered)),
            needs,
            neighbours: rules.neighbours(staying.filter_map(|it| it.agent())),
            with_old: rules.neighbours(all.filter_map(|it| it.agent())),
            relations: self.placer.relations.of(&spec, &self.root),
            rules,
            spec,
            survey: None,
            rejected: Vec::new(),
            has_placed: false,
            change,
            cursor: Cursor::Start,
            seen: BTreeSet::new(),
            with_image,
            early: BTreeSet::new(),
            ranked: BinaryHeap::new(),
        };
        let early = candidate.with_image.keys().map(|at| (candidate.load(round, *at), *at));
        candidate.early = early.collect();
        candidate
    }

    /// The best offer that the candidate hasn't turned down.
    pub(super) fn next_choice(
        &self,
        now: Now,
        round: &mut Round,
        candidate: &mut Candidate,
    ) -> Option<Choice> {
        let is_packed = candidate.spec.placement.strategy == Strategy::Pack;
        let knows_others = Some(candidate.change) <= round.compared;
        if matches!(candidate.cursor, Cursor::Start) && (is_packed || knows_others) {
            let all = match knows_others {
                true => round.new.clone(),
                false => (0..round.offers.len()).collect(),
            };
            for at in all {
                let choice = self.look_at(now, round, candidate, at);
                candidate.ranked.extend(choice.map(Reverse));
            }
            candidate.cursor = Cursor::End;
        }
        // Loads only grow, so no offer that is still to be seen can move before the cursor.
        while let Some(from) = match candidate.cursor {
            Cursor::Start => Some(Bound::Unbounded),
            Cursor::After(last) => Some(Bound::Excluded(last)),
            Cursor::End => None,
        } {
            let next = round.by_load.range((from, Bound::Unbounded)).next().copied();
            let at = candidate.next_early(round, next.map(|it| it.0)).or_else(|| {
                candidate.cursor = next.map_or(Cursor::End, Cursor::After);
                next.map(|it| it.1)
            });
            let unseen = at.filter(|at| candidate.seen.insert(*at));
            match unseen.and_then(|at| self.look_at(now, round, candidate, at)) {
                Some(choice) if choice.rank == Rank::default() => return Some(choice),
                choice => candidate.ranked.extend(choice.map(Reverse)),
            }
        }
        candidate.ranked.pop().map(|best| best.0)
    }

    /// Notes that an instance of the candidate was placed on an offer.
    pub(super) fn note_placed(&self, round: &mut Round, candidate: &mut Candidate, choice: Choice) {
        let Choice { at, mut rank, .. } = choice;
        let (open, agent) = (&round.offers[at], &round.offers[at].offer.agent);
        if !round.bundles || open.uses().is_multiple_of(BUNDLE) {
            let load = self.load(open);
            round.by_load.remove(&(std::mem::replace(&mut round.loads[at], load), at));
            round.by_load.insert((load, at));
        }
        candidate.add_instance(&mut round.locations, agent);
        rank.instances += usize::from(candidate.spec.placement.strategy == Strategy::Spread);
        if let Some(survey) = &mut candidate.survey {
            survey.update(&agent.id, rank, Finding::Offered);
        }
        let again = Choice { was_used: true, ..candidate.choice(rank, round, at) };
        candidate.ranked.push(Reverse(again));
    }

    pub(super) fn rank(
        &self,
        now: Now,
        locations: &mut Locations,
        candidate: &Candidate,
        agent: &Agent,
    ) -> Rank {
        // Failures and a nearly full disk weigh more than all preferences together.
        let is_last = self.uses_last(now, &candidate.spec, &agent.id);
        let missed = locations.missed(&self.instances, &candidate.relations, agent);
        Rank {
            penalty: usize::from(is_last) * (AFFINITIES_MAX + 1) + missed,
            instances: self.instances_on(&candidate.spec, &agent.id),
        }
    }

    /// The instances on an agent that count against it when `spec` is spread.
    pub(super) fn instances_on(&self, spec: &RunSpec, agent: &AgentId) -> usize {
        match spec.placement.strategy {
            Strategy::Spread => {
                self.instances.on_agent(agent, &spec.id, spec.version_info.last_config_change)
            }
            Strategy::Pack => 0,
        }
    }

    /// `None`: the offer is for another role, or the app has already had no use for it.
    fn look_at(
        &self,
        now: Now,
        round: &mut Round,
        candidate: &Candidate,
        at: usize,
    ) -> Option<Choice> {
        let open = &round.offers[at];
        if open.offer.role != candidate.spec.role || Some(candidate.change) <= open.compared {
            return None;
        }
        let rank = self.rank(now, &mut round.locations, candidate, &open.offer.agent);
        Some(candidate.choice(rank, round, at))
    }

    fn load(&self, open: &OpenOffer) -> Load {
        let used = |free: Scalar, total: Scalar| match total.is_zero() {
            true => 0,
            false => (1e6 * total.saturating_sub(free).as_f64() / total.as_f64()) as u32,
        };
        let share = self.agents.get(&open.offer.agent.id).map_or(0, |known| {
            let (free, total) = (&open.free, &known.total);
            used(free.cpus(), total.cpus()).max(used(free.mem(), total.mem()))
        });
        (share, self.instances.load(&open.offer.agent.id))
    }
}
