//! `meros job list`, `history` and `why`.

use meros_api::jobs::{Run, Runs};
use meros_api::workload::Job;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::demand::Demands;
use meros_cli_shared::cluster::jobs;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::listing::Quiet;
use meros_cli_shared::output::table::Table;
use meros_cli_shared::output::terminal::escape;
use serde_json::{Value, json};

use super::{RunName, job_path, text, title};
use crate::task;

const ATTEMPTS_SHOWN: usize = 20;

pub(super) async fn list(
    batch: &Api,
    filter: &str,
    quiet: Quiet,
    format: Format,
) -> Result<(), Failure> {
    let mut jobs = jobs::beginning_with(batch, "").await?;
    jobs.retain(|job| job.id.contains(filter) && namespace::lists(&job.id));
    if format.is_data() {
        format.print(&jobs.into_iter().map(|job| job.json).collect());
        return Ok(());
    }
    let mut table =
        Table::new(&["JOB", "API", "LAST RUN", "SUCCEEDED", "FAILED", "NEXT RUN", "LAST START"])
            .wide(format, &["CPUS", "MEM(MiB)", "COMMAND"]);
    for job in &jobs {
        let (status, mut row) = (job.state(), vec![job.id.to_string(), job.api.to_string()]);
        let (state, started) =
            status.last_run.map_or(("-".to_owned(), None), |run| (run.state, run.started_at));
        row.extend([state, status.successes.to_string(), status.failures.to_string()]);
        row.extend([next_run(job), time(started.as_deref(), format)]);
        row.extend(
            [json!(job.task.cpus), json!(job.task.mem), json!(job.task.cmd)].iter().map(text),
        );
        table.row(row);
    }
    table.print_unless(quiet, "no jobs");
    Ok(())
}

pub(super) async fn history(batch: &Api, job: &str, format: Format) -> Result<(), Failure> {
    let Runs { runs } = batch.get(&(job_path(job) + "/runs?limit=10000")).await?;
    if format.is_data() {
        format.print(&json!(runs));
        return Ok(());
    }
    let mut table = Table::new(&["RUN", "STATE", "TRIGGER", "STARTED", "ENDED", "MESSAGE"])
        .wide(format, &["SUCCEEDED", "FAILED", "SUBMITTER"]);
    for run in runs {
        let [started, ended] = [run.started_at, run.ended_at].map(|at| time(at.as_deref(), format));
        let [succeeded, failed] = [run.succeeded, run.failed].map(|count| count.to_string());
        table.row(vec![
            run.id.to_string(),
            run.state,
            run.trigger,
            started,
            ended,
            run.message,
            succeeded,
            failed,
            run.submitter.unwrap_or_else(|| "-".to_owned()),
        ]);
    }
    table.print("no runs");
    Ok(())
}

/// What [`why`] is made of: the job's status, and the run with its attempts.
pub async fn explanation(batch: &Api, job: &str, run: Option<u64>) -> Result<Value, Failure> {
    let (name, shown) =
        (RunName { job: job.to_owned(), run }, batch.get::<Job>(&job_path(job)).await?);
    let has_run = run.is_some() || shown.state().last_run.is_some();
    let run = if has_run { Some(name.get_of(batch, &shown).await?) } else { None };
    Ok(json!({"id": job, "status": shown.status, "run": run}))
}

/// Explains the run, or the job's last one.
pub async fn why(batch: &Api, master: &Api, job: &str, run: Option<u64>) -> Result<(), Failure> {
    let name = RunName { job: job.to_owned(), run };
    let job: Job = batch.get(&job_path(&name.job)).await?;
    outln!("next run: {}", next_run(&job));
    let status = job.state();
    for (incident, what) in
        [(status.last_skipped, "skipped"), (status.last_undelivered, "notification failed")]
    {
        if let Some(incident) = incident {
            outln!("{what} {}: {}", escape(&incident.at), escape(&incident.why));
        }
    }
    if status.last_run.is_none() && name.run.is_none() {
        return Ok(());
    }
    let run = name.get_of(batch, &job).await?;
    outln!("{} ({}): {}", title(&run), escape(&run.trigger), escape(&run.state));
    let reasons = run.waiting.iter().flatten().chain([&run.message]).filter(|why| !why.is_empty());
    reasons
        .map(|why| escape(why).into_owned())
        .chain((run.completions != 1).then(|| progress(&run)))
        .for_each(|line| outln!("  {line}"));
    if let Some(demand) = &run.demand {
        let demands = Demands::read(master, &demand.framework_id).await.without_quotas();
        let sentences = demands.sentences(&demand.id, |_| false);
        sentences.iter().for_each(|line| outln!("  {}", escape(line)));
    }
    outln!();
    let (failed, others): (Vec<_>, Vec<_>) =
        run.attempts().cloned().partition(|attempt| attempt.state == "failed");
    let mut table = Table::new(&[
        "INDEX", "ATTEMPT", "STATE", "HOST", "STARTED", "ENDED", "CPU", "PEAK", "MESSAGE",
    ]);
    for it in failed.into_iter().chain(others).take(ATTEMPTS_SHOWN) {
        let [started, ended] =
            [it.started_at, it.ended_at].map(|at| time(at.as_deref(), Format::default()));
        let [index, attempt] = [it.index, it.attempt].map(|number| number.to_string());
        let host = it.host.unwrap_or_else(|| "-".to_owned());
        let used = [
            it.cpu_seconds.map(|it| format!("{it:.1}s")),
            it.peak_memory_bytes.map(meros_web::show::bytes),
        ];
        let [cpu, peak] = used.map(|it| it.unwrap_or_else(|| "-".to_owned()));
        table.row(vec![index, attempt, it.state, host, started, ended, cpu, peak, it.message]);
    }
    table.print("no tasks");
    if run.attempts().len() > ATTEMPTS_SHOWN {
        outln!("only {ATTEMPTS_SHOWN} attempts are shown, failed ones first");
    }
    let crashed = run.attempts().rfind(|attempt| attempt.state == "failed");
    if let Some(id) =
        crashed.and_then(|it| it.task_id.as_deref()).filter(|_| run.state != "succeeded")
    {
        task::show::print_quote(id, &task::show::last_lines(master, id).await);
    }
    Ok(())
}

pub(super) fn next_run(job: &Job) -> String {
    let status = job.state();
    let parents = Vec::from_iter(status.waits_for_jobs.iter().map(|it| escape(it)));
    match status.next_run_at {
        _ if *job.suspended => "suspended".into(),
        Some(time) => escape(&time).into_owned(),
        None if parents.is_empty() => "on request".into(),
        None => format!(
            "after {}",
            parents.join(if *job.after.need == "any" { " or " } else { " and " })
        ),
    }
}

pub(super) fn progress(run: &Run) -> String {
    format!(
        "{} of {} succeeded, {} failed, {} running",
        run.succeeded,
        run.completions,
        run.failed,
        run.running.unwrap_or_default()
    )
}

fn time(at: Option<&str>, format: Format) -> String {
    format.time(at.unwrap_or("-"))
}
