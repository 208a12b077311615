//! Decides which results of its parents a dependent job combines.
//!
//! Each end of a job with several children begins a [`Round`], and the runs that follow from it carry
//! that on. Where branches meet, only results of one round are combined, so rounds may overlap, and
//! a failure affects no later one. Parents without a common ancestor have no round in common: of
//! them the latest result counts, until its job is triggered again.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::run::RunId;
use crate::spec::{Dependencies, Need};

/// The nearest ones suffice: runs that agree on a job agree on those before it.
const ORIGINS_MAX: usize = 100;
/// Of one parent, for rounds in which other parents still run.
const WAITING_MAX: usize = 1_000;
/// What is stored of an arrival beside its round and its parent's id, at most.
const ARRIVAL_BYTES: u64 = 96;
/// The same of an origin.
const ORIGIN_BYTES: u64 = 24;

/// For each job with several children that a run follows from: the run of that job.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Round(BTreeMap<String, RunId>);

impl Round {
    pub fn origins(&self) -> &BTreeMap<String, RunId> {
        &self.0
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn insert(&mut self, job: &str, run: RunId) {
        self.0.insert(job.into(), run);
        if self.0.len() > ORIGINS_MAX {
            let oldest = self.0.iter().min_by_key(|it| it.1).map(|it| it.0.clone());
            self.0.remove(&oldest.unwrap_or_default());
        }
    }

    /// The most that it takes in a row.
    pub(crate) fn bytes_max(&self) -> u64 {
        self.0.keys().map(|job| job.len() as u64 + ORIGIN_BYTES).sum()
    }

    fn agrees_with(&self, other: &Self) -> bool {
        self.0.iter().all(|(job, run)| other.0.get(job).is_none_or(|it| it == run))
    }

    /// Whether they agree, and have an origin in common.
    fn is_same_as(&self, other: &Self) -> bool {
        self.agrees_with(other) && self.0.keys().any(|job| other.0.contains_key(job))
    }

    fn is_later_than(&self, other: &Self) -> bool {
        self.0.iter().any(|(job, run)| other.0.get(job).is_some_and(|it| it < run))
    }
}

/// The rounds in which a result may still come, as the number of holders of each origin.
#[derive(Debug, Default)]
pub(crate) struct OpenRounds(BTreeMap<RunId, usize>);

impl OpenRounds {
    pub(crate) fn acquire(&mut self, round: &Round) {
        round.0.values().for_each(|origin| *self.0.entry(*origin).or_default() += 1);
    }

    pub(crate) fn release(&mut self, round: &Round) {
        for origin in round.0.values() {
            if let Some(count @ 2..) = self.0.remove(origin) {
                self.0.insert(*origin, count - 1);
            }
        }
    }

    fn contains(&self, round: &Round) -> bool {
        round.0.values().any(|origin| self.0.contains_key(origin))
    }
}

/// What became of a job in a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Outcome {
    Succeeded,
    Failed,
    Stopped,
    /// It got no run.
    Skipped,
}

/// One outcome of a parent.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Arrival {
    outcome: Outcome,
    /// It is the kind that the child waits for.
    is_met: bool,
    #[serde(default, skip_serializing_if = "Round::is_empty")]
    round: Round,
    /// The parent was triggered again, so this counts only in its own round.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_superseded: bool,
    /// The child has run for it, or was skipped for it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_used: bool,
}

impl Arrival {
    pub(crate) fn new(outcome: Outcome, is_met: bool, round: Round) -> Self {
        Self { outcome, is_met, round, is_superseded: false, is_used: false }
    }

    /// The most that it takes in a row.
    pub(crate) fn bytes_max(&self, parent: &str) -> u64 {
        ARRIVAL_BYTES + parent.len() as u64 + self.round.bytes_max()
    }
}

/// What a dependent job does after an arrival.
pub(crate) enum Verdict {
    Wait,
    Run(Round),
    /// With the reason.
    Skip(Round, String),
}

/// The outcomes that a dependent job has received, by parent. No list is empty.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Arrivals(BTreeMap<String, Vec<Arrival>>);

