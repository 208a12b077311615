//! `exec`: runs a command in a task of a service.

use std::io::IsTerminal;

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_tasks::exec::{self, Streams};
use meros_compose::plan::service_of;

use super::running::Running;

#[derive(Debug, clap::Args)]
#[group(id = "compose-exec")]
pub(super) struct Flags {
    /// The service's name in the file
    service: String,
    /// The program and its arguments
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
    /// Which of the service's running tasks, from 1 for the oldest. In an ordered service, its number
    #[arg(long, value_name = "N")]
    index: Option<u16>,
    /// Give the command no terminal, even if this one has one
    #[arg(short = 'T', long, alias = "no-TTY")]
    no_tty: bool,
    /// The default
    #[arg(short, long, hide = true)]
    interactive: bool,
    /// Give the command a terminal, even if this one has none
    #[arg(short, long, hide = true, conflicts_with = "no_tty")]
    tty: bool,
    #[command(flatten)]
    options: exec::Options,
    #[command(flatten)]
    cluster: Cluster,
}

pub(super) async fn run(id: &str, batch: &Api, flags: Flags) -> Result<(), Failure> {
    let Flags { service, index, cluster, .. } = &flags;
    let mut running = Running::select(cluster, batch, id, std::slice::from_ref(service)).await?;
    // Its steps of `pre_start` may have other images.
    running.all.retain(|member| service_of(member.labels()) == Some(service));
    let tasks = running.tasks(batch).await?;
    let ordered = running.apps().find(|it| meros_draft::ordered::is_on(&it.labels));
    let member = ordered.zip(*index).map(|(app, number)| format!("{}/{number}", app.id));
    let index = index.unwrap_or(1);
    let Some(task) = member.as_ref().or_else(|| tasks.get(usize::from(index).checked_sub(1)?))
    else {
        let what = match tasks.len() {
            0 => format!("{service} has no running task"),
            count => format!("{service} has no running task with --index {index}, only {count}"),
        };
        return Err(Failure::new(what).hint("`meros compose ps` shows the tasks"));
    };
    let has_terminal = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
    let streams = Streams { interactive: true, tty: flags.tty || has_terminal && !flags.no_tty };
    exec::run_in(&flags.cluster, task, flags.command, streams, flags.options).await
}
