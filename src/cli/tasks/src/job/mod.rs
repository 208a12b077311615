//! `meros job`: jobs and their runs, through the batch framework's native API.

mod files;
mod follow;
pub mod input;
mod parallel;
pub mod report;
pub mod run;
mod session;
mod submit;

use std::path::PathBuf;
use std::time::Duration;

use clap::Subcommand;
use meros_api::jobs::Run;
use meros_api::workload::Job;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::jobs;
use meros_cli_shared::cluster::names;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_cli_shared::output::terminal::escape;
use meros_proto::error_code::ErrorCode;
use meros_sdk::http::{Method, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

pub use submit::put_into_namespace;

/// Arguments of `meros job`.
#[derive(Debug, clap::Args)]
pub struct Flags {
    #[command(subcommand)]
    order: Order,
    #[command(flatten)]
    batch: meros_cli_shared::client::addresses::BatchAddress,
    /// Addresses of masters, to find the agents that have the logs
    #[arg(
        long,
        global = true,
        env = "MEROS_MASTER",
        value_name = "HOST:PORT",
        default_value = "127.0.0.1:5050"
    )]
    master: String,
}

#[derive(Debug, Subcommand)]
enum Order {
    /// Run a command or a job, print its output, and exit with its exit code
    Run(Box<run::Flags>),
    /// Write a commented file with a job
    Init(super::init::Flags),
    /// Create or replace jobs from YAML or JSON files
    #[command(aliases = ["deploy", "create"])]
    Submit {
        /// Files with jobs; `-` reads standard input
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
    },
    /// List jobs
    List {
        /// Only those whose id contains this text
        #[arg(value_name = "TEXT", default_value = "", hide_default_value = true)]
        filter: String,
        #[command(flatten)]
        quiet: meros_cli_shared::output::listing::Quiet,
        #[command(flatten)]
        format: meros_cli_shared::output::format::Format,
        #[command(flatten)]
        watch: meros_cli_shared::output::watch::Watch,
    },
    /// Print a job's definition and status as JSON
    Show {
        #[command(flatten)]
        name: JobName,
        #[command(flatten)]
        format: meros_cli_shared::output::format::Format,
    },
    /// Explain why a run waits, or how it ended
    Why(RunName),
    /// Wait until a run has ended, and exit with its exit code
    Wait {
        #[command(flatten)]
        name: RunName,
        /// Give up after this time, such as 1h. The run goes on
        #[arg(long, value_name = "TIME", value_parser = meros_proto::spans::parse_typed)]
        timeout: Option<Duration>,
        /// Print the run as JSON, instead of its state
        #[arg(long)]
        json: bool,
    },
    /// List a job's runs
    #[command(aliases = ["runs", "ps"])]
    History {
        #[command(flatten)]
        name: JobName,
        #[command(flatten)]
        format: meros_cli_shared::output::format::Format,
        #[command(flatten)]
        watch: meros_cli_shared::output::watch::Watch,
    },
    /// Print the output of a run's attempts
    Logs {
        #[command(flatten)]
        name: RunName,
        /// The element of an array [default: 0]
        #[arg(long)]
        index: Option<u32>,
        #[command(flatten)]
        lines: super::logs::Lines,
    },
    /// Download the outputs of a run
    Fetch {
        #[command(flatten)]
        name: RunName,
        /// Only those of this element of an array, or node of a gang
        #[arg(long)]
        index: Option<u32>,
        /// Where to put them
        #[arg(long, value_name = "FOLDER", default_value = ".")]
        to: PathBuf,
    },
    /// Stop a run, or all active runs of a job
    Stop {
        #[command(flatten)]
        name: JobName,
        /// The run's number
        run: Option<u64>,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Start a new run with the arguments of a finished one
    Retry(Confirmed<RunName>),
    /// Start no more runs and tasks of a job; running tasks go on
    Suspend(Confirmed<JobName>),
    /// Undo suspend
    Resume(Confirmed<JobName>),
    /// Delete a job and its history
    Remove {
        #[command(flatten)]
        name: JobName,
        /// Also if runs of it have started and not ended; they are stopped
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

/// The arguments of a verb that changes a job.
#[derive(Debug, clap::Args)]
struct Confirmed<Name: clap::Args> {
    #[command(flatten)]
    name: Name,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Debug, clap::Args)]
struct JobName {
    /// The job's id
    #[arg(value_parser = existing_job)]
    job: String,
}

#[derive(Debug, clap::Args)]
struct RunName {
    /// The job's id
    #[arg(value_parser = existing_job)]
    job: String,
    /// The run's number [default: the last run]
    run: Option<u64>,
}

pub async fn run(mut flags: Flags) -> Result<(), Failure> {
    let (batch, master) = (&flags.batch.api(), &Api::master(&flags.master));
    let change = async |method, job: &str, suffix: &str, done: &str| {
        batch.call(method, &(job_path(job) + suffix), None).await.map(|_| outln!("{job} is {done}"))
    };
    if let Some(job) = flags.order.job_mut() {
        let typed = namespace::job_id(job);
        let whole = whole_id(batch, &typed).await?;
        job.clone_from(&whole);
        if typed != whole {
            flags.order.confirm(&typed, &whole)?;
        }
    }
    let master_address = flags.master;
    match flags.order {
        Order::Run(flags) => run::run(batch, &master_address, *flags).await,
        Order::Init(flags) => super::init::run(super::init::Kind::Job, &flags),
        Order::Submit { files } => submit::run(batch, master, &files).await,
        Order::List { filter, quiet, format, .. } => {
            report::list(batch, &filter, quiet, format).await
        }
        Order::Show { name, format } => {
            batch.get(&job_path(&name.job)).await.map(|job| format.print(&job))
        }
        Order::Why(name) => report::why(batch, master, &name.job, name.run).await,
        Order::Wait { name, timeout, json } => wait(batch, &name, timeout, json).await,
        Order::History { name, format, .. } => report::history(batch, &name.job, format).await,
        Order::Logs { name, index, lines } => {
            let run = name.get(batch).await?;
            if let (None, count @ 2..) = (index, run.completions) {
                errln!("index 0 of {count}; `meros logs {}/{}` prints all", name.job, run.id);
            }
            let index = index.unwrap_or(0);
            let attempts = Vec::from_iter(run.attempts().filter(|it| it.index == index));
            if lines.are_all() && attempts.last().is_some_and(|it| it.logs.is_some()) {
                return files::print_logs(&master_address, &run.job, &attempts).await;
            }
            follow::logs(batch, master, run, index, lines).await
        }
        Order::Fetch { name, index, to } => {
            files::fetch(&master_address, &name.get(batch).await?, index, &to).await
        }
        Order::Stop { name, run, .. } => stop(batch, &name.job, run).await,
        Order::Retry(Confirmed { name, .. }) => {
            let path = run_path(name.get(batch).await?.id) + "/retry";
            batch.post(&path, None).await.map(|run| outln!("started {}", title(&run)))
        }
        Order::Suspend(Confirmed { name, .. }) => {
            change(Method::POST, &name.job, "/suspend", "suspended").await
        }
        Order::Resume(Confirmed { name, .. }) => {
            change(Method::POST, &name.job, "/resume", "resumed").await
        }
        Order::Remove { name, force, .. } => {
            let force = force || only_waits(batch, &name.job).await?;
            let removed =
                change(Method::DELETE, &name.job, &format!("?force={force}"), "removed").await;
            removed.map_err(|failure| match failure.has_status(StatusCode::CONFLICT) {
                true if failure.has_code(ErrorCode::HasDependents) => {
                    failure.or_hint("remove that job first, or change its `after`")
                }
                true if !force => failure.or_hint("wait for them, or stop them with --force"),
                _ => failure,
            })
        }
    }
}

impl Order {
    /// Says that `typed` is short for the job `whole`, and asks before that is changed.
    fn confirm(&self, typed: &str, whole: &str) -> Result<(), Failure> {
        match self {
            Self::Run(flags) => flags
                .confirmation
                .change_by_short_name(typed, whole)
                .map_err(|it| it.hint("a command comes after --")),
            Self::Remove { confirmation, .. }
            | Self::Stop { confirmation, .. }
            | Self::Retry(Confirmed { confirmation, .. })
            | Self::Suspend(Confirmed { confirmation, .. })
            | Self::Resume(Confirmed { confirmation, .. }) => {
                confirmation.change_by_short_name(typed, whole)
            }
            Self::Init(_)
            | Self::Submit { .. }
            | Self::List { .. }
            | Self::Show { .. }
            | Self::Why(_)
            | Self::Wait { .. }
            | Self::History { .. }
            | Self::Fetch { .. }
            | Self::Logs { .. } => {
                errln!("{typed} means {whole}");
                Ok(())
            }
        }
    }

    fn job_mut(&mut self) -> Option<&mut String> {
        match self {
            Self::Init(_) | Self::Submit { .. } | Self::List { .. } => None,
            Self::Run(flags) => flags.job.as_mut(),
            Self::Why(name)
            | Self::Wait { name, .. }
            | Self::Logs { name, .. }
            | Self::Fetch { name, .. }
            | Self::Retry(Confirmed { name, .. }) => Some(&mut name.job),
            Self::Show { name, .. }
            | Self::History { name, .. }
            | Self::Stop { name, .. }
            | Self::Suspend(Confirmed { name, .. })
            | Self::Resume(Confirmed { name, .. })
            | Self::Remove { name, .. } => Some(&mut name.job),
        }
    }
}

/// The id `wanted`, or the only one that begins with it.
pub async fn whole_id(batch: &Api, wanted: &str) -> Result<String, Failure> {
    match batch.get::<Value>(&job_path(wanted)).await {
        Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => {}
        answer => return answer.map(|_| wanted.to_owned()),
    }
    let ids =
        jobs::beginning_with(batch, wanted).await?.iter().map(|job| job.id.to_string()).collect();
    let found = names::find(("job", "job list"), wanted, ids, |id| vec![id]);
    found.map_err(|failure| match wanted.parse::<u64>() {
        Ok(run) => failure.hint(format!("a run's number follows its job's id: JOB {run}")),
        Err(_) => failure,
    })
}

impl RunName {
    /// The run with its attempts.
    async fn get(&self, batch: &Api) -> Result<Run, Failure> {
        let job: Job = batch.get(&job_path(&self.job)).await?;
        self.get_of(batch, &job).await
    }

    /// The same if the job was read already.
    async fn get_of(&self, batch: &Api, job: &Job) -> Result<Run, Failure> {
        let id = self.run.or(job.state().last_run.map(|run| run.id));
        let id = id.ok_or_else(|| Failure::new(format!("{} has not run yet", self.job)))?;
        let run: Run = batch.get(&run_path(id)).await?;
        if run.job != self.job {
            return Err(Failure::new(format!("run {id} belongs to {}", escape(&run.job))));
        }
        Ok(run)
    }
}

/// Whether the job has active runs, and none of them has started a task. Such a run may wait for ever.
async fn only_waits(batch: &Api, job: &str) -> Result<bool, Failure> {
    let shown: Job = batch.get(&job_path(job)).await?;
    let active = shown.state().active_runs;
    let has_runs = !active.is_empty();
    for id in active {
        let run: Run = batch.get(&format!("{}?attempts=false", run_path(id))).await?;
        if run.state != "waiting" {
            return Ok(false);
        }
    }
    Ok(has_runs)
}

async fn wait(
    batch: &Api,
    name: &RunName,
    timeout: Option<Duration>,
    is_json: bool,
) -> Result<(), Failure> {
    let run = name.get(batch).await?;
    let ended =
        tokio::time::timeout(timeout.unwrap_or(Duration::MAX), follow::until_ended(batch, run.id));
    let run = ended
        .await
        .map_err(|_| Failure::new(format!("{} hasn't ended yet", title(&run))).timed_out())??;
    match is_json {
        true => outln!("{:#}", serde_json::json!(run)),
        false => outln!("{}", escape(&run.state)),
    }
    follow::result_of(&run)
}

async fn stop(batch: &Api, job: &str, only: Option<u64>) -> Result<(), Failure> {
    let shown: Job = batch.get(&job_path(job)).await?;
    // The newest first, so that no queued run starts meanwhile.
    let runs: Vec<_> = shown
        .state()
        .active_runs
        .into_iter()
        .rev()
        .filter(|run| only.is_none_or(|only| *run == only))
        .collect();
    if runs.is_empty() {
        outln!("nothing to stop");
    }
    for run in runs {
        batch.call(Method::POST, &(run_path(run) + "/stop"), None).await?;
        outln!("stopping run {run} of {job}");
    }
    Ok(())
}

/// An id, or `PROJECT/SERVICE` for a job of a Compose file.
fn existing_job(text: &str) -> Result<String, &'static str> {
    match text.rsplit_once('/') {
        Some((_, run)) if run.parse::<u64>().is_ok() => Err("write a run as JOB RUN"),
        _ => job_id(&meros_cli_shared::cluster::target::job_of_service(text)),
    }
}

/// Refuses what would change the path of a request. The server checks the rest.
fn job_id(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || text.contains('/') {
        return Err("not a job's id, such as daily-report; a command or a script comes after --");
    }
    Ok(text.into())
}

pub fn job_path(id: &str) -> String {
    format!("/v1/batch/jobs/{}", utf8_percent_encode(id, NON_ALPHANUMERIC))
}

pub fn run_path(id: u64) -> String {
    format!("/v1/batch/runs/{id}")
}

fn title(run: &Run) -> String {
    format!("run {} of {}", run.id, escape(&run.job))
}

/// A value for the terminal; `-` for none.
fn text(value: &Value) -> String {
    match value {
        Value::Null => "-".into(),
        Value::String(text) => escape(text).into(),
        other => other.to_string(),
    }
}
