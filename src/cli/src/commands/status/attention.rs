//! What is wrong in a cluster, and won't get better by itself.

use std::time::Duration;

use meros_draft::json::{items, text};
use serde::Serialize;
use serde_json::Value;

use crate::client::api::Api;
use crate::cluster::agents::Agent;
use crate::cluster::statuses::{Kind, Status};
use crate::commands::job;
use crate::output::format::Format;
use crate::output::numbers::ago;
use crate::output::table::Table;
use crate::output::terminal::escape;

/// Of each kind, unless the table is wide.
const SHOWN_MAX: usize = 10;
/// Many clusters have no batch framework, and its port may be filtered.
const BATCH_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Serialize)]
pub(super) struct Problem {
    kind: &'static str,
    name: String,
    state: String,
    detail: String,
}

/// Leaves out what a server doesn't answer, or the caller may not see.
pub(super) async fn find(
    master: &Api,
    agents: &[Agent],
    marathon: Option<&Api>,
    batch: &Api,
) -> Vec<Problem> {
    let masters: Value = master.get("/masters").await.unwrap_or_default();
    let summary: Value = master.get("/state-summary").await.unwrap_or_default();
    let apps = match marathon {
        Some(marathon) => Status::all(marathon).await.unwrap_or_default(),
        None => Vec::new(),
    };
    let jobs = all_jobs(batch).await;
    let mut all = Vec::from_iter(items(&masters["masters"]).filter_map(of_master));
    all.extend(agents.iter().filter_map(of_agent));
    all.extend(items(&summary["frameworks"]).filter_map(of_framework));
    all.extend(apps.iter().filter_map(of_app));
    all.extend(jobs.iter().filter_map(of_job));
    all
}

pub(super) fn print(all: &[Problem], format: Format) {
    let (mut table, mut left_out) =
        (Table::new(&["NEEDS ATTENTION", "KIND", "STATE", "DETAIL"]), 0);
    let mut counts = std::collections::BTreeMap::<&str, usize>::new();
    for it in all {
        let count = counts.entry(it.kind).or_default();
        *count += 1;
        match *count <= SHOWN_MAX || format.is_wide() {
            true => table.row(vec![
                it.name.clone(),
                it.kind.into(),
                it.state.clone(),
                it.detail.clone(),
            ]),
            false => left_out += 1,
        }
    }
    outln!();
    table.print("nothing needs attention");
    if left_out > 0 {
        outln!("and {left_out} more, which `-o wide` lists");
    }
    if !all.is_empty() {
        outln!("`meros why NAME` explains");
    }
}

/// Prints a line for each job of a Compose project that has failed or waits.
pub(crate) async fn print_jobs_of(batch: &Api, project: &str) {
    let prefix = format!("{}.", project.trim_start_matches('/'));
    let jobs = all_jobs(batch).await;
    let own = jobs.iter().filter_map(of_job).filter(|it| it.name.starts_with(&prefix));
    for Problem { name, state, detail, .. } in own {
        outln!("\n{}", escape(&format!("job {name}: {state}, {detail} (see `meros why {name}`)")));
    }
}

async fn all_jobs(batch: &Api) -> Vec<Value> {
    let jobs = tokio::time::timeout(BATCH_TIMEOUT, job::report::all(batch)).await;
    jobs.ok().and_then(Result::ok).unwrap_or_default()
}

fn of_master(master: &Value) -> Option<Problem> {
    let detail = "the leader gets no answer from it".to_owned();
    (master["active"] == false)
        .then(|| problem("master", text(&master["address"]), "silent", detail))
}

fn of_agent(agent: &Agent) -> Option<Problem> {
    let name = if agent.hostname.is_empty() { &agent.id } else { &agent.hostname };
    Some(problem("agent", name, &agent.state().to_string(), agent.trouble()?))
}

fn of_framework(framework: &Value) -> Option<Problem> {
    let detail = "nothing replaces its tasks until it is back".to_owned();
    let name =
        framework["name"].as_str().filter(|it| !it.is_empty()).unwrap_or(text(&framework["id"]));
    (framework["connected"] == false).then(|| problem("framework", name, "disconnected", detail))
}

fn of_app(app: &Status) -> Option<Problem> {
    let mut detail = format!("{} of {} up", app.up, app.wanted);
    if let Some(count @ 1..) = app.restarts {
        detail += &format!(", {count} {}", if count == 1 { "restart" } else { "restarts" });
    }
    if let Some(message) =
        app.last_task_failure["message"].as_str().filter(|_| app.state == "failing")
    {
        detail += &format!("; {message}");
    }
    (app.kind != Kind::Group && app.needs_attention())
        .then(|| problem(app.kind.name(), &app.id, &app.state_with_progress(), detail))
}

/// Somebody has attended to a suspended job, and has seen how a single command ended.
fn of_job(job: &Value) -> Option<Problem> {
    let run = &job["status"]["lastRun"];
    let (number, state) = (&run["id"], text(&run["state"]));
    let detail = match state {
        _ if job["suspended"] == true => return None,
        "failed" if job["deleteAfterSeconds"].is_number() => return None,
        "failed" => {
            format!("run {number}, {}: {}", ago(text(&run["endedAt"])), text(&run["message"]))
        }
        "waiting" => format!("run {number} was created {}", ago(text(&run["createdAt"]))),
        _ => return None,
    };
    Some(problem("job", text(&job["id"]), state, detail))
}

fn problem(kind: &'static str, name: &str, state: &str, detail: String) -> Problem {
    Problem { kind, name: name.to_owned(), state: state.to_owned(), detail }
}
