//! Jobs, schedules and runs as Metronome shows them.

use meros_batch_core::calendar::{Calendar, utc_text};
use meros_batch_core::run::{AttemptState, Run, RunResult};
use meros_batch_core::spec::{Dialect, Overlap, Schedule};
use meros_batch_core::{Batch, Job, Millis};
use meros_service::http::{ApiError, Request};
use serde_json::{Value, json};

use crate::document::tidy;

/// The parts that a client asks for with `embed`.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Embed {
    pub(super) active_runs: bool,
    pub(super) history: bool,
    pub(super) summary: bool,
}

impl Embed {
    pub(super) fn read(request: &Request) -> Result<Self, ApiError> {
        let mut embed = Self::default();
        for part in request.query.all("embed").flat_map(|parts| parts.split(',')) {
            match part.trim() {
                "activeRuns" => embed.active_runs = true,
                "history" => embed.history = true,
                "historySummary" => embed.summary = true,
                "schedules" | "" => {}
                _ => {
                    return Err(ApiError::bad_request(
                        "embed takes activeRuns, schedules, history and historySummary",
                    ));
                }
            }
        }
        Ok(embed)
    }
}

/// A copy of what an answer needs.
pub(super) struct JobInfo {
    job: Job,
    embed: Embed,
    active: Vec<Run>,
    history: Vec<Run>,
    now: Millis,
}

impl JobInfo {
    pub(super) fn of(batch: &Batch, job: &Job, embed: Embed) -> Self {
        let history =
            job.history.iter().rev().take_while(|_| embed.history).flat_map(|id| batch.run(*id));
        Self {
            job: job.clone(),
            embed,
            active: active(batch, job).take_while(|_| embed.active_runs).cloned().collect(),
            history: history.cloned().collect(),
            now: batch.now(),
        }
    }

    pub(super) fn to_json(&self) -> Value {
        let Job { spec, document, state, .. } = &self.job;
        let mut view: Value = serde_json::from_str(document).unwrap_or_default();
        view["schedules"] = spec.schedules.iter().map(|schedule| self.schedule(schedule)).collect();
        let mut summary = json!({
            "successCount": state.successes, "lastSuccessAt": state.last_success.map(time),
            "failureCount": state.failures, "lastFailureAt": state.last_failure.map(time),
        });
        if self.embed.active_runs {
            view["activeRuns"] = self.active.iter().map(run).collect();
        }
        if self.embed.summary {
            view["historySummary"] = summary.clone();
        }
        if self.embed.history {
            for (key, is_success) in
                [("successfulFinishedRuns", true), ("failedFinishedRuns", false)]
            {
                let runs = self
                    .history
                    .iter()
                    .filter(|run| (run.info.result == Some(RunResult::Succeeded)) == is_success);
                summary[key] = runs.map(finished_run).collect();
            }
            view["history"] = summary;
        }
        view
    }

    fn schedule(&self, schedule: &Schedule) -> Value {
        let calendar = Calendar::parse(schedule, Dialect::Metronome, self.now).ok();
        tidy(json!({
            "id": schedule.id,
            "cron": schedule.cron,
            "timezone": schedule.time_zone.as_deref().unwrap_or("UTC"),
            "startingDeadlineSeconds": schedule.start_within_seconds,
            "concurrencyPolicy": if self.job.spec.overlap == Overlap::Forbid { "FORBID" } else { "ALLOW" },
            "enabled": schedule.enabled,
            "nextRunAt": calendar.and_then(|calendar| calendar.after(self.now)).map(time),
        }))
    }
}

/// A stopped run is gone as soon as the request is answered, even if its task is still being killed.
pub(super) fn active<'a>(batch: &'a Batch, job: &'a Job) -> impl Iterator<Item = &'a Run> {
    job.active.iter().flat_map(|id| batch.run(*id)).filter(|run| run.info.result.is_none())
}

/// An active run.
pub(super) fn run(run: &Run) -> Value {
    json!({
        "id": run.info.metronome_id(),
        "jobId": run.info.spec.id,
        "status": if run.info.started_at.is_some() { "ACTIVE" } else { "STARTING" },
        "createdAt": time(run.info.created_at),
        "completedAt": null,
        "tasks": tasks(run).collect::<Value>(),
    })
}

fn finished_run(run: &Run) -> Value {
    json!({
        "id": run.info.metronome_id(),
        "createdAt": time(run.info.created_at),
        "finishedAt": run.info.ended_at.map(time),
        "tasks": tasks(run).map(|mut task| task["id"].take()).collect::<Value>(),
    })
}

fn tasks(run: &Run) -> impl Iterator<Item = Value> {
    run.attempts().into_iter().filter_map(|attempt| {
        let status = match attempt.state {
            AttemptState::Waiting | AttemptState::Starting => "TASK_STAGING",
            AttemptState::Running | AttemptState::Unreachable | AttemptState::AwaitingReport => {
                "TASK_RUNNING"
            }
            AttemptState::Succeeded => "TASK_FINISHED",
            AttemptState::Failed | AttemptState::Lost => "TASK_FAILED",
            AttemptState::Stopped => "TASK_KILLED",
        };
        Some(json!({
            "id": run.info.task_id(attempt).as_str(), "status": status,
            "startedAt": time(attempt.launched_at?), "completedAt": attempt.ended_at.map(time),
        }))
    })
}

/// Go clients need the zone as digits.
fn time(time: Millis) -> String {
    utc_text(time, "%Y-%m-%dT%H:%M:%S%.3f+0000")
}
