//! Follows a run: prints its output or its progress, and why it waits.

use std::collections::{BTreeSet, HashSet};
use std::time::{Duration, Instant};

use meros_api::jobs::{Attempt, Run};
use meros_api::workload::Job;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::outage::outlast;
use meros_cli_shared::cluster::pulls::Pulls;
use meros_cli_shared::failure::{EXIT_FAILED, Failure};
use meros_cli_shared::output::terminal::escape;
use meros_cli_shared::output::watch::next_change;
use meros_sdk::http::Streaming;

use super::{job_path, report, run_path, title};
use crate::logs::{Followers, Lines, Output, POLL_INTERVAL, Source, Style, TaskKey};

/// Shorter waits aren't worth a message.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Waits for the end of `run`, and fails as it does.
pub(super) async fn wait(batch: &Api, master: &Api, run: &Run) -> Result<(), Failure> {
    // A run on every agent begins with none.
    let is_array = run.completions != 1 && !run.gang;
    let path = format!("{}?attempts={}", run_path(run.id), !is_array);
    let mut versions = RunVersions { batch, path, changes: None };
    let mut attempts = Attempts::new(master, 0, Lines::beside_work());
    let (mut reported, mut reported_at, mut has_news) = (Vec::new(), Instant::now(), true);
    let (mut pulls, mut job) = (Pulls::new(&master.address()), None);
    let run = loop {
        let next = attempts.during(versions.next(has_news.then_some(REPORT_INTERVAL)));
        let run = pulls.during(next, |line| errln!("{line}")).await?;
        attempts.update(&run).await;
        if run.ended_at.is_some() {
            break run;
        }
        follow_pulls(batch, &run, &mut job, &mut pulls).await;
        let waiting = run.obstacles().iter();
        let lines: Vec<_> = waiting
            .map(|why| format!("waiting: {}", escape(why)))
            .chain(is_array.then(|| report::progress(&run)))
            .collect();
        if reported_at.elapsed() >= REPORT_INTERVAL {
            lines.iter().filter(|line| !reported.contains(*line)).for_each(|line| errln!("{line}"));
            (reported, reported_at) = (lines.clone(), Instant::now());
        }
        // The reasons for a wait may change without an event.
        has_news = lines != reported || run.running == Some(0);
    };
    // The result matters more than the output.
    if let Err(failure) = attempts.followers.finish().await {
        errln!("warning: output may be missing: {failure}");
    }
    if is_array {
        errln!("{}", report::progress(&run));
    }
    if is_array || (run.gang && run.state == "failed") {
        errln!("`meros job logs {} {} --index N` prints a task's output", escape(&run.job), run.id);
    }
    result_of(&run)
}

/// Prints nothing. The result has the attempts.
pub(super) async fn until_ended(batch: &Api, id: u64) -> Result<Run, Failure> {
    let mut versions = RunVersions { batch, path: run_path(id) + "?attempts=false", changes: None };
    while versions.next(None).await?.ended_at.is_none() {}
    outlast(async || batch.get(&run_path(id)).await).await
}

/// Waits until its only task runs, and says why it doesn't.
pub(super) async fn until_running(batch: &Api, run: &Run) -> Result<(), Failure> {
    let mut versions = RunVersions { batch, path: run_path(run.id), changes: None };
    let (began, mut reported) = (Instant::now(), Vec::new());
    loop {
        let run = versions.next(Some(REPORT_INTERVAL)).await?;
        if run.ended_at.is_some() {
            return result_of(&run);
        }
        if run.attempts().any(|it| it.state == "running") {
            return Ok(());
        }
        if began.elapsed() >= REPORT_INTERVAL && run.obstacles() != reported {
            reported = run.obstacles().to_vec();
            reported.iter().for_each(|why| errln!("waiting: {}", escape(why)));
        }
    }
}

/// Fails as a run has that has ended.
pub(super) fn result_of(run: &Run) -> Result<(), Failure> {
    if run.state == "succeeded" {
        return Ok(());
    }
    let last = run.attempts().map(|it| it.attempt).max();
    let failed = run.attempts().filter(|it| Some(it.attempt) == last && it.state == "failed");
    let cause = match run.gang {
        true => failed.min_by_key(|it| &it.ended_at),
        false => run.attempts().next_back().filter(|_| run.completions == 1),
    };
    let code = cause.and_then(exit_code);
    let failure = Failure::new(format!("{} {}: {}", title(run), run.state, escape(&run.message)));
    Err(failure.exit_code(code.filter(|code| *code != 0).unwrap_or(EXIT_FAILED)))
}