impl Arrivals {
    /// The parents whose latest outcome isn't the one that the job needs.
    pub fn awaited<'a>(&self, after: &'a Dependencies) -> Vec<&'a String> {
        let counts = |it: &Arrival| it.is_met && !it.is_superseded && after.need == Need::All;
        let has_arrived = |job: &String| self.0.get(job).is_some_and(|all| all.iter().any(counts));
        after.jobs.iter().filter(|job| !has_arrived(job)).collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The most that they take in a row.
    pub(crate) fn bytes_max(&self) -> u64 {
        self.0.iter().flat_map(|(parent, all)| all.iter().map(|it| it.bytes_max(parent))).sum()
    }

    pub(crate) fn has(&self, parent: &str) -> bool {
        self.0.contains_key(parent)
    }

    /// From formats 1 and 2, which have only the parents' names.
    pub(crate) fn of_names(parents: BTreeSet<String>) -> Self {
        let arrival = Arrival::new(Outcome::Succeeded, true, Round::default());
        Self(parents.into_iter().map(|parent| (parent, vec![arrival.clone()])).collect())
    }

    pub(crate) fn keep_parents(&mut self, after: &Dependencies) {
        self.0.retain(|parent, _| after.jobs.contains(parent));
    }

    /// The job has run for another reason, which uses up all but the rounds that are under way.
    pub(crate) fn keep_open(&mut self, open: &OpenRounds) {
        self.0.retain(|_, all| {
            all.retain(|it| open.contains(&it.round));
            !all.is_empty()
        });
    }

    /// `parent` was triggered in `round`.
    pub(crate) fn supersede(&mut self, parent: &str, round: &Round, open: &OpenRounds) {
        let Some(all) = self.0.get_mut(parent) else { return };
        all.retain_mut(|it| {
            it.is_superseded |= !it.round.is_later_than(round);
            !it.round.agrees_with(round) && (!it.is_superseded || open.contains(&it.round))
        });
        all.drain(..all.len().saturating_sub(WAITING_MAX));
        if all.is_empty() {
            self.0.remove(parent);
        }
    }

    /// `is_repeated`: the parent ran by request or by a schedule, not after its own parents.
    pub(crate) fn arrive(
        &mut self,
        after: &Dependencies,
        parent: &str,
        mut arrival: Arrival,
        is_repeated: bool,
        open: &OpenRounds,
    ) -> Verdict {
        let mut round = arrival.round.clone();
        self.supersede(parent, &round, open);
        let has_run = |it: &Arrival| it.is_met && it.is_used && it.round.is_same_as(&round);
        let runs_alone = after.need == Need::Any
            && arrival.is_met
            && (is_repeated || !self.0.values().flatten().any(has_run));
        let own = self.0.entry(parent.into()).or_default();
        (arrival.is_used, arrival.is_superseded) =
            (runs_alone, own.iter().any(|it| !it.is_superseded));
        own.push(arrival);
        if runs_alone {
            return Verdict::Run(round);
        }
        let Some(chosen) = self.combine(after, parent, &mut round) else { return Verdict::Wait };
        let arrivals = || chosen.iter().map(|(job, at)| (job, &self.0[job][*at]));
        let is_any = after.need == Need::Any;
        let why = match arrivals().find(|it| !it.1.is_met) {
            None if !is_any => None,
            Some((job, it)) if !arrivals().any(|(_, it)| it.is_used || (is_any && it.is_met)) => {
                Some(it.outcome.of(job))
            }
            _ => return Verdict::Wait,
        };
        for (job, at) in chosen {
            let Some(all) = self.0.get_mut(&job) else { continue };
            // After a skip they stay: another run of the failed parent may complete the round.
            if why.is_some() {
                all[at].is_used = true;
            } else if all.len() > 1 {
                all.remove(at);
            } else {
                self.0.remove(&job);
            }
        }
        match why {
            Some(why) => Verdict::Skip(round, why),
            None => Verdict::Run(round),
        }
    }

    /// Finds an arrival of each parent that goes with the last one of `parent`, and adds their rounds
    /// to `round`.
    fn combine(
        &self,
        after: &Dependencies,
        parent: &str,
        round: &mut Round,
    ) -> Option<Vec<(String, usize)>> {
        if self.0.len() < after.jobs.len() {
            return None;
        }
        let mut chosen = vec![(parent.to_owned(), self.0.get(parent)?.len() - 1)];
        let mut others: Vec<_> = self.0.iter().filter(|it| it.0 != parent).collect();
        while let Some((_, first)) = others.first() {
            // Those of the same round go first, because they narrow the choice among the rest.
            let same = others.iter().take_while(|_| !round.is_empty()).enumerate().find_map(
                |(nth, (_, all))| {
                    Some((nth, all.iter().rposition(|it| it.round.is_same_as(round))?))
                },
            );
            let is_latest = |it: &Arrival| !it.is_superseded && it.round.agrees_with(round);
            let (nth, at) = same.or_else(|| Some((0, first.iter().rposition(is_latest)?)))?;
            let (job, all) = others.swap_remove(nth);
            all[at].round.0.iter().for_each(|(origin, run)| round.insert(origin, *run));
            chosen.push((job.clone(), at));
        }
        Some(chosen)
    }
}

impl Outcome {
    fn of(self, job: &str) -> String {
        let verb = match self {
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Stopped => "was stopped",
            Self::Skipped => "was skipped",
        };
        format!("'{job}' {verb}")
    }
}
