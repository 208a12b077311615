//! The life of a run, from its creation until it leaves the history.

use meros_api::reason::Reason;

use std::sync::Arc;

use crate::Refusal;
use crate::calendar::iso_text;
use crate::dependents::Ended;
use crate::machine::{Batch, Effect, Timer};
use crate::rounds::Outcome;
use crate::rows::Key;
use crate::run::{AttemptState, Run, RunId, RunInfo, RunResult, RunState, Trigger};
use crate::space::Item;
use crate::spec::{Dialect, JobEvent};

/// The attempts that an explanation names.
const EXPLAINED_MAX: usize = 5;

impl Batch {
    /// The runs of all jobs that were created before `id`, the newest first.
    pub fn runs_before(&self, id: RunId) -> impl Iterator<Item = &Run> {
        self.runs.range(..id).rev().map(|(_, run)| run)
    }

    pub fn rejected_agents(&self, run: RunId) -> Vec<crate::RejectedAgent> {
        self.queue.rejections(run)
    }

    pub fn run(&self, id: RunId) -> Result<&Run, Refusal> {
        self.runs.get(&id).ok_or(Refusal::NoRun(id))
    }

    /// Kills a run's tasks. It ends with the last of them.
    pub fn stop_run(&mut self, id: RunId) {
        self.end_early(id, RunResult::Stopped, "a user stopped it");
    }

    /// Why a run, or a part of it, isn't running. The most important reason comes first.
    pub fn why_waiting(&self, run: &Run) -> Vec<Reason> {
        let job = &self.jobs[&run.info.spec.id];
        let secret = self.why_no_secret(run);
        let whole = match run.info.state {
            RunState::Queued => job.active.first().map(|first| Reason::EarlierRun { run: *first }),
            _ if run.needs_agents() && run.info.next_index == 0 => Some(Reason::AgentsUnlisted),
            RunState::Active if !run.info.parameters.after.is_empty() => {
                Some(Reason::AfterRun { run: run.info.parameters.after[0].run })
            }
            _ if !run.wants_offer() => (run.info.gang.as_ref().and_then(|it| it.due_at))
                .filter(|_| run.info.result.is_none())
                .map(|due| Reason::GangRetry { at: iso_text(due) }),
            _ if job.spec.suspended => Some(Reason::Suspended),
            _ if !self.is_connected => Some(Reason::NoMaster),
            _ if self.is_held_by_pause(run) => {
                self.objects.table().pause_notice().map(|why| Reason::Paused { why })
            }
            _ if secret.is_some() || self.other_volume(&run.info.spec).is_some() => None,
            _ if self.space.holds(run) => Some(Reason::OneIndexAtATime),
            _ => Some(self.queue.explain(run.info.id, &self.agent_feed)),
        };
        let delayed =
            run.live.values().filter(|it| !run.ready.contains(&it.ready_key())).filter_map(
                |attempt| {
                    let (index, until) = (attempt.index, iso_text(attempt.due_at?));
                    Some(match &attempt.place {
                        None => Reason::IndexRetry { index, at: until },
                        Some(_) if attempt.state == AttemptState::AwaitingReport => {
                            Reason::AwaitedResult { index, until }
                        }
                        Some(place) => {
                            Reason::UnreachableIndex { index, host: place.host.clone(), until }
                        }
                    })
                },
            );
        let place = run.wants_offer().then(|| self.volume_place(&run.info.spec));
        let volume = place.and_then(|it| it.explain(&self.agent_feed));
        let ahead = self.queue.ahead_of(run.info.id, self.now()).and_then(|id| self.runs.get(&id));
        let ahead = ahead.map(|it| {
            let (RunInfo { id, spec, .. }, roles) = (&it.info, &self.queue.roles);
            let is_visible = roles.of_job(&spec.id) == roles.of_job(&run.info.spec.id);
            Reason::RunAhead { run: *id, job: is_visible.then(|| spec.id.clone()) }
        });
        whole
            .into_iter()
            .chain(ahead)
            .chain(secret.map(|why| Reason::Secret { why }))
            .chain(volume.map(|why| Reason::Volume { why }))
            .chain(delayed.take(EXPLAINED_MAX))
            .collect()
    }

    pub(crate) fn add_run(&mut self, info: RunInfo) {
        let id = info.id;
        if let Some(job) = self.jobs.get_mut(&info.spec.id) {
            job.active.insert(id);
            job.note_token(&info);
        }
        self.open_rounds.acquire(&info.round);
        if let Some(at) = info.start_by {
            self.timers.set(Timer::StartDeadline(id), at);
        }
        self.effects.push(Effect::Publish(Box::new(info.clone())));
        if self.definitions.acquire(&info) {
            self.changes.mark(Key::Definition(info.definition));
        }
        self.runs.insert(id, Run::new(info));
        self.changes.mark(Key::LastRun);
        self.changes.mark(Key::Run(id));
        self.avoid_failed_agents(id, None);
        self.review_after(id);
        self.update_queue(id);
    }

    /// A run that exists; it is stored at the end of the round.
    pub(crate) fn run_mut(&mut self, id: RunId) -> &mut Run {
        self.changes.mark(Key::Run(id));
        self.runs.get_mut(&id).expect("tasks, timers and the queue are removed with their run")
    }

