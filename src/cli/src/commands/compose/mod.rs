//! `meros compose`: runs the services of Compose files as a group of apps, and as jobs.
//!
//! [`meros_compose`] maps the files, and [`up`] sends the result. The frameworks know nothing of Compose.
//!
//! Invariant: nothing changes before all apps and jobs have passed their framework's validation.

pub(super) mod applied;
mod changes;
pub(super) mod deployed;
mod docker_volumes;
mod exec;
mod inspect;
mod jobs;
mod networks;
mod one_off;
mod pins;
mod projects;
mod running;
mod sources;
mod up;
pub(super) mod values;
mod volumes;

use std::path::PathBuf;

use clap::Subcommand;
use meros_cli_apps::app::change::Change;
use meros_cli_shared::client::addresses::{BatchAddress, Cluster};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_cli_shared::output::terminal::escape;
use meros_compose::{
    Deployed, OwnVolumes, Project, ProjectFlags, Report, Selection, Sources, Stack, group_id,
    names_files,
};

use self::running::Running;

/// Arguments of `meros compose`.
#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    shared: Shared,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, clap::Args)]
struct Shared {
    /// A Compose file or its folder; later ones override earlier ones, and `-` reads standard input
    /// [default: COMPOSE_FILE, or the nearest compose.yaml or docker-compose.yml with its .override file]
    #[arg(short, long, value_name = "FILE")]
    file: Vec<PathBuf>,
    #[command(flatten)]
    project: ProjectFlags,
    /// Fail if anything can't be mapped exactly
    #[arg(long, global = true)]
    strict: bool,
    #[command(flatten)]
    batch: BatchAddress,
}

#[derive(Debug, Default, clap::Args)]
struct Operands {
    /// Services [default: all], and Compose files or their folders, as with --file
    #[arg(value_name = "SERVICE|FILE")]
    operands: Vec<PathBuf>,
}

#[derive(Debug, clap::Args)]
struct Changed {
    #[command(flatten)]
    operands: Operands,
    #[command(flatten)]
    change: Change,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Create or update the services, and wait until they run or have completed
    #[command(after_long_help = "\
Examples:
  meros compose up
  meros compose up web
  meros compose up compose.yaml production.yaml --project-name shop --dry-run")]
    Up {
        #[command(flatten)]
        operands: Operands,
        #[command(flatten)]
        up: up::UpFlags,
        #[command(flatten)]
        flags: changes::ChangeFlags,
    },
    /// Build the images of the services, and change no service
    Build {
        #[command(flatten)]
        operands: Operands,
        #[command(flatten)]
        cluster: Cluster,
        #[command(flatten)]
        options: meros_cli_images::build::Options,
    },
    /// Remove the services; the data of their named volumes is kept
    Down {
        #[command(flatten)]
        operands: Operands,
        #[command(flatten)]
        flags: changes::ChangeFlags,
        /// The default: services that are no longer in the files are removed, too
        #[arg(long, hide = true)]
        remove_orphans: bool,
    },
    /// Replace the tasks of the services; one that has ended runs again if it is named
    Restart(Changed),
    /// End the tasks of the services, and keep their definitions and volumes
    Stop(Changed),
    /// Undo stop, without reading changes of the files; jobs don't run again
    Start(Changed),
    /// Run a command once with the settings of a service, and exit with its exit code
    #[command(after_long_help = "\
Examples:
  meros compose run --rm web python manage.py migrate")]
    Run(one_off::Flags),
    /// List the tasks of the services
    Ps {
        #[command(flatten)]
        operands: Operands,
        /// The default: services that have ended are listed, too
        #[arg(short, long, hide = true)]
        all: bool,
        #[command(flatten)]
        quiet: Quiet,
        #[command(flatten)]
        listing: Listing,
    },
    /// Print the output of the services
    Logs {
        #[command(flatten)]
        operands: Operands,
        #[command(flatten)]
        flags: inspect::LogFlags,
    },
    /// Run a command in a task of a service
    #[command(after_long_help = "\
Examples:
  meros compose exec web sh
  meros compose exec -T db psql -U shop <dump.sql")]
    Exec(exec::Flags),
    /// List the projects of the cluster
    #[command(alias = "list")]
    Ls(Listing),
    /// Print the apps and jobs that the files map to, as JSON; needs no cluster
    Config {
        #[command(flatten)]
        operands: Operands,
        /// Only check the files
        #[arg(short, long)]
        quiet: bool,
        #[command(flatten)]
        format: Format,
    },
}

