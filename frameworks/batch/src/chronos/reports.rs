//! Chronos's lists, graphs and statistics. Run times come from the runs in a job's history.

use http::StatusCode;
use meros_batch_core::calendar::utc_text;
use meros_batch_core::run::{Attempt, AttemptState, Run, RunResult};
use meros_batch_core::spec::Dialect::Chronos;
use meros_batch_core::{Batch, Job, Millis};
use meros_plugin_api::authz::Action::ViewRunSpec;
use meros_service::http::{Reply, render};
use serde_json::{Value, json};

use super::Version;
use super::job::view;
use crate::context::{Context, Outcome};
use crate::document::tidy;

const QUANTILES: [(&str, f64); 5] = [
    ("median", 0.5),
    ("75thPercentile", 0.75),
    ("95thPercentile", 0.95),
    ("98thPercentile", 0.98),
    ("99thPercentile", 0.99),
];

pub(super) async fn route(cx: Context<'_>, version: Version, path: &[&str]) -> Outcome {
    let show: fn(&[Entry], Version) -> Reply = match path {
        ["jobs"] => list,
        ["jobs", "summary"] => summary,
        ["graph", "csv"] => |entries, _| csv(entries),
        ["graph", "dot"] => |entries, _| dot(entries),
        ["jobs", "search"] => return search(cx, version).await,
        ["job", "stat", name] => {
            let limit = cx.api.config.chronos.job_history_limit;
            let stat = cx
                .with_job(Chronos, ViewRunSpec, name, move |batch, id| job_stat(batch, id, limit));
            return Ok(Reply::ok(&stat.await?));
        }
        ["stats", figure] if histogram(Vec::new()).get(figure).is_some() => {
            return stats(cx, figure).await;
        }
        _ => return Err(cx.unknown_route()),
    };
    let entries = cx.list(Chronos, String::new(), usize::MAX, Entry::of).await?;
    Ok(render(move || Ok(show(&entries, version))).await?)
}

struct Entry {
    job: Job,
    status: &'static str,
    state: String,
}

impl Entry {
    fn of(batch: &Batch, job: &Job) -> Self {
        let state = match job
            .active
            .iter()
            .flat_map(|id| batch.run(*id))
            .map(Run::running)
            .sum::<usize>()
        {
            0 if job.active.is_empty() => "idle".into(),
            0 => "queued".into(),
            count => format!("{count} running"),
        };
        let status = match (job.state.last_success, job.state.last_failure) {
            (None, None) => "fresh",
            (success, failure) if success > failure => "success",
            _ => "failure",
        };
        Self { job: job.clone(), status, state }
    }
}

/// Only here `uris` and `fetch` both show all files.
fn list(entries: &[Entry], version: Version) -> Reply {
    let jobs = entries.iter().map(|entry| {
        let mut job = view(&entry.job, version);
        let items = |key: &str| job[key].as_array().into_iter().flatten().cloned();
        let entry = |uri| json!({"uri": uri, "executable": false, "cache": false, "extract": true});
        let fetch: Vec<Value> = items("fetch").chain(items("uris").map(entry)).collect();
        job["uris"] = fetch.iter().map(|entry| entry["uri"].clone()).collect();
        job["fetch"] = fetch.into();
        job
    });
    Reply::ok(&jobs.collect::<Value>())
}

fn summary(entries: &[Entry], version: Version) -> Reply {
    let jobs = entries.iter().map(|Entry { job, status, state }| {
        let view = view(job, version);
        json!({
            "name": job.spec.id, "status": status, "state": state, "parents": job.spec.after.jobs,
            "schedule": view["schedule"].as_str().unwrap_or_default(), "disabled": view["disabled"],
        })
    });
    Reply::ok(&json!({"jobs": jobs.collect::<Value>()}))
}

/// Parent and child. Names have no quotes or commas, so they need no escaping.
fn edges(entries: &[Entry]) -> impl Iterator<Item = (&String, &String)> {
    entries.iter().flat_map(|entry| {
        entry.job.spec.after.jobs.iter().map(|parent| (parent, &entry.job.spec.id))
    })
}

fn csv(entries: &[Entry]) -> Reply {
    let nodes =
        entries.iter().map(|it| format!("node,{},{},{}\n", it.job.spec.id, it.status, it.state));
    let links = edges(entries).map(|(parent, child)| format!("link,{parent},{child}\n"));
    Reply::typed(StatusCode::OK, "text/plain", nodes.chain(links).collect::<String>())
}

fn dot(entries: &[Entry]) -> Reply {
    let nodes = entries.iter().map(|entry| format!("  \"{}\";\n", entry.job.spec.id));
    let links = edges(entries).map(|(parent, child)| format!("  \"{parent}\" -> \"{child}\";\n"));
    Reply::typed(
        StatusCode::OK,
        "text/plain",
        format!("digraph G {{\n{}}}\n", nodes.chain(links).collect::<String>()),
    )
}