/// Of the attempts that are launched and haven't started. `job` is read when the first one needs its image.
async fn follow_pulls(batch: &Api, run: &Run, job: &mut Option<Job>, pulls: &mut Pulls) {
    let is_staging = |it: &&Attempt| {
        it.launched_at.is_some() && it.started_at.is_none() && it.ended_at.is_none()
    };
    for attempt in run.attempts().filter(is_staging) {
        if job.is_none() {
            *job = Some(batch.get(&job_path(&run.job)).await.unwrap_or_default());
        }
        let image = job.as_ref().and_then(|job| job.task.docker.image.text());
        pulls.follow(
            attempt.agent_id.as_deref().unwrap_or_default(),
            &BTreeSet::from_iter(image),
            REPORT_INTERVAL,
        );
    }
}

/// As a shell reports it: 128 plus the number of a signal.
fn exit_code(attempt: &Attempt) -> Option<u8> {
    let of_signal =
        || Some(128 + i64::from(meros_proto::signals::number(attempt.signal.as_ref()?)?));
    attempt.exit_code.map(i64::from).or_else(of_signal)?.try_into().ok()
}

/// Prints the output of one index of `run`.
pub(super) async fn logs(
    batch: &Api,
    master: &Api,
    mut run: Run,
    index: u32,
    lines: Lines,
) -> Result<(), Failure> {
    let mut attempts = Attempts::new(master, index, lines.style());
    let mut tasks = attempts.tasks_of(&run);
    if lines.previous {
        let previous = tasks.into_iter().rev().nth(1).ok_or_else(|| {
            Failure::new(format!("{} has no earlier attempt with index {index}", title(&run)))
        })?;
        tasks = vec![previous];
    }
    let follows = lines.follow && !lines.previous;
    let outputs = tasks.into_iter().filter_map(|task| attempts.output_if_new(task)).collect();
    attempts.followers.begin(outputs, follows).await?;
    let mut versions = RunVersions { batch, path: run_path(run.id), changes: None };
    while follows && run.ended_at.is_none() {
        run = tokio::select! {
            run = attempts.during(versions.next(None)) => run?,
            () = lines.end() => break,
        };
        attempts.update(&run).await;
    }
    if attempts.seen.is_empty() {
        return Err(Failure::new(format!("{} has no task with index {index}", title(&run)))
            .hint("it hasn't started yet, or is no longer among the last 1,000"));
    }
    attempts.followers.finish().await?;
    if follows && run.state == "failed" {
        errln!("warning: {} has failed; `meros job wait` exits with its code", title(&run));
    }
    Ok(())
}

/// Reads a run whenever the framework reports a change. Outlasts a failover.
struct RunVersions<'a> {
    batch: &'a Api,
    path: String,
    changes: Option<Streaming>,
}

impl RunVersions<'_> {
    /// Waits for a change, but not beyond `patience`. A new stream of changes begins with one.
    async fn next(&mut self, patience: Option<Duration>) -> Result<Run, Failure> {
        if self.changes.is_none() {
            self.changes = self.batch.events("/ui/changes").await;
        }
        let changed = async {
            self.batch.unless_silent(next_change(self.changes.as_mut()?)).await.filter(|is| *is)
        };
        if tokio::time::timeout(patience.unwrap_or(Duration::MAX), changed).await == Ok(None) {
            self.changes = None;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        outlast(async || self.batch.get(&self.path).await.inspect_err(|_| self.changes = None))
            .await
    }
}

/// The output of the attempts of one index.
struct Attempts<'a> {
    index: u32,
    style: Style,
    followers: Followers<'a>,
    seen: HashSet<TaskKey>,
}

impl<'a> Attempts<'a> {
    fn new(master: &'a Api, index: u32, style: Style) -> Self {
        Self { index, style, followers: Followers::new(master, false), seen: HashSet::new() }
    }

    async fn during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        match self.followers.during(&mut work).await {
            Some(done) => done,
            None => work.await,
        }
    }

    /// An attempt is printed to its end before the next one.
    async fn update(&mut self, run: &Run) {
        for task in self.tasks_of(run) {
            let (key, has_ended) = (task.key.clone(), task.has_ended);
            if let Some(output) = self.output_if_new(task) {
                self.followers.add(output);
            }
            if has_ended {
                self.followers.update(&key, |task| task.has_ended = true);
                self.followers.settle().await;
            }
        }
    }

    fn output_if_new(&mut self, task: Source) -> Option<Output> {
        self.seen.insert(task.key.clone()).then(|| Output::new(task, self.style, None))
    }

    fn tasks_of(&self, run: &Run) -> Vec<Source> {
        let own = run.attempts().filter(|it| it.index == self.index && it.task_id.is_some());
        let task = |attempt: &Attempt| Source {
            key: TaskKey {
                framework: attempt.framework_id.clone().unwrap_or_default(),
                id: attempt.task_id.clone().unwrap_or_default(),
            },
            agent: attempt.agent_id.clone().unwrap_or_default(),
            has_ended: attempt.ended_at.is_some(),
            had_output: attempt.ended_at.is_some() && attempt.started_at.is_some(),
            ..Source::default()
        };
        own.map(task).collect()
    }
}
