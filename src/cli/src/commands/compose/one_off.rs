//! `run`: starts what a service depends on, and runs a command with its settings as a job.

use std::fs;
use std::os::unix::fs::FileTypeExt;

use meros_cli_apps::app::change::Change;
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::format::Format;
use meros_cli_tasks::job::{self, job_path};
use meros_compose::{OneOff, Selection};
use meros_draft::json::text;
use meros_proto::labels::COMPOSE_SERVICE;
use meros_sdk::http::Method;
use serde_json::json;

use super::changes::ChangeFlags;
use super::running::Running;
use super::up::{self, UpFlags};
use super::{Operands, Shared};

#[derive(Debug, clap::Args)]
#[group(id = "compose-run")]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub(super) struct Flags {
    /// Don't start the services that it depends on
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
    job.definition["deleteAfterSeconds"] = job::run::KEPT.as_secs().into();
    job.definition["labels"].as_object_mut().map(|labels| labels.remove(COMPOSE_SERVICE));
    let id = text(&job.definition["id"]).to_owned();
    // Standard output is the command's.
    let change = Change::with_defaults(flags.cluster.clone(), Format::default()).quiet(true);
    let quietly = ChangeFlags { dry_run: false, volumes: false, hides_changes: true, change };
    up::run(stack, running, batch, &UpFlags::default(), quietly).await?;

    let result =
        job::run::start(batch, &Api::master(&flags.cluster.master), &id, &json!({}), flags.detach)
            .await;
    if flags.rm && !flags.detach {
        // It goes by itself if this fails, as it does for a run that is still being stopped.
        let _ = batch.call(Method::DELETE, &job_path(&id), None).await;
    }
    result
}

/// `psql <dump.sql` must not succeed without its input. A pipe may be one that nobody writes to, as in CI.
fn has_input() -> bool {
    let input = fs::metadata("/dev/stdin");
    if input.as_ref().is_ok_and(|it| it.file_type().is_fifo()) {
        errln!("warning: the command gets no standard input; `meros compose exec` passes that on");
    }
    input.is_ok_and(|it| it.is_file() && it.len() > 0)
}