async fn search(cx: Context<'_>, version: Version) -> Outcome {
    let [name, command, any] =
        ["name", "command", "any"].map(|key| cx.request.query.filled(key).map(str::to_lowercase));
    let (offset, limit) = (cx.number("offset", 0)?, cx.number("limit", 10)?);
    let matches = |job: &&Job| {
        let in_name = |part: &String| job.spec.id.to_lowercase().contains(part);
        let in_command =
            |part: &String| job.spec.task.cmd.iter().any(|cmd| cmd.to_lowercase().contains(part));
        let has_only_any = any.is_some() && name.is_none() && command.is_none();
        (!has_only_any && name.iter().all(in_name) && command.iter().all(in_command))
            || any.iter().any(|part| in_name(part) || in_command(part))
    };
    let jobs = cx.list(Chronos, String::new(), usize::MAX, |_, job| job.clone()).await?;
    Ok(Reply::ok(
        &jobs
            .iter()
            .filter(matches)
            .skip(offset)
            .take(limit)
            .map(|job| view(job, version))
            .collect::<Value>(),
    ))
}

/// One figure of all jobs in seconds, the slowest first.
async fn stats(cx: Context<'_>, figure: &str) -> Outcome {
    let jobs = cx
        .list(Chronos, String::new(), usize::MAX, |batch, job| {
            (job.spec.id.clone(), run_times(batch, job))
        })
        .await?;
    let unit = if figure == "count" { 1.0 } else { 1e3 };
    let mut jobs: Vec<_> = jobs
        .into_iter()
        .map(|(name, times)| (name, histogram(times)[figure].as_f64().unwrap_or_default() / unit))
        .collect();
    jobs.sort_unstable_by(|a, b| b.1.total_cmp(&a.1).then(a.0.cmp(&b.0)));
    Ok(Reply::ok(
        &jobs
            .iter()
            .map(|(name, time)| json!({"jobNameLabel": name, "time": time}))
            .collect::<Value>(),
    ))
}

fn job_stat(batch: &Batch, id: &str, limit: usize) -> Outcome<Value> {
    let job = batch.job(id)?;
    let runs = job.history.iter().chain(&job.active).rev().flat_map(|id| batch.run(*id));
    let tasks = runs.flat_map(|run| {
        run.attempts().into_iter().rev().filter_map(|attempt| task_stat(run, attempt))
    });
    let tasks: Value = tasks.take(limit).collect();
    Ok(json!({"histogram": histogram(run_times(batch, job)), "taskStatHistory": tasks}))
}

fn task_stat(run: &Run, attempt: &Attempt) -> Option<Value> {
    let time = |time: Option<Millis>| {
        time.map_or("N/A".into(), |time| utc_text(time, "%m/%d/%y %H:%M:%S"))
    };
    let duration =
        match attempt.ended_at.zip(attempt.launched_at).map(|(end, start)| (end - start) / 1_000) {
            None => "N/A".into(),
            Some(s @ ..60) => format!("{s}s"),
            Some(s @ 60..3_600) => format!("{}m{}s", s / 60, s % 60),
            Some(s) => format!("{}h{}m{}s", s / 3_600, s / 60 % 60, s % 60),
        };
    let status = match attempt.state {
        AttemptState::Succeeded => "Success",
        _ if attempt.ended_at.is_some() => "Fail",
        _ => "Running",
    };
    Some(tidy(json!({
        "numElementsProcessed": attempt.processed,
        "taskId": run.info.task_id(attempt).as_str(), "jobName": run.info.spec.id,
        "slaveId": attempt.place.as_ref()?.agent, "status": status, "duration": duration,
        "startTime": time(attempt.launched_at), "endTime": time(attempt.ended_at),
    })))
}

fn run_times(batch: &Batch, job: &Job) -> Vec<Millis> {
    let runs = job.history.iter().flat_map(|id| batch.run(*id)).map(|run| &run.info);
    runs.filter(|run| run.result == Some(RunResult::Succeeded))
        .filter_map(|run| Some(run.ended_at? - run.started_at?))
        .collect()
}

fn histogram(mut times: Vec<Millis>) -> Value {
    times.sort_unstable();
    let mean = times.iter().sum::<Millis>() as f64 / times.len().max(1) as f64;
    let mut histogram = json!({"count": times.len(), "mean": mean});
    for (name, share) in QUANTILES {
        histogram[name] = times
            .get((times.len() as f64 * share) as usize)
            .map_or(0.0, |time| *time as f64)
            .into();
    }
    histogram
}
