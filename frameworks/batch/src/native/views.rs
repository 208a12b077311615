//! Jobs and runs in the native API. A view is copied on the core's thread and rendered elsewhere.

use meros_api::jobs;
use meros_batch_core::calendar::iso_text;
use meros_batch_core::run::{Attempt, Run, RunInfo, RunResult, RunState};
use meros_batch_core::{Batch, Job, Millis};
use meros_proto::ids::FrameworkId;
use meros_proto::v1::task_status::Reason;
use serde::Serialize;
use serde_json::{Value, json};

use crate::document::tidy;
use crate::waiting::Waiting;

pub(super) struct JobView {
    job: Job,
    last_run: Option<RunInfo>,
    previous_run: Option<RunInfo>,
}

impl JobView {
    pub(super) fn of(batch: &Batch, job: &Job) -> Self {
        let latest = job.active.last().into_iter().chain(job.history.back());
        let mut latest = latest.filter_map(|id| Some(batch.run(*id).ok()?.info.clone()));
        Self { job: job.clone(), last_run: latest.next(), previous_run: latest.next() }
    }

    pub(super) fn to_json(&self) -> Value {
        let Job { spec, state, active, .. } = &self.job;
        let incident =
            |(at, why): &(Millis, String)| jobs::Incident { at: iso_text(*at), why: why.clone() };
        let mut job = json!(spec);
        job["status"] = json!(jobs::JobStatus {
            active_runs: active.iter().copied().collect(),
            last_run: self.last_run.as_ref().map(run),
            previous_run: self.previous_run.as_ref().map(run),
            next_run_at: self.job.next_run().map(iso_text),
            waits_for_jobs: state.arrivals.awaited(&spec.after).into_iter().cloned().collect(),
            last_skipped: state.last_skipped.as_ref().map(incident),
            last_undelivered: state.last_undelivered.as_ref().map(incident),
            successes: state.successes,
            failures: state.failures
        });
        tidy(job)
    }
}

pub(super) struct RunView {
    pub(super) info: RunInfo,
    running: usize,
    pub(super) waiting: Waiting,
    demand: Option<(FrameworkId, String)>,
    attempts: Option<Vec<Attempt>>,
}

impl RunView {
    pub(super) fn of(batch: &Batch, run: &Run, with_attempts: bool) -> Self {
        Self {
            info: run.info.clone(),
            running: run.running(),
            waiting: Waiting::of(batch, run),
            demand: batch.framework().cloned().zip(batch.demand_of(run.info.id)),
            attempts: with_attempts.then(|| run.attempts().into_iter().cloned().collect()),
        }
    }

    pub(super) fn render(&self) -> jobs::Run {
        let demand = self
            .demand
            .clone()
            .map(|(framework, id)| jobs::Demand { framework_id: framework.to_string(), id });
        let attempts = self
            .attempts
            .as_ref()
            .map(|all| all.iter().map(|it| attempt(&self.info, it)).collect());
        let (running, waiting) = (Some(self.running), Some(self.waiting.lines()));
        let reasons = self.waiting.reasons.iter().cloned().map(Into::into).collect();
        let spec = &self.info.spec;
        let definition = Some(jobs::RunDefinition {
            labels: spec.labels.clone(),
            cpus: spec.task.cpus,
            mem: spec.task.mem,
            gpus: spec.task.gpus,
            time_limit_seconds: spec.task.time_limit_seconds,
            parallelism: spec.parallelism,
        });
        jobs::Run { running, waiting, reasons, demand, attempts, definition, ..run(&self.info) }
    }
}

pub(crate) fn run(run: &RunInfo) -> jobs::Run {
    jobs::Run {
        id: run.id,
        job: run.spec.id.clone(),
        state: state(run).to_owned(),
        message: run.message.clone(),
        trigger: name_of(run.trigger),
        round: run.round.origins().clone(),
        args: run.parameters.args.clone(),
        submitter: run.submitter.as_deref().map(str::to_owned),
        scheduled_at: iso_text(run.scheduled_at),
        created_at: iso_text(run.created_at),
        started_at: run.started_at.map(iso_text),
        ended_at: run.ended_at.map(iso_text),
        completions: run.completions(),
        succeeded: run.succeeded,
        failed: run.failed,
        gang: run.spec.gang.is_some(),
        after: run.parameters.after.iter().map(|it| it.run).collect(),
        stopped_indexes: run.stopped.iter().copied().collect(),
        ..jobs::Run::default()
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

fn attempt(run: &RunInfo, attempt: &Attempt) -> jobs::Attempt {
    let place = attempt.place.as_ref();
    let out_of_memory =
        attempt.reason.as_deref() == Some(Reason::ContainerLimitationMemory.as_str_name());
    jobs::Attempt {
        index: attempt.index,
        attempt: attempt.number,
        state: name_of(attempt.state),
        task_id: place.map(|_| run.task_id(attempt).to_string()),
        framework_id: place.map(|place| place.framework.to_string()),
        agent_id: place
            .map(|place| &place.agent)
            .or(attempt.pinned_to.as_ref())
            .map(ToString::to_string),
        host: place.map(|place| place.host.clone()),
        launched_at: attempt.launched_at.map(iso_text),
        started_at: attempt.started_at.map(iso_text),
        ended_at: attempt.ended_at.map(iso_text),
        exit_code: attempt.exit_code(),
        signal: attempt.signal().map(str::to_owned),
        out_of_memory,
        reason: attempt.reason.clone(),
        message: attempt.message.clone(),
        cpu_seconds: attempt.cpu_seconds,
        peak_memory_bytes: attempt.peak_memory_bytes,
        gpu_seconds: (attempt.launched_at.zip(attempt.ended_at).filter(|_| run.spec.task.gpus > 0))
            .map(|(from, to)| (to - from) as f64 / 1e3 * f64::from(run.spec.task.gpus)),
        outputs: attempt.outputs.clone(),
        logs: attempt.logs.clone(),
    }
}

fn name_of(variant: impl Serialize) -> String {
    json!(variant).as_str().unwrap_or_default().to_owned()
}
