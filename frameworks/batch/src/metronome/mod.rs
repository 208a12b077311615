//! Metronome's API: `/v1/jobs`, `/v1/queue` and `/v0/scheduled-jobs`.

mod job;
mod secrets;
mod views;

use http::StatusCode;
use meros_batch_core::run::{Parameters, Run};
use meros_batch_core::spec::Dialect::Metronome;
use meros_batch_core::spec::JobSpec;
use meros_batch_core::{Batch, Job, Refusal};
use meros_plugin_api::authz::Action::{CreateRunSpec, DeleteRunSpec, UpdateRunSpec, ViewRunSpec};
use meros_service::http::{ApiError, Reply, render};
use serde_json::{Value, json};

use crate::context::{Context, Failure, Outcome, job_of};
use crate::document;
use job::{MetronomeJob, MetronomeSchedule};
use views::{Embed, JobInfo};

/// Where Metronome's job has the fields of the core's definition. The first match counts.
const PLACES: &[(&str, &str)] = &[
    ("/task/constraints", "/run/placement/constraints"),
    ("/task/fetch", "/run/artifacts"),
    ("/task/docker/volumes", "/run/volumes"),
    ("/task/killGraceSeconds", "/run/taskKillGracePeriodSeconds"),
    ("/task", "/run"),
    ("/retry/withinSeconds", "/run/restart/activeDeadlineSeconds"),
    ("/retry/maxDelaySeconds", "/run/maxLaunchDelay"),
    ("/schedules(0)/startWithinSeconds", "/schedules(0)/startingDeadlineSeconds"),
];

pub(crate) async fn route(cx: Context<'_>, method: &str, path: &[&str]) -> Outcome {
    let body = match (method, path) {
        ("GET", ["v1", "jobs"]) => return list(cx).await,
        ("GET", ["v1", "queue"]) => cx
            .list(Metronome, String::new(), usize::MAX, queued)
            .await?
            .into_iter()
            .flatten()
            .collect(),
        ("POST", ["v1", "jobs"] | ["v0", "scheduled-jobs"]) => create(cx).await?,
        ("GET", ["v1", "jobs", id]) => show(cx, id, Embed::read(cx.request)?).await?,
        ("PUT", ["v1", "jobs", id]) => update(cx, id, false).await?,
        ("PUT", ["v0", "scheduled-jobs", id]) => update(cx, id, true).await?,
        ("DELETE", ["v1", "jobs", id]) => delete(cx, id).await?,
        ("GET", ["v1", "jobs", id, "schedules"]) => {
            show(cx, id, Embed::default()).await?["schedules"].take()
        }
        ("GET", ["v1", "jobs", id, "schedules", name]) => {
            let schedule = show(cx, id, Embed::default()).await?["schedules"].get(0).cloned();
            schedule.filter(|schedule| schedule["id"] == *name).ok_or_else(|| no_schedule(name))?
        }
        ("POST", ["v1", "jobs", id, "schedules"]) => {
            cx.authorize(UpdateRunSpec, id)?;
            replace_schedule(cx, id, None, Some(cx.json()?)).await?
        }
        ("PUT", ["v1", "jobs", id, "schedules", name]) => {
            cx.authorize(UpdateRunSpec, id)?;
            replace_schedule(cx, id, Some(name), Some(body_with_id(cx, name)?)).await?
        }
        ("DELETE", ["v1", "jobs", id, "schedules", name]) => {
            replace_schedule(cx, id, Some(name), None).await?;
            return Ok(Reply::empty(StatusCode::OK));
        }
        ("GET", ["v1", "jobs", id, "runs"]) => {
            show(cx, id, Embed { active_runs: true, ..Embed::default() }).await?["activeRuns"]
                .take()
        }
        ("POST", ["v1", "jobs", id, "runs"]) => {
            cx.with_job(Metronome, UpdateRunSpec, id, start).await?
        }
        ("GET", ["v1", "jobs", id, "runs", run]) => {
            let run = run.to_string();
            cx.with_job(Metronome, ViewRunSpec, id, move |batch, id| {
                active_run(batch, id, &run).map(views::run)
            })
            .await?
        }
        ("POST", ["v1", "jobs", id, "runs", run, "actions", "stop"]) => {
            return stop(cx, id, run.to_string()).await;
        }
        _ => return Err(cx.unknown_route()),
    };
    Ok(Reply::json(if method == "POST" { StatusCode::CREATED } else { StatusCode::OK }, &body))
}

