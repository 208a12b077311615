//! `meros master backup`, `meros master restore` and `meros master recover`: the commands that need the master's code.

use std::fs;
use std::io::{self, BufRead as _, IsTerminal as _, Write as _};
use std::path::PathBuf;

use meros_cli::{Api, Cluster, Failure, errln, outln};
use meros_master::backup;
use meros_runtime::whole_file;
use meros_sdk::http::Method;

/// Arguments of `meros master backup`.
#[derive(Debug, clap::Args)]
pub(crate) struct Backup {
    /// The file to write. It contains the private key of the cluster's certificate authority: keep it secret
    file: PathBuf,
    #[command(flatten)]
    cluster: Cluster,
}

/// Arguments of `meros master restore`.
#[derive(Debug, clap::Args)]
pub(crate) struct Restore {
    /// A backup, written by `meros master backup`
    file: PathBuf,
    #[command(flatten)]
    master: Stopped,
}

/// A master that isn't running.
#[derive(Debug, clap::Args)]
pub(crate) struct Stopped {
    /// The master's work directory
    #[arg(
        long,
        env = "MEROS_WORK_DIR",
        value_name = "DIR",
        default_value = "/var/lib/meros/master"
    )]
    work_dir: PathBuf,
}

/// Writes a backup of registry and state store.
pub(crate) async fn backup(flags: Backup) -> Result<(), Failure> {
    let copy =
        Api::master(&flags.cluster.master).bytes(Method::POST, "/masters/backup?format=2").await?;
    let failed =
        |error: &dyn std::fmt::Display| Failure::new(format!("{}: {error}", flags.file.display()));
    warn_if_incomplete(&backup::check(&copy).map_err(|error| failed(&error))?);
    whole_file::replace(&flags.file, &copy, 0o600).map_err(|error| failed(&error))?;
    outln!("{} has a backup of the cluster, {} bytes", flags.file.display(), copy.len());
    Ok(())
}

/// Creates a master's work directory from a backup.
pub(crate) fn restore(flags: &Restore) -> Result<(), Failure> {
    let failed =
        |error: &dyn std::fmt::Display| Failure::new(format!("{}: {error}", flags.file.display()));
    let copy = fs::read(&flags.file).map_err(|error| failed(&error))?;
    let work_dir = &flags.master.work_dir;
    warn_if_incomplete(&backup::check(&copy).map_err(|error| failed(&error))?);
    backup::restore(work_dir, &copy).map_err(|error| failed(&error))?;
    outln!(
        "start the master with --work-dir {} at the address of one of the lost masters, where agents \
         and frameworks look for it\nother masters join it with empty work directories",
        work_dir.display()
    );
    Ok(())
}

fn warn_if_incomplete(contents: &backup::Contents<'_>) {
    if !contents.has_store() {
        errln!(
            "warning: an earlier release made this backup, so it lacks Marathon's apps and the state \
             of other frameworks; `meros app list --json` saves the apps of a running cluster"
        );
    }
}

/// Makes a stopped master continue alone, after the majority was lost.
pub(crate) fn recover(master: &Stopped, is_sure: bool) -> Result<(), Failure> {
    let work_dir = &master.work_dir;
    errln!(
        "This is for a cluster that has lost most of its masters FOR GOOD.\n\
         \n\
         The master of {} will go on alone with what it has. What only the others had\n\
         is lost. NONE OF THEM MAY EVER BE STARTED AGAIN with the work directory that it\n\
         had: two clusters would fight over the agents. They can join anew with empty ones.\n",
        work_dir.display()
    );
    if !is_sure && !agrees().map_err(|error| Failure::new(error.to_string()))? {
        return Err(Failure::new("nothing was changed".to_owned())
            .hint("answer with: lost, or give --others-are-lost"));
    }
    let rescued = backup::recover(work_dir).map_err(|error| Failure::new(error.to_string()))?;
    outln!(
        "cluster {} goes on with {} agents: start the master as before, without --join\n\
         what was there before is in {}",
        rescued.cluster,
        rescued.agents,
        rescued.former.display()
    );
    Ok(())
}

fn agrees() -> io::Result<bool> {
    let stdin = io::stdin();
    if !stdin.is_terminal() {
        return Ok(false);
    }
    write!(io::stderr(), "Type `lost` if the others are: ")?;
    io::stderr().flush()?;
    let mut line = String::new();
    stdin.lock().read_line(&mut line)?;
    Ok(line.trim() == "lost")
}
