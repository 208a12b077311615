//! Runs and removes the jobs of a project.

use std::collections::BTreeSet;
use std::time::Duration;

use meros_api::jobs::{Attempt, Run};
use meros_api::workload::Job;
use meros_cli_apps::app::change::Change;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::outage::outlast;
use meros_cli_shared::client::streams::Events;
use meros_cli_shared::cluster::tasks::Task;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::terminal::escape;
use meros_cli_tasks::job::{job_path, run_path};
use meros_cli_tasks::logs;
use meros_compose::plan::{NextRun, Store, Wait, service_of};
use meros_proto::spans;
use meros_sdk::http::{Method, StatusCode};
use serde_json::json;
use tokio::time::{Instant, timeout};

/// How often a run is read without an event, for the reasons why it waits.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a job that may never end is watched once it runs.
const PATIENCE: Duration = Duration::from_secs(10);
const QUOTED_LINES: usize = 30;

pub(super) struct Runner<'a> {
    pub(super) batch: &'a Api,
    pub(super) change: &'a Change,
}

impl Runner<'_> {
    /// Returns the stored job with its state.
    pub(super) async fn store(&self, definition: &Job, store: Store<'_>) -> Result<Job, Failure> {
        match store {
            Store::Keep(old) => return Ok(old.clone()),
            Store::Replace(old) => self.remove(old, Wait::UntilEnd).await?,
            Store::Create => {}
        }
        self.batch.call(Method::PUT, &job_path(&definition.id), Some(&json!(definition))).await?;
        Ok(definition.clone())
    }

    /// Runs a job, unless its last run has succeeded or still goes on.
    pub(super) async fn complete(&self, job: &Job, wait: Wait) -> Result<(), Failure> {
        match NextRun::of(job) {
            NextRun::None => {
                self.say(job, "succeeded earlier");
                Ok(())
            }
            NextRun::Await(last) => self.watch(job, &last, wait).await,
            NextRun::Start => self.run(job, wait).await,
        }
    }

    /// Runs a job once more.
    pub(super) async fn run(&self, job: &Job, wait: Wait) -> Result<(), Failure> {
        self.stop(job).await?;
        // Two commands at once get the same run.
        let last = job.state().last_run.map(|run| run.id);
        let token = json!({"token": format!("after-{}", json!(last))});
        let path = job_path(&job.id) + "/runs";
        let run = self.batch.post(&path, Some(&token)).await?;
        self.watch(job, &run, wait).await
    }

    pub(super) async fn remove(&self, job: &Job, wait: Wait) -> Result<(), Failure> {
        if wait != Wait::Not {
            self.stop(job).await?;
        }
        let path = job_path(&job.id) + "?force=true";
        match self.batch.call(Method::DELETE, &path, None).await {
            Err(failure) if !failure.has_status(StatusCode::NOT_FOUND) => Err(failure),
            _ => Ok(()),
        }
    }

    pub(super) async fn stop(&self, job: &Job) -> Result<(), Failure> {
        if let Some(last) = job.state().last_run.filter(|it| it.ended_at.is_none()) {
            self.batch.call(Method::POST, &(run_path(last.id) + "/stop"), None).await?;
            self.follow(job, &last, Wait::UntilEnd).await?;
        }
        Ok(())
    }

    async fn watch(&self, job: &Job, run: &Run, wait: Wait) -> Result<(), Failure> {
        self.say(job, &format!("runs as {}/{}", job.id, run.id));
        if wait == Wait::Not {
            return Ok(());
        }
        let (run, service) = (self.follow(job, run, wait).await?, name(job));
        if run.ended_at.is_none() {
            errln!(
                "warning: {service} is a job and still runs; --wait waits for its end. If it is a server, declare a \
                 port or remove its restart policy: the name of a job doesn't resolve"
            );
        } else if run.state == "succeeded" {
            self.say(job, "succeeded");
        } else {
            let (state, why, output) =
                (run.state.as_str(), run.message.as_str(), self.output(&run).await);
            return Err(Failure::new(format!("{service} {state}: {}{output}", escape(why))).hint(format!(
                "`meros compose logs {service}` prints all its output, and the next `up` runs it again"
            )));
        }
        Ok(())
    }

    /// Returns the run once it has ended, or has run for as long as `wait` says.
    async fn follow(&self, job: &Job, run: &Run, wait: Wait) -> Result<Run, Failure> {
        let mut events = self.batch.events("/v1/batch/events").await.map(Events::new);
        let (began, mut started, mut printed) = (Instant::now(), None, BTreeSet::new());
        loop {
            let run = outlast(async || self.batch.get::<Run>(&run_path(run.id)).await).await?;
            let has_run_long = run.state == "running"
                && started.get_or_insert_with(Instant::now).elapsed() >= PATIENCE;
            if run.ended_at.is_some() || wait == Wait::Briefly && has_run_long {
                return Ok(run);
            }
            if let Some(limit) = self.change.timeout().filter(|limit| began.elapsed() >= *limit) {
                let what = format!("{} hasn't ended after {}", name(job), spans::text(limit));
                return Err(Failure::new(what).hint("it goes on, and the next `up` waits for it"));
            }
            for why in run.obstacles().iter().filter(|_| began.elapsed() >= LOOK_INTERVAL) {
                if printed.insert(why.to_owned()) {
                    self.say(job, &format!("waits: {}", escape(why)));
                }
            }
            _ = timeout(LOOK_INTERVAL, next_event(&mut events, job)).await;
        }
    }

    /// The last lines of the attempt that failed last, each after a line break.
    async fn output(&self, run: &Run) -> String {
        let has_failed = |it: &&Attempt| it.task_id.is_some() && it.exit_code != Some(0);
        let Some(attempt) = run.attempts().rfind(has_failed) else { return String::new() };
        let task = Task {
            id: attempt.task_id.clone().unwrap_or_default(),
            framework_id: attempt.framework_id.clone().unwrap_or_default(),
            slave_id: attempt.agent_id.clone().unwrap_or_default(),
            state: "TASK_FAILED".to_owned(),
            ..Task::default()
        };
        let lines = logs::last_lines(
            &Api::master(&self.change.cluster.master),
            (&task).into(),
            QUOTED_LINES,
        )
        .await;
        // The result matters more than the output.
        lines.unwrap_or_default().iter().flat_map(|line| ["\n  | ", line]).collect()
    }

    fn say(&self, job: &Job, what: &str) {
        if !self.change.is_silent() {
            outln!("{} {what}", name(job));
        }
    }
}

/// Returns when a run of `job` has changed. Without a stream it never does.
async fn next_event(events: &mut Option<Events>, job: &Job) {
    while let Some(stream) = events {
        match stream.next().await {
            Ok(Some(event)) if event["job"] == *job.id => return,
            Ok(Some(_)) => {}
            Ok(None) | Err(_) => *events = None,
        }
    }
    std::future::pending::<()>().await;
}

fn name(job: &Job) -> String {
    escape(service_of(&job.labels).unwrap_or_default()).into_owned()
}
