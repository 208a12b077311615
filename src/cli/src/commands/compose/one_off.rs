//! `run`: runs a command with the settings of a service as a job, after the services that it depends on.
//!
//! Invariant: it creates only what the project lacks. No deployed service, secret, config, network, tag or merged
//! folder changes.
//!
//! The command has the image and the variables of the user's files, but the secrets, configs and merged
//! files that are deployed.

use std::fs;
use std::os::unix::fs::FileTypeExt;
use std::time::Duration;

use meros_api::workload::Job;
use meros_cli_apps::app::change::Change;
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::marathon;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::format::Format;
use meros_cli_tasks::job::{self, job_path};
use meros_compose::plan::{Wait, service_of};
use meros_compose::{OneOff, Selection};
use meros_proto::labels::{AUTOSCALE, COMPOSE_SERVICE};
use meros_sdk::http::Method;
use serde_json::json;

use super::changes::ChangeFlags;
use super::jobs::Runner;
use super::running::Running;
use super::up::{self, UpFlags};
use super::{Operands, Shared};

/// How often a service is read while it comes up.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, clap::Args)]
#[group(id = "compose-run")]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub(super) struct Flags {
    /// Don't start or wait for the services that it depends on
    #[arg(long)]
    no_deps: bool,
    /// Remove the job when it has ended, instead of a day later
    #[arg(long)]
    rm: bool,
    /// Return once the run is accepted
    #[arg(short, long)]
    detach: bool,
    /// The default
    #[arg(short = 'T', long, alias = "no-TTY", hide = true)]
    no_tty: bool,
    #[arg(
        short,
        long,
        short_alias = 't',
        alias = "tty",
        hide = true,
        overrides_with = "interactive"
    )]
    interactive: bool,
    #[command(flatten)]
    cluster: Cluster,
    #[command(flatten)]
    one_off: OneOff,
}

pub(super) async fn run(shared: &Shared, batch: &Api, flags: Flags) -> Result<(), Failure> {
    if flags.interactive || has_input() {
        return Err(Failure::new(
            "the command of `compose run` gets no standard input and no terminal",
        )
        .hint("`meros compose exec` has both; if it needs neither, add </dev/null"));
    }
    let (mut project, report) = shared.project(&Operands::default())?;
    let name = flags.one_off.add_to(&mut project, &job::run::new_suffix()).map_err(Failure::new)?;
    let selection = Selection { services: vec![name.clone()], skips_dependencies: flags.no_deps };
    let running = Running::read(&flags.cluster, batch, &project.id).await?;
    let mut stack = shared.stack(
        &project,
        &selection,
        &running.deployed(&flags.cluster, &project).await?,
        report,
    )?;

    // `up` stores it after what it needs. It is no service, so a later `up --prune` lets it run.
    let job = stack
        .jobs
        .iter_mut()
        .find(|it| it.service == name)
        .expect("the copy is selected, and a job");
    job.runs = false;
    job.definition.delete_after_seconds.set(job::run::KEPT.as_secs());
    job.definition.labels.remove(COMPOSE_SERVICE);
    let id = job.definition.id.to_string();
    // Standard output is the command's.
    let change = Change::with_defaults(flags.cluster.clone(), Format::default()).quiet(true);
    let is_needed = |labels| service_of(labels).is_some_and(|it| stack.kept.contains(it));
    for app in running.apps().filter(|app| is_needed(&app.labels)) {
        await_app(&Api::marathon(&flags.cluster.marathon), &app.id).await?;
    }
    for job in running.own_jobs().filter(|job| is_needed(&job.labels)) {
        await_job(&Runner { batch, change: &change }, job).await?;
    }
    let quietly = ChangeFlags { dry_run: false, volumes: false, hides_changes: true, change };
    up::run(stack, running, batch, &UpFlags::only_adding(), quietly).await?;

    let result =
        job::run::start(batch, &Api::master(&flags.cluster.master), &id, &json!({}), flags.detach)
            .await;
    if flags.rm && !flags.detach {
        // It goes by itself if this fails, as it does for a run that is still being stopped.
        let _ = batch.call(Method::DELETE, &job_path(&id), None).await;
    }
    result
}

/// Waits until a deployed service is up. Fails if it won't come up by itself.
async fn await_app(marathon: &Api, id: &str) -> Result<(), Failure> {
    let mut has_waited = false;
    loop {
        let app = marathon::app(marathon, id).await?;
        let up = if app.health_checks.is_empty() { *app.tasks_running } else { *app.tasks_healthy };
        let is_idle = *app.instances == 0 && app.labels.contains_key(AUTOSCALE);
        if up > 0 || *app.tasks_completed > 0 || is_idle {
            return Ok(());
        }
        let service = service_of(&app.labels).unwrap_or(id);
        let (state, verb) = if *app.instances == 0 {
            ("is stopped", "start")
        } else if *app.tasks_given_up > 0 {
            ("has failed", "up")
        } else if *app.tasks_unhealthy > 0 {
            ("is unhealthy", "restart")
        } else {
            if !std::mem::replace(&mut has_waited, true) {
                errln!("waiting for {service}; `meros why {id}` explains");
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
            continue;
        };
        return Err(not_ready(service, state, verb));
    }
}

/// Waits for the run of a deployed job, and starts none.
async fn await_job(runner: &Runner<'_>, job: &Job) -> Result<(), Failure> {
    match job.state().last_run {
        Some(last) if last.ended_at.is_none() => runner.complete(job, Wait::UntilEnd).await,
        Some(last) if last.state != "succeeded" => {
            Err(not_ready(service_of(&job.labels).unwrap_or_default(), "has not succeeded", "up"))
        }
        _ => Ok(()),
    }
}

fn not_ready(service: &str, state: &str, verb: &str) -> Failure {
    Failure::new(format!("the command depends on {service}, which {state}"))
        .hint(format!("run `meros compose {verb} {service}` first, or add --no-deps"))
}

/// `psql <dump.sql` must not succeed without its input. A pipe may be one that nobody writes to, as in CI.
fn has_input() -> bool {
    let input = fs::metadata("/dev/stdin");
    if input.as_ref().is_ok_and(|it| it.file_type().is_fifo()) {
        errln!("warning: the command gets no standard input; `meros compose exec` passes that on");
    }
    input.is_ok_and(|it| it.is_file() && it.len() > 0)
}