    pub(crate) fn update_queue(&mut self, id: RunId) {
        self.update_need_for_agents(id);
        let run = self
            .runs
            .get(&id)
            .filter(|run| run.wants_offer() && !self.jobs[&run.info.spec.id].spec.suspended)
            .filter(|run| self.absent_secret(&run.info.spec).is_none())
            .filter(|run| self.other_volume(&run.info.spec).is_none())
            .filter(|run| !self.is_held_by_pause(run))
            .filter(|run| !self.space.holds(run));
        match run {
            Some(run) => self.queue.add(&run.info, || self.avoidance.avoided(id)),
            None => self.queue.remove(id),
        }
    }

    /// Decides a run's result before all of its indexes are done, and ends its attempts.
    pub(crate) fn end_early(&mut self, id: RunId, result: RunResult, why: &str) {
        if self.runs.get(&id).is_none_or(|run| run.info.result.is_some()) {
            return;
        }
        let Run { info, live, .. } = self.run_mut(id);
        (info.state, info.result, info.message) = (RunState::Stopping, Some(result), why.into());
        let live: Vec<_> = live.values().map(|attempt| (attempt.index, attempt.state)).collect();
        for (index, state) in live {
            match state {
                AttemptState::Waiting | AttemptState::AwaitingReport => {
                    self.close_attempt(id, index, AttemptState::Stopped);
                }
                _ => self.kill(id, index),
            }
        }
        self.advance(id);
    }

    /// Queues a run for more tasks, or ends it if none is left.
    pub(crate) fn advance(&mut self, id: RunId) {
        self.update_queue(id);
        let now = self.now();
        let Run { info, live, ended, .. } = self.run_mut(id);
        if !live.is_empty() || (info.result.is_none() && info.next_index < info.spec.completions) {
            return;
        }
        let result = *info.result.get_or_insert(if info.failed == 0 {
            RunResult::Succeeded
        } else {
            RunResult::Failed
        });
        (info.state, info.ended_at) = (RunState::Ended, Some(now));
        let (spec, event) = (info.spec.clone(), Effect::Publish(Box::new(info.clone())));
        let (message, round, trigger) = (info.message.clone(), info.round.clone(), info.trigger);
        // Empty collections keep their memory, and the history has many runs.
        *live = Default::default();
        ended.iter_mut().for_each(|attempts| attempts.shrink_to_fit());
        self.effects.push(event);
        self.timers.cancel(&Timer::StartDeadline(id));
        self.open_rounds.release(&round);
        self.count_run(id);
        self.tell_followers(id);
        self.move_to_history(&spec.id, id);
        self.release_secrets(&spec);
        let (event, outcome) = match result {
            RunResult::Succeeded => (JobEvent::Succeeded, Outcome::Succeeded),
            RunResult::Failed => (JobEvent::Failed, Outcome::Failed),
            // Only Metronome counts a stopped run, as a failure.
            RunResult::Stopped if spec.api == Dialect::Metronome => {
                (JobEvent::Stopped, Outcome::Failed)
            }
            RunResult::Stopped => (JobEvent::Stopped, Outcome::Stopped),
        };
        self.notify(&spec, event, Some(id), &message);
        if outcome != Outcome::Stopped {
            self.count_result(&spec.id, outcome == Outcome::Succeeded);
        }
        let is_repeated = trigger != Trigger::Dependency;
        self.pass_on(Ended { job: spec.id.clone(), outcome, run: id, round, is_repeated });
    }

    fn move_to_history(&mut self, job_id: &str, id: RunId) {
        let Some(job) = self.jobs.get_mut(job_id) else { return };
        job.active.remove(&id);
        if self.space.counts(job_id)
            && let Some(last) = job.history.back()
        {
            self.space.add_spare(&self.runs[last].info);
        }
        job.history.push_back(id);
        let excess = job.history.len().saturating_sub(job.spec.history_limit as usize);
        let expired: Vec<RunId> = job.history.drain(..excess).collect();
        if let Some(&next) = job.active.first()
            && self.runs[&next].info.state == RunState::Queued
        {
            self.run_mut(next).info.state = RunState::Active;
            self.update_queue(next);
        }
        expired.into_iter().for_each(|run| self.forget_run(run));
        self.set_job_timers(job_id);
    }

    pub(crate) fn forget_run(&mut self, id: RunId) {
        let live = self.runs.get(&id).into_iter().flat_map(|it| it.live.keys().copied());
        Vec::from_iter(live).into_iter().for_each(|index| self.account_for(id, index));
        let Some(run) = self.runs.remove(&id) else { return };
        self.tell_followers(id);
        if let Some((job, token)) =
            self.jobs.get_mut(&run.info.spec.id).zip(run.info.parameters.token.as_ref())
        {
            Arc::make_mut(&mut job.tokens).remove(token);
        }
        if run.info.state != RunState::Ended {
            self.open_rounds.release(&run.info.round);
        }
        for attempt in run.live.values() {
            self.forget_task(id, attempt.index, &run.info.task_id(attempt));
            if attempt.launched_at.is_some() {
                self.queue.shares.end(&run.info, self.now());
                self.queue.loads.remove(&run.info, attempt);
            }
        }
        self.space.forget_run(&run.info);
        if self.definitions.release(&run.info) {
            self.space.set(&run.info.spec.id, Item::Definition(run.info.definition), None);
            self.changes.mark(Key::Definition(run.info.definition));
        }
        for attempt in run.attempts() {
            self.changes.remove_attempt(id, attempt);
        }
        self.timers.cancel(&Timer::StartDeadline(id));
        self.changes.mark(Key::Run(id));
    }
}
