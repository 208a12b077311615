//! Makes runs: by schedule, after parents, on request. The overlap policy applies to all of them.

use std::sync::Arc;

use crate::calendar::Calendar;
use crate::machine::Batch;
use crate::run::{Parameters, RunId, RunInfo, RunResult, RunState, Trigger};
use crate::spec::{Dialect, JobEvent, Missed, Need, Overlap, ParentResult};
use crate::{Millis, Refusal, millis, validate};

/// A scheduled time is missed when it is older than this.
const LATE: Millis = 60_000;
/// Of the missed times of a schedule, only the latest are made up for.
const CATCH_UP_MAX: usize = 100;
/// The unfinished runs of one job: one that fits nowhere must not fill the store.
const ACTIVE_MAX: usize = 10_000;

impl Batch {
    /// Starts a run on request. Also says whether it is new, and not one with the same token.
    pub fn start_run(
        &mut self,
        id: &str,
        parameters: Parameters,
    ) -> Result<(RunId, bool), Refusal> {
        let job = self.job(id)?;
        validate::size(&parameters, "/args")?;
        if !parameters.args.is_empty() {
            validate::process(&job.spec, &parameters.args)?;
        }
        let has_token = |run: &&RunId| self.runs[*run].info.parameters.token == parameters.token;
        if parameters.token.is_some()
            && let Some(run) = job.active.iter().chain(&job.history).find(has_token)
        {
            return Ok((*run, false));
        }
        Ok((self.trigger(id, Trigger::Manual, self.now(), None, parameters)?, true))
    }

    pub(crate) fn fire_schedules(&mut self, id: &str) {
        let (now, spec) = (self.now(), Arc::clone(&self.jobs[id].spec));
        for schedule in spec.schedules.iter().filter(|schedule| schedule.enabled) {
            let Some(cursor) =
                self.job_state_mut(id).and_then(|state| state.cursors.get_mut(&schedule.id))
            else {
                continue;
            };
            let Some(due) = cursor.next.take_if(|next| *next <= now) else { continue };
            let calendar = match Calendar::parse(schedule, spec.api, cursor.added) {
                Ok(calendar) => calendar,
                Err(why) => {
                    self.note_skipped(id, due, why);
                    continue;
                }
            };
            let mut slots = slots(&calendar, schedule.missed, due, now);
            let left = calendar.remaining(cursor.fired).map_or(usize::MAX, |left| left as usize);
            slots.drain(..slots.len().saturating_sub(left));
            cursor.fired += slots.len() as u64;
            cursor.next =
                calendar.after(now).filter(|_| calendar.remaining(cursor.fired) != Some(0));
            if due >= cursor.added && slots.last() != Some(&due) {
                self.note_skipped(id, due, "its time was missed".into());
            }
            let start_by = schedule.start_within_seconds.map(|seconds| now + millis(seconds));
            for slot in slots.into_iter().rev() {
                let trigger = if now - slot > LATE { Trigger::CatchUp } else { Trigger::Schedule };
                self.trigger_or_skip(id, trigger, slot, start_by);
            }
        }
        self.set_job_timers(id);
    }

    /// Counts a result of a job, and triggers the jobs that wait for it.
    pub fn count_result(&mut self, id: &str, is_success: bool) {
        let now = self.now();
        let Some(state) = self.job_state_mut(id) else { return };
        if is_success {
            state.successes += 1;
            (state.last_success, state.failures_in_a_row) = (Some(now), 0);
        } else {
            state.failures += 1;
            state.failures_in_a_row += 1;
            state.last_failure = Some(now);
        }
        let (failures, spec) = (state.failures_in_a_row, Arc::clone(&self.jobs[id].spec));
        if !spec.suspended
            && spec.suspend_after_failures.is_some_and(|most| failures >= most.into())
            && self.suspend_job(id, true).is_ok()
        {
            self.notify(
                &spec,
                JobEvent::Suspended,
                None,
                &format!("failed runs in a row: {failures}"),
            );
        }
        let passes = is_success || spec.soft_error;
        for child in self.children(id) {
            let spec = Arc::clone(&self.jobs[&child].spec);
            let Some(state) = self.job_state_mut(&child).filter(|_| !spec.suspended) else {
                continue;
            };
            let is_met = match spec.after.on {
                ParentResult::Success => passes,
                ParentResult::Failure => !is_success,
                ParentResult::Either => true,
            };
            if !is_met {
                // In Chronos an earlier success still counts; elsewhere only the last result does.
                if spec.api != Dialect::Chronos {
                    state.parents_done.remove(id);
                }
                continue;
            }
            state.parents_done.insert(id.into());
            if spec.after.need == Need::Any || state.parents_done.len() == spec.after.jobs.len() {
                state.parents_done.clear();
                self.trigger_or_skip(&child, Trigger::Dependency, now, None);
            }
        }
    }