pub(crate) fn error(failure: Failure) -> ApiError {
    match failure {
        Failure::Refused(Refusal::NoJob(id)) => {
            ApiError::Body(StatusCode::NOT_FOUND, json!({"id": id, "message": "Job not found"}))
        }
        Failure::Refused(Refusal::Invalid { path, message }) => match path.as_str() {
            "/after/jobs" => ApiError::unprocessable(message),
            path => {
                let moved =
                    |(from, to): &(&str, &str)| Some(format!("{to}{}", path.strip_prefix(from)?));
                ApiError::invalid(PLACES.iter().find_map(moved).as_deref().unwrap_or(path), message)
            }
        },
        other => other.into(),
    }
}

async fn list(cx: Context<'_>) -> Outcome {
    let embed = Embed::read(cx.request)?;
    // `dcos job list` shows a job as running if it has the key `activeRuns`.
    let read = move |batch: &Batch, job: &Job| {
        JobInfo::of(
            batch,
            job,
            Embed {
                active_runs: embed.active_runs && views::active(batch, job).next().is_some(),
                ..embed
            },
        )
    };
    let jobs = cx.list(Metronome, String::new(), usize::MAX, read).await?;
    Ok(render(move || Ok(Reply::ok(&jobs.iter().map(JobInfo::to_json).collect::<Value>()))).await?)
}

fn queued(batch: &Batch, job: &Job) -> Option<Value> {
    let runs = views::active(batch, job).filter(|run| run.running() == 0);
    let runs: Vec<Value> = runs.map(|run| json!({"runId": run.info.metronome_id()})).collect();
    (!runs.is_empty()).then(|| json!({"jobId": job.spec.id, "runs": runs}))
}

async fn show(cx: Context<'_>, id: &str, embed: Embed) -> Outcome<Value> {
    let info = cx.with_job(Metronome, ViewRunSpec, id, move |batch, id| {
        Ok(JobInfo::of(batch, batch.job(id)?, embed))
    });
    Ok(info.await?.to_json())
}

async fn create(cx: Context<'_>) -> Outcome<Value> {
    cx.names().id.iter().try_for_each(|id| cx.authorize(CreateRunSpec, id))?;
    let mut body = cx.json()?;
    cx.fill_sizes(&cx.names().id.unwrap_or_default(), body.get_mut("run"));
    let (spec, document) = MetronomeJob::read(body)?;
    cx.authorize(CreateRunSpec, &spec.id)?;
    cx.warn_of(&spec, None);
    let plan = move |batch: &Batch| match batch.job(&spec.id) {
        Ok(_) => Err(Refusal::Conflict("Job with this id already exists".into()).into()),
        Err(_) => with_one_trigger(spec),
    };
    let info = cx.store(plan, move |batch, spec| put(batch, spec, &document));
    Ok(info.await?.to_json())
}

async fn update(cx: Context<'_>, id: &str, with_schedules: bool) -> Outcome<Value> {
    cx.authorize(UpdateRunSpec, id)?;
    let mut body = body_with_id(cx, id)?;
    cx.fill_sizes(id, body.get_mut("run"));
    let (mut spec, document) = MetronomeJob::read(body)?;
    cx.warn_of(&spec, None);
    let plan = move |batch: &Batch| {
        let old = &job_of(batch, Metronome, &spec.id)?.spec;
        spec.suspended = old.suspended;
        if !with_schedules {
            (spec.schedules, spec.overlap) = (old.schedules.clone(), old.overlap);
        }
        with_one_trigger(spec)
    };
    let info = cx.store(plan, move |batch, spec| put(batch, spec, &document));
    Ok(info.await?.to_json())
}

