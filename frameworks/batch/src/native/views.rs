//! Jobs and runs in the native API. A view is copied on the core's thread and rendered elsewhere.

use meros_batch_core::calendar::iso_text;
use meros_batch_core::run::{Attempt, Run, RunInfo, RunState};
use meros_batch_core::{Batch, Job};
use meros_proto::v1::task_status::Reason;
use serde_json::{Value, json};

use crate::document::tidy;

pub(super) struct JobView {
    job: Job,
    last_run: Option<RunInfo>,
}

impl JobView {
    pub(super) fn of(batch: &Batch, job: &Job) -> Self {
        let last_run = job.active.last().or(job.history.back()).and_then(|id| batch.run(*id).ok());
        Self { job: job.clone(), last_run: last_run.map(|run| run.info.clone()) }
    }

    pub(super) fn to_json(&self) -> Value {
        let Job { spec, state, active, .. } = &self.job;
        let skipped =
            state.last_skipped.as_ref().map(|(at, why)| json!({"at": iso_text(*at), "why": why}));
        let mut job = json!(spec);
        job["status"] = json!({
            "activeRuns": active,
            "lastRun": self.last_run.as_ref().map(run),
            "nextRunAt": self.job.next_run().map(iso_text),
            "waitsForJobs": spec.after.jobs.difference(&state.parents_done).collect::<Vec<_>>(),
            "lastSkipped": skipped,
            "successes": state.successes,
            "failures": state.failures,
        });
        tidy(job)
    }
}

pub(super) struct RunView {
    pub(super) info: RunInfo,
    running: usize,
    waiting: Vec<String>,
    attempts: Option<Vec<Attempt>>,
}

impl RunView {
    pub(super) fn of(batch: &Batch, run: &Run, with_attempts: bool) -> Self {
        Self {
            info: run.info.clone(),
            running: run.running(),
            waiting: batch.why_waiting(run),
            attempts: with_attempts.then(|| run.attempts().into_iter().cloned().collect()),
        }
    }

    pub(super) fn to_json(&self) -> Value {
        let mut view = run(&self.info);
        view["running"] = json!(self.running);
        view["waiting"] = json!(self.waiting);
        if let Some(attempts) = &self.attempts {
            view["attempts"] = attempts.iter().map(|it| attempt(&self.info, it)).collect();
        }
        view
    }
}

pub(crate) fn run(run: &RunInfo) -> Value {
    let state = match run.state {
        RunState::Ended => json!(run.result),
        RunState::Stopping => json!("stopping"),
        _ if run.started_at.is_some() => json!("running"),
        _ => json!("waiting"),
    };
    tidy(json!({
        "id": run.id,
        "job": run.spec.id,
        "state": state,
        "message": run.message,
        "trigger": run.trigger,
        "args": run.parameters.args,
        "scheduledAt": iso_text(run.scheduled_at),
        "createdAt": iso_text(run.created_at),
        "startedAt": run.started_at.map(iso_text),
        "endedAt": run.ended_at.map(iso_text),
        "completions": run.spec.completions,
        "succeeded": run.succeeded,
        "failed": run.failed,
    }))
}

fn attempt(run: &RunInfo, attempt: &Attempt) -> Value {
    let place = attempt.place.as_ref();
    let out_of_memory =
        attempt.reason.as_deref() == Some(Reason::ContainerLimitationMemory.as_str_name());
    tidy(json!({
        "index": attempt.index,
        "attempt": attempt.number,
        "state": attempt.state,
        "taskId": place.map(|_| run.task_id(attempt).to_string()),
        "frameworkId": place.map(|place| &place.framework),
        "agentId": place.map(|place| &place.agent),
        "host": place.map(|place| &place.host),
        "launchedAt": attempt.launched_at.map(iso_text),
        "startedAt": attempt.started_at.map(iso_text),
        "endedAt": attempt.ended_at.map(iso_text),
        "exitCode": attempt.exit_code(),
        "signal": attempt.signal(),
        "outOfMemory": out_of_memory,
        "reason": attempt.reason,
        "message": attempt.message,
    }))
}