pub(crate) async fn run(Flags { mut shared, verb }: Flags) -> Result<(), Failure> {
    shared.project.namespace = namespace::current();
    let batch = shared.batch.api();
    match verb {
        Verb::Up { operands, up, flags } => {
            let (project, report) = shared.project(&operands)?;
            let selection =
                Selection { services: operands.services(), skips_dependencies: up.no_deps };
            let running = Running::read(&flags.change.cluster, &batch, &project.id).await;
            // Mistakes in the files are reported also if the cluster is out of reach.
            let mut deployed = match &running {
                Ok(running) => running.deployed(&flags.change.cluster, &project).await?,
                Err(_) => Deployed::default(),
            };
            deployed.builds_all = up.build;
            deployed.sends_folders |= up.send_files;
            let stack = shared.stack(&project, &selection, &deployed, report)?;
            up::run(stack, running?, &batch, &up, flags).await.map(drop)
        }
        Verb::Build { operands, cluster, options } => {
            let (project, mut report) = shared.project(&operands)?;
            let selection = Selection { services: operands.services(), skips_dependencies: true };
            let mut deployed = Running::read(&cluster, &batch, &project.id)
                .await?
                .deployed(&cluster, &project)
                .await?;
            deployed.builds_all = true;
            let stack = Stack::of(&project, &selection, &deployed, &mut report);
            // They are about running the services.
            report.warnings.clear();
            finish(report, false)?;
            sources::build(&cluster, &batch, &stack, &options).await
        }
        Verb::Down { operands, flags, .. } => {
            let running = shared.running(&operands, &flags.change.cluster, &batch).await?;
            let (id, services) = (running.id.clone(), operands.services());
            changes::down(running, &batch, services.is_empty(), &flags).await?;
            // Only the files say which volumes are the project's own.
            match flags.volumes.then(|| shared.project(&operands)) {
                Some(Ok((project, _))) => {
                    volumes::remove(&id, &OwnVolumes::of(&project, &services), &flags).await?;
                }
                Some(Err(_)) => errln!(
                    "warning: without the project's files its named volumes are kept; `meros volume remove` deletes them"
                ),
                None => {}
            }
            Ok(())
        }
        Verb::Run(flags) => one_off::run(&shared, &batch, flags).await,
        Verb::Stop(Changed { operands, change }) => {
            changes::stop(
                &shared.running(&operands, &change.cluster, &batch).await?,
                &batch,
                change,
            )
            .await
        }
        Verb::Start(Changed { operands, change }) => {
            changes::start(&shared.running(&operands, &change.cluster, &batch).await?, &change)
                .await
        }
        Verb::Restart(Changed { operands, change }) => {
            let running = shared.running(&operands, &change.cluster, &batch).await?;
            changes::restart(&running, &batch, &operands.services(), change).await
        }
        Verb::Ps { operands, quiet, listing, .. } => {
            let running = shared.running(&operands, &listing.cluster, &batch).await?;
            if quiet.quiet {
                running.tasks(&batch).await?.iter().for_each(|id| outln!("{}", escape(id)));
                return Ok(());
            }
            inspect::ps(&running, &batch, listing).await
        }
        Verb::Logs { operands, flags } => {
            let services = [operands.services(), flags.service.clone()].concat();
            let running =
                Running::select(&flags.cluster, &batch, &shared.id(&operands)?, &services).await?;
            inspect::logs(&running, flags).await
        }
        Verb::Exec(flags) => exec::run(&shared.id(&Operands::default())?, &batch, flags).await,
        Verb::Ls(listing) => projects::list(&batch, listing).await,
        Verb::Config { operands, quiet, format } => {
            let (project, report) = shared.project(&operands)?;
            let selection = Selection { services: operands.services(), skips_dependencies: false };
            let stack = shared.stack(&project, &selection, &Deployed::default(), report)?;
            // `up` gets the same from the frameworks. They depend on the agents, so `--strict` passes them.
            stack.option_warnings().iter().for_each(|line| errln!("warning: {}", escape(line)));
            if !quiet {
                format.print(&stack.group());
            }
            Ok(())
        }
    }
}

impl Operands {
    fn services(&self) -> Vec<String> {
        let services = self.operands.iter().filter(|it| !names_files(it));
        services.map(|it| it.to_string_lossy().into_owned()).collect()
    }
}

impl Shared {
    fn sources(&self, Operands { operands }: &Operands) -> Result<Sources, Failure> {
        let files = self.file.iter().chain(operands.iter().filter(|it| names_files(it)));
        Sources::read(&Vec::from_iter(files.cloned()), &self.project, shell_variables().collect())
            .map_err(Failure::new)
    }

    fn project(&self, operands: &Operands) -> Result<(Project, Report), Failure> {
        self.sources(operands)?.into_project().map_err(Failure::new)
    }

    /// A project can be inspected and removed without its files, or with files that no longer map.
    fn id(&self, operands: &Operands) -> Result<String, Failure> {
        match &self.project.project_name {
            Some(name) => group_id(name, self.project.namespace).map_err(Failure::new),
            None => self.sources(operands).map(|sources| sources.id),
        }
    }

    async fn running(
        &self,
        operands: &Operands,
        cluster: &Cluster,
        batch: &Api,
    ) -> Result<Running, Failure> {
        Running::select(cluster, batch, &self.id(operands)?, &operands.services()).await
    }

    fn stack(
        &self,
        project: &Project,
        selection: &Selection,
        deployed: &Deployed,
        mut report: Report,
    ) -> Result<Stack, Failure> {
        let stack = Stack::of(project, selection, deployed, &mut report);
        finish(report, self.strict).map(|()| stack)
    }
}

fn shell_variables() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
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