fn with_one_trigger(spec: JobSpec) -> Outcome<JobSpec> {
    Refusal::unless(
        spec.schedules.is_empty() || spec.after.jobs.is_empty(),
        "/dependencies",
        "can't be combined with a schedule",
    )?;
    Ok(spec)
}

fn put(batch: &mut Batch, spec: JobSpec, document: &str) -> Outcome<JobInfo> {
    let id = spec.id.clone();
    batch.put_job(spec, document.into())?;
    Ok(JobInfo::of(batch, batch.job(&id)?, Embed::default()))
}

async fn delete(cx: Context<'_>, id: &str) -> Outcome<Value> {
    let stop_runs = cx.request.query.flag("stopCurrentJobRuns", false);
    let info = cx.with_job(Metronome, DeleteRunSpec, id, move |batch, id| {
        let job = batch.job(id)?;
        let is_idle = views::active(batch, job).next().is_none();
        let info = JobInfo::of(batch, job, Embed::default());
        batch.delete_job(id, stop_runs || is_idle)?;
        Ok(info)
    });
    Ok(info.await?.to_json())
}

/// Replaces the schedule named `old` by `new`; a job has one at most. Returns the new one.
async fn replace_schedule(
    cx: Context<'_>,
    id: &str,
    old: Option<&str>,
    new: Option<Value>,
) -> Outcome<Value> {
    let new: Option<MetronomeSchedule> = new.map(document::read).transpose()?;
    cx.authorize(UpdateRunSpec, id)?;
    let (id, old) = (id.to_owned(), old.map(str::to_owned));
    let plan = move |batch: &Batch| {
        let mut spec = JobSpec::clone(&job_of(batch, Metronome, &id)?.spec);
        if spec.schedules.pop().map(|schedule| schedule.id) != old {
            let only_one = Refusal::Conflict("A job can have only one schedule".into());
            return Err(old.as_deref().map_or(only_one.into(), no_schedule));
        }
        new.map_or(Ok(()), |new| new.add_to(&mut spec))?;
        with_one_trigger(spec)
    };
    let info = cx.store(plan, |batch, spec| {
        let document = batch.job(&spec.id)?.document.clone();
        put(batch, spec, &document)
    });
    let info = info.await.map_err(within_schedule)?;
    Ok(info.to_json()["schedules"].get(0).cloned().unwrap_or_default())
}

/// For requests whose body is the schedule alone.
fn within_schedule(failure: Failure) -> Failure {
    let Failure::Refused(Refusal::Invalid { path, message }) = failure else { return failure };
    let path = match path.strip_prefix("/schedules(0)") {
        Some("/startWithinSeconds") => "/startingDeadlineSeconds",
        Some(field) => field,
        None => &path,
    };
    Refusal::invalid(path, &message).into()
}

fn start(batch: &mut Batch, id: &str) -> Outcome<Value> {
    let (run, _) = batch.start_run(id, Parameters::default())?;
    let mut run = views::run(batch.run(run)?);
    run["status"] = json!("INITIAL");
    Ok(run)
}

async fn stop(cx: Context<'_>, id: &str, run: String) -> Outcome {
    cx.with_job(Metronome, UpdateRunSpec, id, move |batch, id| {
        let run = active_run(batch, id, &run)?;
        let reply = Reply::ok(&views::run(run));
        batch.stop_run(run.info.id);
        Ok(reply)
    })
    .await
}

fn active_run<'a>(batch: &'a Batch, job: &str, id: &str) -> Outcome<&'a Run> {
    views::active(batch, batch.job(job)?).find(|run| run.info.metronome_id() == id).ok_or_else(
        || {
            let body = json!({"jobSpec": job, "id": id, "message": "Job Run not found"});
            ApiError::Body(StatusCode::NOT_FOUND, body).into()
        },
    )
}

/// The id in the path wins over the body's.
fn body_with_id(cx: Context<'_>, id: &str) -> Outcome<Value> {
    let mut body = cx.json()?;
    if body.is_object() {
        body["id"] = json!(id);
    }
    Ok(body)
}

fn no_schedule(id: &str) -> Failure {
    ApiError::Body(StatusCode::NOT_FOUND, json!({"id": id, "message": "Schedule not found"})).into()
}
