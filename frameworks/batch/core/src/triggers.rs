//! Makes runs: by schedule, after parents, on request. The overlap policy applies to all of them.

use std::sync::Arc;

use meros_service_core::clip;

use crate::machine::Batch;
use crate::reserves::{self, ATTEMPT_BYTES, NOTE_BYTES_MAX};
use crate::rounds::Round;
use crate::rows::definition_size;
use crate::run::{Parameters, RunId, RunInfo, RunResult, RunState, Trigger};
use crate::spec::{Dialect, JobEvent, JobSpec, Overlap};
use crate::timetable::{LATE, Skipped};
use crate::{Millis, Refusal, validate};

/// The unfinished runs of one job: one that fits nowhere must not fill the store.
const ACTIVE_MAX: usize = 10_000;

/// Longer principals are cut.
const SUBMITTER_BYTES_MAX: usize = 200;

/// Why a job is to run.
pub(crate) enum Cause {
    /// With the caller's principal, and perhaps a definition for this run alone.
    Request(Option<Arc<str>>, Option<Arc<JobSpec>>),
    Schedule {
        time: Millis,
        start_by: Option<Millis>,
    },
    Parents(Round),
}

impl Batch {
    /// Starts a run on request. Also says whether it is new, and not one with the same token.
    pub fn start_run(
        &mut self,
        id: &str,
        parameters: Parameters,
    ) -> Result<(RunId, bool), Refusal> {
        self.start_run_for(None, id, parameters, None)
    }

    /// The same for a principal, whose share of its namespace the run uses. `own` is a definition for this run alone.
    pub fn start_run_for(
        &mut self,
        submitter: Option<&str>,
        id: &str,
        parameters: Parameters,
        own: Option<JobSpec>,
    ) -> Result<(RunId, bool), Refusal> {
        let job = self.job(id)?;
        if let Some(own) = &own {
            validate::of_one_run(own, &job.spec)?;
            self.check_job(own)?;
        }
        validate::check_size(&parameters, "/args")?;
        if !parameters.args.is_empty() {
            validate::process(own.as_ref().unwrap_or(&job.spec), &parameters.args)?;
        }
        if let Some(run) = parameters.token.as_ref().and_then(|it| job.tokens.get(it)) {
            return Ok((*run, false));
        }
        if !parameters.after.is_empty() {
            self.check_after(id, &parameters.after)?;
        }
        let submitter = submitter.map(|it| clip(it, SUBMITTER_BYTES_MAX).into());
        let cause = Cause::Request(submitter, own.map(Arc::new));
        Ok((self.trigger(id, cause, parameters)?, true))
    }

    pub(crate) fn fire_schedules(&mut self, id: &str) {
        let (now, spec) = (self.now(), Arc::clone(&self.jobs[id].spec));
        let Some(state) = self.job_state_mut(id) else { return };
        let (times, skipped) = state.timetable.take_due(&spec, now);
        self.note_skipped(id, skipped);
        for (time, start_by) in times {
            let run = self.trigger(id, Cause::Schedule { time, start_by }, Parameters::default());
            self.note_skipped(id, run.err().map(|refusal| (time, refusal.to_string())));
        }
        self.set_job_timers(id);
    }

    /// Counts a result of a job, and suspends it after too many failures.
    pub(crate) fn count_result(&mut self, id: &str, is_success: bool) {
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
    }

    pub(crate) fn note_skipped(&mut self, id: &str, skipped: Skipped) {
        if let Some((time, why)) = skipped
            && let Some(state) = self.job_state_mut(id)
        {
            state.last_skipped = Some((time, clip(&why, NOTE_BYTES_MAX).into()));
        }
    }

    pub(crate) fn trigger(
        &mut self,
        id: &str,
        cause: Cause,
        parameters: Parameters,
    ) -> Result<RunId, Refusal> {
        let now = self.now();
        let (trigger, scheduled_at, start_by) = match cause {
            Cause::Request(..) => (Trigger::Manual, now, None),
            Cause::Schedule { time, start_by } if now - time > LATE => {
                (Trigger::CatchUp, time, start_by)
            }
            Cause::Schedule { time, start_by } => (Trigger::Schedule, time, start_by),
            Cause::Parents(_) => (Trigger::Dependency, now, None),
        };
        let job = self.job(id)?;
        let spec = match &cause {
            Cause::Request(_, Some(own)) => Arc::clone(own),
            _ => Arc::clone(&job.spec),
        };
        let inputs = self.resolve_inputs(&spec)?;
        // In Metronome the policy belongs to the schedule.
        let is_exempt = spec.api == Dialect::Metronome && trigger == Trigger::Manual;
        let overlap = if is_exempt { Overlap::Allow } else { spec.overlap };
        match (overlap, job.active.first()) {
            (Overlap::Forbid, Some(run)) => {
                return Err(Refusal::Conflict(format!(
                    "run {run} is active, and overlap is forbidden"
                )));
            }
            (Overlap::Replace, _) => {}
            _ if job.active.len() >= ACTIVE_MAX => {
                return Err(Refusal::Conflict(format!("the job has {ACTIVE_MAX} active runs")));
            }
            _ => {}
        }
        let (round, submitter) = match cause {
            Cause::Parents(round) => (round, None),
            Cause::Request(submitter, _) => (self.latest_round(id), submitter),
            Cause::Schedule { .. } => (self.latest_round(id), None),
        };
        if self.space.counts(id) {
            let definition =
                self.shared_definition(&spec).map_or_else(|| definition_size(&spec), |_| 0);
            let ranks =
                spec.gang.as_ref().map_or(0, |_| u64::from(spec.completions - 1) * ATTEMPT_BYTES);
            let own = reserves::of_new_run(&round, &parameters, submitter.as_deref());
            self.admit(id, own + definition + ranks + reserves::of_extras(&spec, &inputs))?;
        }
        if overlap == Overlap::Replace {
            for run in self.jobs[id].active.clone().into_iter().rev() {
                self.end_early(run, RunResult::Stopped, "a newer run replaced it");
            }
        }
        let may_start = overlap == Overlap::Allow || self.jobs[id].active.is_empty();
        self.last_run += 1;
        self.supersede_outcomes(id, trigger, &round);
        self.add_run(RunInfo {
            id: self.last_run,
            definition: self.shared_definition(&spec).unwrap_or(self.last_run),
            spec,
            trigger,
            round,
            parameters,
            submitter,
            state: if may_start { RunState::Active } else { RunState::Queued },
            result: None,
            message: String::new(),
            scheduled_at,
            created_at: now,
            start_by,
            started_at: None,
            ended_at: None,
            next_index: 0,
            succeeded: 0,
            failed: 0,
            gang: None,
            inputs,
            stopped: Default::default(),
        });
        Ok(self.last_run)
    }

    /// The row of an earlier run that stores `spec`.
    fn shared_definition(&self, spec: &Arc<JobSpec>) -> Option<RunId> {
        let job = &self.jobs[&spec.id];
        let last = &self.runs[job.active.last().or(job.history.back())?].info;
        Arc::ptr_eq(&last.spec, spec).then_some(last.definition)
    }
}