    fn trigger_or_skip(
        &mut self,
        id: &str,
        trigger: Trigger,
        at: Millis,
        start_by: Option<Millis>,
    ) {
        if let Err(refusal) = self.trigger(id, trigger, at, start_by, Parameters::default()) {
            self.note_skipped(id, at, refusal.to_string());
        }
    }

    fn note_skipped(&mut self, id: &str, at: Millis, why: String) {
        if let Some(state) = self.job_state_mut(id) {
            state.last_skipped = Some((at, why));
        }
    }

    fn trigger(
        &mut self,
        id: &str,
        trigger: Trigger,
        scheduled_at: Millis,
        start_by: Option<Millis>,
        parameters: Parameters,
    ) -> Result<RunId, Refusal> {
        let job = self.job(id)?;
        let spec = Arc::clone(&job.spec);
        // In Metronome the policy belongs to the schedule.
        let is_exempt = spec.api == Dialect::Metronome && trigger == Trigger::Manual;
        let overlap = if is_exempt { Overlap::Allow } else { spec.overlap };
        match (overlap, job.active.first()) {
            (Overlap::Forbid, Some(run)) => {
                return Err(Refusal::Conflict(format!(
                    "run {run} is active, and overlap is forbidden"
                )));
            }
            (Overlap::Replace, _) => {
                for run in job.active.clone().into_iter().rev() {
                    self.end_early(run, RunResult::Stopped, "a newer run replaced it");
                }
            }
            _ if job.active.len() >= ACTIVE_MAX => {
                return Err(Refusal::Conflict(format!("the job has {ACTIVE_MAX} active runs")));
            }
            _ => {}
        }
        let may_start = overlap == Overlap::Allow || self.jobs[id].active.is_empty();
        self.last_run += 1;
        let job = &self.jobs[id];
        let last = job.active.last().or(job.history.back()).map(|run| &self.runs[run].info);
        let same = last.filter(|last| Arc::ptr_eq(&last.spec, &spec));
        self.add_run(RunInfo {
            id: self.last_run,
            definition: same.map_or(self.last_run, |last| last.definition),
            spec,
            trigger,
            parameters,
            state: if may_start { RunState::Active } else { RunState::Queued },
            result: None,
            message: String::new(),
            scheduled_at,
            created_at: self.now(),
            start_by,
            started_at: None,
            ended_at: None,
            next_index: 0,
            succeeded: 0,
            failed: 0,
        });
        Ok(self.last_run)
    }
}

/// The times from `due` to `now` that get a run, the latest first.
fn slots(calendar: &Calendar, missed: Missed, due: Millis, now: Millis) -> Vec<Millis> {
    let latest = |time| calendar.latest(time).map_or(due, |slot| slot.clamp(due, time));
    let slots =
        std::iter::successors(Some(latest(now)), |slot| (*slot > due).then(|| latest(slot - 1)));
    match missed {
        Missed::Skip => slots.take(1).filter(|slot| now - slot <= LATE).collect(),
        Missed::Once => slots.take(1).collect(),
        Missed::All => slots.take(CATCH_UP_MAX).collect(),
    }
}
