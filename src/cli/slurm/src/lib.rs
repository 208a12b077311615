//! Slurm's commands, as a thin client of the batch framework.
//!
//! Each user has one job, and `sbatch` makes a run of it with a definition of its own (`request`, `submit`). The run's
//! number is Slurm's job id. The supervisor on the agents starts the script, and the steps of `srun` (`step`). The other
//! commands read runs as `records`.
//!
//! Invariant: an option either works as in Slurm, has no effect on what runs, or is refused by name.

#![allow(missing_docs, reason = "only the crates of this workspace use it")]
#![warn(clippy::print_stdout, clippy::print_stderr, reason = "they panic on a closed pipe")]

#[macro_use]
extern crate meros_cli_shared;

mod accounting;
mod columns;
mod control;
mod nodes;
mod options;
mod queue;
mod records;
mod request;
mod selection;
mod step;
mod submit;
mod turns;
mod values;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use meros_cli_shared::client::addresses::BatchAddress;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::{Failure, carry_out};
pub use meros_jobs::slurm::COMMANDS;
use meros_supervisor::Allocation;

/// The release whose behaviour is followed. Tools compare it.
const VERSION: &str = "22.05.8";
const CLUSTER: &str = "meros";

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// sbatch, srun, squeue, sacct, scancel, sinfo or scontrol, and its arguments. `links FOLDER` makes links of these names
    #[arg(
        required = true,
        trailing_var_arg = true,
        allow_hyphen_values = true,
        value_name = "COMMAND"
    )]
    words: Vec<String>,
    /// Addresses of one or more masters
    #[arg(long, env = "MEROS_MASTER", value_name = "HOST:PORT", default_value = "127.0.0.1:5050")]
    master: String,
    #[command(flatten)]
    batch: BatchAddress,
}

/// The servers that a command talks to.
struct Cluster {
    batch: Api,
    master: Api,
    /// As `--master` has it.
    master_address: String,
}

pub async fn run(flags: Flags) -> Result<(), Failure> {
    let cluster = &Cluster {
        batch: flags.batch.api(),
        master: Api::master(&flags.master),
        master_address: flags.master.clone(),
    };
    let (command, words) = (flags.words[0].as_str(), &flags.words[1..]);
    if COMMANDS.contains(&command)
        && words.first().is_some_and(|it| it == "--version" || it == "-V")
    {
        outln!("slurm {VERSION}");
        return Ok(());
    }
    match (command, words) {
        ("sbatch", _) => submit::sbatch(cluster, words).await,
        ("srun", _) => submit::srun(cluster, words).await,
        ("squeue", _) => queue::run(cluster, words).await,
        ("sacct", _) => accounting::run(cluster, words).await,
        ("scancel", _) => control::scancel(cluster, words).await,
        ("scontrol", _) => control::scontrol(cluster, words).await,
        ("sinfo", _) => nodes::sinfo(cluster, words).await,
        // Tools ask them for accounts, of which there are none.
        ("sacctmgr" | "sshare", _) => control::without_accounts(command, words),
        ("links", [folder]) => make_links(Path::new(folder)),
        _ => Err(Failure::new(format!(
            "there is no command `meros slurm {command}` with these arguments"
        ))
        .hint(format!("there are {}, and `links FOLDER`", COMMANDS[..7].join(", ")))),
    }
}

/// Carries out what a job asks of its own supervisor, which needs neither a context nor the masters. `words` follow `slurm`.
pub fn run_in_job(words: &[OsString]) -> Option<ExitCode> {
    let words = Vec::from_iter(words.iter().map(|it| it.to_string_lossy().into_owned()));
    let words = Vec::from_iter(words.iter().map(String::as_str));
    let own = || Allocation::current().filter(|it| !it.slurm.is_empty());
    match words[..] {
        ["srun", "--version" | "-V"] => None,
        ["srun", ref rest @ ..] => own().map(|nodes| step::run(nodes, rest)),
        ["scontrol", "requeue", id] => own().filter(|it| control::is_own(it, id)).map(|nodes| {
            carry_out(async {
                nodes.requeue().await.map_err(|error| Failure::new(error.to_string()))
            })
        }),
        ["scontrol", "show", "hostname" | "hostnames", ref list @ ..] => {
            Some(carry_out(async { control::hostnames(list) }))
        }
        _ => None,
    }
}

fn make_links(folder: &Path) -> Result<(), Failure> {
    let failed = |error: std::io::Error| Failure::new(format!("{}: {error}", folder.display()));
    let own = std::env::current_exe().map_err(failed)?;
    let missing = COMMANDS.map(|it| folder.join(it)).into_iter();
    let missing =
        Vec::from_iter(missing.filter(|it| std::fs::canonicalize(it).ok().as_ref() != Some(&own)));
    if let Some(taken) = missing.iter().find(|it| it.symlink_metadata().is_ok()) {
        return Err(Failure::new(format!("{} is another program", taken.display())));
    }
    std::fs::create_dir_all(folder).map_err(failed)?;
    missing.iter().try_for_each(|link| std::os::unix::fs::symlink(&own, link)).map_err(failed)?;
    outln!("{} has {}", folder.display(), COMMANDS.join(", "));
    Ok(())
}

/// The caller's account on this host.
fn login_name() -> String {
    let uid = nix::unistd::getuid();
    nix::unistd::User::from_uid(uid).ok().flatten().map_or_else(|| uid.to_string(), |it| it.name)
}
