//! Jobs and runs in the native API. A view is copied on the core's thread and rendered elsewhere.

use meros_batch_core::calendar::iso_text;
use meros_batch_core::run::{Attempt, Run, RunId, RunInfo, RunResult, RunState, Trigger};
use meros_batch_core::{Batch, Job, Millis, Round};
use meros_proto::ids::FrameworkId;
use meros_proto::v1::task_status::Reason;
use serde::Serialize;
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
        let incident = |(at, why): &(Millis, String)| json!({"at": iso_text(*at), "why": why});
        let mut job = json!(spec);
        job["status"] = json!({
            "activeRuns": active,
            "lastRun": self.last_run.as_ref().map(run),
            "nextRunAt": self.job.next_run().map(iso_text),
            "waitsForJobs": state.arrivals.awaited(&spec.after),
            "lastSkipped": state.last_skipped.as_ref().map(incident),
            "lastUndelivered": state.last_undelivered.as_ref().map(incident),
            "successes": state.successes,
            "failures": state.failures,
        });
        tidy(job)
    }
}

pub(super) struct RunView {
    pub(super) info: RunInfo,
    running: usize,
    pub(super) waiting: Vec<String>,
    demand: Option<(FrameworkId, String)>,
    /// It has waited long enough to ask the master why.
    pub(super) lacks_offers: bool,
    attempts: Option<Vec<Attempt>>,
}

impl RunView {
    pub(super) fn of(batch: &Batch, run: &Run, with_attempts: bool) -> Self {
        Self {
            info: run.info.clone(),
            running: run.running(),
            waiting: batch.why_waiting(run),
            demand: batch.framework().cloned().zip(batch.demand_of(run.info.id)),
            lacks_offers: run.wants_offer() && batch.now() - run.info.created_at > 500,
            attempts: with_attempts.then(|| run.attempts().into_iter().cloned().collect()),
        }
    }

    pub(super) fn to_json(&self) -> Value {
        let mut view = json!(run(&self.info));
        view["running"] = json!(self.running);
        view["waiting"] = json!(self.waiting);
        if let Some((framework, id)) = &self.demand {
            view["demand"] = json!({"frameworkId": framework.as_str(), "id": id});
        }
        if let Some(attempts) = &self.attempts {
            view["attempts"] = attempts.iter().map(|it| attempt(&self.info, it)).collect();
        }
        view
    }
}

/// A run without its attempts. A type of its own, because every start is answered with it.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RunSummary<'a> {
    id: RunId,
    job: &'a str,
    state: &'static str,
    message: &'a str,
    trigger: Trigger,
    #[serde(skip_serializing_if = "Round::is_empty")]
    round: &'a Round,
    args: &'a [String],
    scheduled_at: String,
    created_at: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    started_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ended_at: Option<String>,
    completions: u32,
    succeeded: u32,
    failed: u32,
}

pub(crate) fn run(run: &RunInfo) -> RunSummary<'_> {
    RunSummary {
        id: run.id,
        job: &run.spec.id,
        state: state(run),
        message: &run.message,
        trigger: run.trigger,
        round: &run.round,
        args: &run.parameters.args,
        scheduled_at: iso_text(run.scheduled_at),
        created_at: iso_text(run.created_at),
        started_at: run.started_at.map(iso_text),
        ended_at: run.ended_at.map(iso_text),
        completions: run.completions(),
        succeeded: run.succeeded,
        failed: run.failed,
    }
}

pub(crate) fn state(run: &RunInfo) -> &'static str {
    match (run.state, run.result) {
        (RunState::Ended, Some(RunResult::Succeeded)) => "succeeded",
        (RunState::Ended, Some(RunResult::Failed)) => "failed",
        (RunState::Ended, _) => "stopped",
        (RunState::Stopping, _) => "stopping",
        _ if run.started_at.is_some() => "running",
        _ => "waiting",
    }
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
        "agentId": place.map(|place| &place.agent).or(attempt.pinned_to.as_ref()),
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
