//! `meros job list`, `history` and `why`.

use meros_draft::json::items;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::{RunName, job_path, text, title};
use crate::client::api::Api;
use crate::cluster::demand::Demands;
use crate::commands::task;
use crate::failure::Failure;
use crate::output::format::Format;
use crate::output::listing::Quiet;
use crate::output::table::Table;
use crate::output::terminal::escape;

const ATTEMPTS_SHOWN: usize = 20;

pub(super) async fn list(
    batch: &Api,
    filter: &str,
    quiet: Quiet,
    format: Format,
) -> Result<(), Failure> {
    let mut jobs = all(batch).await?;
    jobs.retain(|job| text(&job["id"]).contains(filter));
    if format.is_data() {
        format.print(&jobs.into());
        return Ok(());
    }
    let mut table =
        Table::new(&["JOB", "API", "LAST RUN", "SUCCEEDED", "FAILED", "NEXT RUN", "LAST START"])
            .wide(format, &["CPUS", "MEM(MiB)", "COMMAND"]);
    for job in &jobs {
        let (status, mut row) = (&job["status"], cells(job, &["id", "api"]));
        row.push(text(&status["lastRun"]["state"]));
        row.extend(cells(status, &["successes", "failures"]));
        row.extend([next_run(job), format.time(&text(&status["lastRun"]["startedAt"]))]);
        row.extend(cells(&job["task"], &["cpus", "mem", "cmd"]));
        table.row(row);
    }
    table.print_unless(quiet, "no jobs");
    Ok(())
}

pub(crate) async fn all(batch: &Api) -> Result<Vec<Value>, Failure> {
    let (mut jobs, mut next) = (Vec::new(), Some(String::new()));
    while let Some(after) = next {
        let page = page_after(batch, &after).await?;
        jobs.extend(items(&page["jobs"]).cloned());
        next = page["next"].as_str().map(str::to_owned);
    }
    Ok(jobs)
}

pub(super) async fn page_after(batch: &Api, id: &str) -> Result<Value, Failure> {
    batch
        .get(&format!(
            "/v1/batch/jobs?limit=1000&after={}",
            utf8_percent_encode(id, NON_ALPHANUMERIC)
        ))
        .await
}

pub(super) async fn history(batch: &Api, job: &str, format: Format) -> Result<(), Failure> {
    let answer: Value = batch.get(&(job_path(job) + "/runs?limit=10000")).await?;
    let row = |run: &Value| {
        let (before, after) = (["id", "state", "trigger"], ["message", "succeeded", "failed"]);
        [cells(run, &before), times(run, format), cells(run, &after)].concat()
    };
    print(
        items(&answer["runs"]).as_slice(),
        format,
        Table::new(&["RUN", "STATE", "TRIGGER", "STARTED", "ENDED", "MESSAGE"])
            .wide(format, &["SUCCEEDED", "FAILED"]),
        &row,
        "no runs",
    );
    Ok(())
}

/// What [`why`] is made of: the job's status, and the run with its attempts.
pub(crate) async fn explanation(
    batch: &Api,
    job: &str,
    run: Option<u64>,
) -> Result<Value, Failure> {
    let (name, shown) =
        (RunName { job: job.to_owned(), run }, batch.get::<Value>(&job_path(job)).await?);
    let has_run = run.is_some() || !shown["status"]["lastRun"].is_null();
    let run = if has_run { name.get_of(batch, &shown).await? } else { Value::Null };
    Ok(serde_json::json!({"id": job, "status": shown["status"], "run": run}))
}

/// Explains the run, or the job's last one.
pub(crate) async fn why(
    batch: &Api,
    master: &Api,
    job: &str,
    run: Option<u64>,
) -> Result<(), Failure> {
    let name = RunName { job: job.to_owned(), run };
    let job: Value = batch.get(&job_path(&name.job)).await?;
    outln!("next run: {}", next_run(&job));
    for (key, what) in [("lastSkipped", "skipped"), ("lastUndelivered", "notification failed")] {
        if let Some(incident) = job["status"].get(key) {
            outln!("{what} {}: {}", text(&incident["at"]), text(&incident["why"]));
        }
    }
    if job["status"]["lastRun"].is_null() && name.run.is_none() {
        return Ok(());
    }
    let run = name.get_of(batch, &job).await?;
    outln!("{} ({}): {}", title(&run), text(&run["trigger"]), text(&run["state"]));
    let reasons = items(&run["waiting"]).chain([&run["message"]]).filter(|why| *why != "");
    reasons
        .map(text)
        .chain((run["completions"] != 1).then(|| progress(&run)))
        .for_each(|line| outln!("  {line}"));
    if let Some(framework) = run["demand"]["frameworkId"].as_str() {
        let demands = Demands::read(master, framework).await;
        let sentences = demands.sentences(&text(&run["demand"]["id"]), |_| false);
        sentences.iter().for_each(|line| outln!("  {}", escape(line)));
    }
    outln!();
    let (failed, others): (Vec<_>, Vec<_>) =
        items(&run["attempts"]).cloned().partition(|attempt| attempt["state"] == "failed");
    let shown: Vec<_> = failed.into_iter().chain(others).take(ATTEMPTS_SHOWN).collect();
    let row = |attempt: &Value| {
        let place = cells(attempt, &["index", "attempt", "state", "host"]);
        [place, times(attempt, Format::default()), cells(attempt, &["message"])].concat()
    };
    print(
        &shown,
        Format::default(),
        Table::new(&["INDEX", "ATTEMPT", "STATE", "HOST", "STARTED", "ENDED", "MESSAGE"]),
        &row,
        "no tasks",
    );
    if items(&run["attempts"]).len() > ATTEMPTS_SHOWN {
        outln!("only {ATTEMPTS_SHOWN} attempts are shown, failed ones first");
    }
    let crashed = items(&run["attempts"]).rfind(|attempt| attempt["state"] == "failed");
    if let Some(id) =
        crashed.and_then(|it| it["taskId"].as_str()).filter(|_| run["state"] != "succeeded")
    {
        task::show::print_quote(id, &task::show::last_lines(master, id).await);
    }
    Ok(())
}

pub(super) fn next_run(job: &Value) -> String {
    let parents: Vec<String> = items(&job["status"]["waitsForJobs"]).map(text).collect();
    match job["status"].get("nextRunAt") {
        _ if job["suspended"] == true => "suspended".into(),
        Some(time) => text(time),
        None if parents.is_empty() => "on request".into(),
        None => format!(
            "after {}",
            parents.join(if job["after"]["need"] == "any" { " or " } else { " and " })
        ),
    }
}

pub(super) fn progress(run: &Value) -> String {
    format!(
        "{} of {} succeeded, {} failed, {} running",
        run["succeeded"], run["completions"], run["failed"], run["running"]
    )
}

/// When a run or an attempt started and ended.
fn times(object: &Value, format: Format) -> Vec<String> {
    ["startedAt", "endedAt"].map(|key| format.time(&text(&object[key]))).into()
}

fn cells(object: &Value, keys: &[&str]) -> Vec<String> {
    keys.iter().map(|key| text(&object[key])).collect()
}

fn print(
    objects: &[Value],
    format: Format,
    mut table: Table,
    row: &dyn Fn(&Value) -> Vec<String>,
    none: &str,
) {
    if format.is_data() {
        return format.print(&objects.into());
    }
    objects.iter().for_each(|object| table.row(row(object)));
    table.print(none);
}
