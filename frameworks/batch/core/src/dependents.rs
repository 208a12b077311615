//! Passes the outcomes of jobs on to their children. [`crate::rounds`] decides what follows.
//!
//! A child is also skipped in a round if it is suspended, or if its `overlap` forbids the run. A skip is
//! passed on like any other outcome, so that children with `on: always` still run.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::machine::Batch;
use crate::rounds::{Arrival, Outcome, Round, Verdict};
use crate::rows::Key;
use crate::run::{Parameters, RunId, Trigger};
use crate::spec::{Dialect, JobSpec, ParentResult};
use crate::triggers::Cause;

/// An outcome that the job's children have not received yet.
#[derive(Debug, Clone)]
pub(crate) struct Ended {
    pub(crate) job: String,
    pub(crate) outcome: Outcome,
    /// The job's run, or the one whose end made the job skip a round.
    pub(crate) run: RunId,
    pub(crate) round: Round,
    /// It ran by request or by a schedule.
    pub(crate) is_repeated: bool,
}

impl Batch {
    /// Counts a success without a run, and triggers the jobs that wait for it.
    pub fn mark_successful(&mut self, id: &str) {
        let Some(state) = self.job_state_mut(id) else { return };
        state.arrivals = Default::default();
        self.count_result(id, true);
        if self.children(id).len() > 1 {
            // The round needs a number.
            self.last_run += 1;
            self.changes.mark(Key::LastRun);
        }
        let (run, round) = (self.last_run, self.latest_round(id));
        self.pass_on(Ended {
            job: id.into(),
            outcome: Outcome::Succeeded,
            run,
            round,
            is_repeated: true,
        });
    }

    /// The round that a run joins if no parent has triggered it.
    pub(crate) fn latest_round(&self, id: &str) -> Round {
        let (mut round, mut seen) = (Round::default(), BTreeSet::new());
        let mut open: Vec<_> = self.jobs[id].spec.after.jobs.iter().collect();
        while let Some(id) = open.pop() {
            let Some(job) = self.jobs.get(id).filter(|_| seen.insert(id)) else { continue };
            job.state.last_round.into_iter().for_each(|run| round.insert(id, run));
            open.extend(&job.spec.after.jobs);
        }
        round
    }

    /// A new run ends the validity of earlier outcomes: of its job's, and of those that its job has received.
    pub(crate) fn supersede_outcomes(&mut self, id: &str, trigger: Trigger, round: &Round) {
        if trigger != Trigger::Dependency
            && let Some(job) = self.jobs.get_mut(id).filter(|job| !job.state.arrivals.is_empty())
        {
            job.state.arrivals.keep_open(&self.open_rounds);
            self.changes.mark(Key::JobState(id.into()));
        }
        let children = self.children(id);
        let mut round = round.clone();
        if children.len() > 1 {
            round.insert(id, self.last_run);
        }
        for child in children {
            let Some(job) = self.jobs.get_mut(&child) else { continue };
            if job.spec.api != Dialect::Chronos && job.state.arrivals.has(id) {
                job.state.arrivals.supersede(id, &round, &self.open_rounds);
                self.changes.mark(Key::JobState(child));
            }
        }
    }

    /// An outcome may cause others, down a chain of any length: the outermost call handles them all.
    pub(crate) fn pass_on(&mut self, ended: Ended) {
        self.open_rounds.acquire(&ended.round);
        self.outcomes.push_back(ended);
        if self.outcomes.len() > 1 {
            return;
        }
        while let Some(ended) = self.outcomes.front().cloned() {
            self.tell_children(&ended);
            self.open_rounds.release(&ended.round);
            self.outcomes.pop_front();
        }
    }

    fn tell_children(&mut self, ended: &Ended) {
        let (children, mut round) = (self.children(&ended.job), ended.round.clone());
        let begins_round = children.len() > 1;
        if begins_round {
            round.insert(&ended.job, ended.run);
        }
        for child in children {
            let spec = Arc::clone(&self.jobs[&child].spec);
            let is_met = is_met(&spec, &self.jobs[&ended.job].spec, ended.outcome);
            if is_met
                && begins_round
                && let Some(state) = self.job_state_mut(&ended.job)
            {
                state.last_round = Some(ended.run);
            }
            let (round, why) = match self.receive(&spec, ended, is_met, &round) {
                Verdict::Wait => continue,
                Verdict::Skip(round, why) => (round, why),
                Verdict::Run(round) if spec.suspended => (round, "the job is suspended".into()),
                Verdict::Run(round) => {
                    let cause = Cause::Parents(round.clone());
                    match self.trigger(&child, cause, Parameters::default()) {
                        Ok(_) => continue,
                        Err(refusal) => (round, refusal.to_string()),
                    }
                }
            };
            self.note_skipped(&child, Some((self.now(), why)));
            let (outcome, run) = (Outcome::Skipped, ended.run);
            self.pass_on(Ended { job: child, outcome, run, round, is_repeated: false });
        }
    }

    fn receive(&mut self, child: &JobSpec, ended: &Ended, is_met: bool, round: &Round) -> Verdict {
        // Chronos knows no rounds: each success counts until the child has run.
        let is_chronos = child.api == Dialect::Chronos;
        if is_chronos && (!is_met || child.suspended) {
            return Verdict::Wait;
        }
        let known = if is_chronos { Round::default() } else { round.clone() };
        let arrival = Arrival::new(ended.outcome, is_met, known.clone());
        let room = self.admit(&child.id, arrival.bytes_max(&ended.job));
        let Some(job) = self.jobs.get_mut(&child.id) else { return Verdict::Wait };
        self.changes.mark(Key::JobState(child.id.clone()));
        if let Err(refusal) = room {
            // A skip that isn't on record isn't passed on, or it would take each path through the graph.
            job.state.arrivals.supersede(&ended.job, &known, &self.open_rounds);
            self.note_skipped(&child.id, Some((self.now(), refusal.to_string())));
            return Verdict::Wait;
        }
        job.state.arrivals.arrive(
            &child.after,
            &ended.job,
            arrival,
            ended.is_repeated,
            &self.open_rounds,
        )
    }
}

fn is_met(child: &JobSpec, parent: &JobSpec, outcome: Outcome) -> bool {
    match (child.after.on, outcome) {
        (ParentResult::Always, _)
        | (ParentResult::Success | ParentResult::Either, Outcome::Succeeded)
        | (ParentResult::Failure | ParentResult::Either, Outcome::Failed) => true,
        (ParentResult::Success, Outcome::Failed) => parent.soft_error,
        _ => false,
    }
}
