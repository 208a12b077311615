//! Follows a run: prints its output or its progress, and why it waits.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use meros_draft::json::items;
use meros_sdk::http::StatusCode;
use serde_json::Value;

use super::{report, run_path, text, title};
use crate::client::api::Api;
use crate::cluster::agents::Agents;
use crate::cluster::tasks::Task;
use crate::commands::logs::{Output, POLL_INTERVAL};
use crate::failure::{EXIT_FAILED, Failure};

/// Shorter waits aren't worth a message.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// How long the framework may be away before a follower gives up.
const OUTAGE_MAX: Duration = Duration::from_secs(60);

/// Waits for the end of `run`, and fails as it does.
pub(super) async fn wait(batch: &Api, master: &Api, run: &Value) -> Result<(), Failure> {
    // A run on every agent begins with none.
    let is_array = run["completions"] != 1;
    let path = format!("{}?attempts={}", run_path(&run["id"]), !is_array);
    let mut logs = Logs::default();
    let (mut reported, mut reported_at, mut has_warned) = (Vec::new(), Instant::now(), false);
    let run = loop {
        let run = read_again(batch, &path).await?;
        // The result matters more than the output.
        if let Err(failure) = logs.print_new(master, &run).await
            && !std::mem::replace(&mut has_warned, true)
        {
            errln!("warning: output may be missing: {failure}");
        }
        if run["endedAt"].is_string() {
            break run;
        }
        if reported_at.elapsed() >= REPORT_INTERVAL {
            let waiting = items(&run["waiting"]).filter(|_| run["running"] == 0);
            let lines: Vec<_> = waiting
                .map(|why| format!("waiting: {}", text(why)))
                .chain(is_array.then(|| report::progress(&run)))
                .collect();
            lines.iter().filter(|line| !reported.contains(*line)).for_each(|line| errln!("{line}"));
            (reported, reported_at) = (lines, Instant::now());
        }
    };
    if is_array {
        errln!("{}", report::progress(&run));
        errln!(
            "`meros job logs {} {} --index N` prints a task's output",
            text(&run["job"]),
            run["id"]
        );
    }
    if run["state"] == "succeeded" {
        return Ok(());
    }
    let code = items(&run["attempts"]).next_back().and_then(exit_code);
    let failure =
        Failure::new(format!("{} {}: {}", title(&run), text(&run["state"]), text(&run["message"])));
    Err(failure.exit_code(code.filter(|code| *code != 0).unwrap_or(EXIT_FAILED)))
}

/// As a shell reports it: 128 plus the number of a signal.
fn exit_code(attempt: &Value) -> Option<u8> {
    let of_signal =
        || Some(128 + i64::from(meros_proto::signals::number(attempt["signal"].as_str()?)?));
    attempt["exitCode"].as_i64().or_else(of_signal)?.try_into().ok()
}

/// Prints the output of one index of `run`.
pub(super) async fn logs(
    batch: &Api,
    master: &Api,
    mut run: Value,
    index: u32,
    follow: bool,
) -> Result<(), Failure> {
    let mut logs = Logs { index, ..Logs::default() };
    logs.print_new(master, &run).await?;
    while follow && run["endedAt"].is_null() {
        run = read_again(batch, &run_path(&run["id"])).await?;
        logs.print_new(master, &run).await?;
    }
    if logs.tasks.is_empty() {
        return Err(Failure::new(format!("{} has no task with index {index}", title(&run)))
            .hint("it hasn't started yet, or is no longer among the last 1,000"));
    }
    Ok(())
}

/// Reads the run as often as its files, which have no notifications. Outlasts a failover.
async fn read_again(batch: &Api, path: &str) -> Result<Value, Failure> {
    let passing =
        [StatusCode::BAD_GATEWAY, StatusCode::SERVICE_UNAVAILABLE, StatusCode::GATEWAY_TIMEOUT];
    let passes = |failure: &Failure| {
        !failure.is_answer() || passing.iter().any(|status| failure.has_status(*status))
    };
    let began = Instant::now();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        match batch.get(path).await {
            Err(failure) if passes(&failure) && began.elapsed() < OUTAGE_MAX => {}
            result => return result,
        }
    }
}

/// Both streams of the attempts of one index.
#[derive(Default)]
struct Logs {
    index: u32,
    /// By task id. Empty once all is printed.
    tasks: BTreeMap<String, Vec<Output>>,
}

impl Logs {
    /// An attempt on a lost agent doesn't hide the later ones.
    async fn print_new(&mut self, master: &Api, run: &Value) -> Result<(), Failure> {
        let mut result = Ok(());
        for attempt in items(&run["attempts"]) {
            if attempt["index"] == self.index && attempt["taskId"].is_string() {
                result = result.and(self.print_attempt(master, attempt).await);
            }
        }
        result
    }

    async fn print_attempt(&mut self, master: &Api, attempt: &Value) -> Result<(), Failure> {
        let id = text(&attempt["taskId"]);
        let is_new = !self.tasks.contains_key(&id);
        let outputs = self.tasks.entry(id.clone()).or_default();
        let has_ended = attempt["endedAt"].is_string();
        if is_new {
            // Missing files are an error only if the task has run.
            let state = if has_ended && attempt["startedAt"].is_string() {
                "TASK_FINISHED"
            } else {
                "TASK_RUNNING"
            };
            let task = || Task {
                id: id.clone(),
                framework_id: text(&attempt["frameworkId"]),
                slave_id: text(&attempt["agentId"]),
                state: state.into(),
                ..Task::default()
            };
            let agents = Agents::of(master).await?;
            outputs
                .push(Output::of(&task(), &agents, "stdout", false)?.copied_to(std::io::stdout()));
            outputs
                .push(Output::of(&task(), &agents, "stderr", false)?.copied_to(std::io::stderr()));
        }
        let mut result = Ok(());
        for output in outputs.iter_mut() {
            result = result.and(output.print_new().await);
        }
        if has_ended {
            outputs.clear();
        }
        result
    }
}
