//! `meros compose`: runs the services of Compose files as a group of apps.
//!
//! [`meros_compose`] maps the files to apps, and [`cluster`] sends them. Marathon knows nothing of Compose.
//!
//! Invariant: nothing changes before all apps have passed Marathon's validation.

mod cluster;
mod inspect;
mod open_ports;

use std::path::PathBuf;

use clap::Subcommand;
use meros_compose::{ProjectFlags, Report, Sources, Stack, group_id};

use crate::failure::Failure;
use crate::output::format::Format;
use crate::output::listing::Listing;
use crate::output::terminal::escape;

/// Arguments of `meros compose`.
#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// The same as FILE after the command
    #[arg(short, long, value_name = "FILE")]
    file: Vec<PathBuf>,
    #[command(flatten)]
    project: ProjectFlags,
    /// Fail if anything can't be mapped exactly
    #[arg(long, global = true)]
    strict: bool,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, clap::Args)]
struct Files {
    /// Compose files or their folders; later ones override earlier ones, and `-` reads standard input
    /// [default: COMPOSE_FILE, or the nearest compose.yaml or docker-compose.yml with its .override file]
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Create or update the services, and wait until they run
    #[command(after_long_help = "\
Examples:
  meros compose up
  meros compose up compose.yaml production.yaml --project-name shop --dry-run")]
    Up {
        #[command(flatten)]
        files: Files,
        #[command(flatten)]
        up: cluster::UpFlags,
        #[command(flatten)]
        flags: cluster::ChangeFlags,
    },
    /// Remove the services; the data of their volumes is kept
    Down {
        #[command(flatten)]
        files: Files,
        #[command(flatten)]
        flags: cluster::ChangeFlags,
    },
    /// List the tasks of the services
    Ps {
        #[command(flatten)]
        files: Files,
        #[command(flatten)]
        listing: Listing,
    },
    /// Print the output of the services
    Logs {
        #[command(flatten)]
        files: Files,
        #[command(flatten)]
        flags: inspect::LogFlags,
    },
    /// Print the group that the files map to, as JSON for Marathon; needs no cluster
    Config {
        #[command(flatten)]
        files: Files,
        #[command(flatten)]
        format: Format,
    },
}

pub(crate) async fn run(Flags { file, project, strict, verb }: Flags) -> Result<(), Failure> {
    let sources = |Files { files }| {
        let shell = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        Sources::read(&[file.clone(), files].concat(), &project, shell.collect())
            .map_err(Failure::new)
    };
    // A project can be inspected and removed without its files, or with files that no longer map.
    let id = |files| match &project.project_name {
        Some(name) => group_id(name).map_err(Failure::new),
        None => sources(files).map(|sources| sources.id),
    };
    let stack = |files| -> Result<Stack, Failure> {
        let (project, mut report) = sources(files)?.into_project().map_err(Failure::new)?;
        let stack = Stack::of(&project, &mut report);
        finish(report, strict).map(|()| stack)
    };
    match verb {
        Verb::Up { files, up, flags } => cluster::up(&stack(files)?, up, flags).await,
        Verb::Down { files, flags } => cluster::down(&id(files)?, flags).await,
        Verb::Ps { files, listing } => inspect::ps(&id(files)?, listing).await,
        Verb::Logs { files, flags } => {
            let id =
                id(files).map_err(|failure| failure.hint("--service NAME selects a service"))?;
            inspect::logs(&id, flags).await
        }
        Verb::Config { files, format } => {
            let stack = stack(files)?;
            // `up` gets the same from Marathon. They depend on the agents, so `--strict` passes them.
            stack.option_warnings().iter().for_each(|line| errln!("warning: {}", escape(line)));
            format.print(&stack.group());
            Ok(())
        }
    }
}

/// Prints the warnings, and fails if there are errors. With `strict`, warnings are errors.
fn finish(Report { mut errors, mut warnings }: Report, strict: bool) -> Result<(), Failure> {
    if strict {
        errors.append(&mut warnings);
    }
    for warning in &warnings {
        errln!("warning: {}", escape(warning));
    }
    match &errors[..] {
        [] => Ok(()),
        [only] => Err(Failure::new(only)),
        all => Err(Failure::new(format!("{} errors\n  {}", all.len(), all.join("\n  ")))),
    }
}
