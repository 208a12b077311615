//! `meros deploy`: from a folder to a URL. A Compose file becomes a project, and a Dockerfile alone one app.

mod addresses;
mod single_app;

use std::path::PathBuf;

use meros_cli_apps::app::change::Change;
use meros_cli_apps::app::listening;
use meros_cli_images::build::{Inputs, Options, dockerfile_in};
use meros_cli_shared::client::addresses::BatchAddress;
use meros_cli_shared::failure::Failure;
use meros_compose::{ProjectFlags, has_project};

use super::compose::deployed::Deployment;

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// The folder with the Compose file or the Dockerfile
    #[arg(default_value = ".")]
    folder: PathBuf,
    /// Other Compose files, or another Dockerfile
    #[arg(short, long)]
    file: Vec<PathBuf>,
    /// Serve it under this name, with HTTPS. It stays until --domain-rm removes it
    #[arg(long, value_name = "[SERVICE=]NAME[:PORT]")]
    domain: Vec<String>,
    /// Remove a domain that --domain has added
    #[arg(long, value_name = "NAME")]
    domain_rm: Vec<String>,
    /// Remove services that are no longer in the Compose file
    #[arg(long)]
    prune: bool,
    /// Only check everything, and print what would be built and changed
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    project: ProjectFlags,
    #[command(flatten)]
    change: Change,
    #[command(flatten)]
    batch: BatchAddress,
    /// Without a Compose file: options of `meros app run`, such as --replicas 3 or --env LOG=debug. They stay
    #[arg(last = true, value_name = "APP OPTIONS")]
    app_options: Vec<String>,
    #[command(flatten)]
    inputs: Inputs,
    #[command(flatten)]
    options: Options,
}

pub(crate) async fn run(mut flags: Flags) -> Result<(), Failure> {
    (flags.change.is_of_deploy, flags.change.is_of_files) = (true, true);
    let change = flags.change.clone();
    let shows_addresses = !flags.dry_run && change.waits() && !change.format.is_data();
    let is_yaml = |file: &PathBuf| file.extension().is_some_and(|it| it == "yml" || it == "yaml");
    let apps = match &flags.file[..] {
        [file] if !is_yaml(file) => vec![Box::pin(single_app::deploy(flags)).await?],
        [] if !has_project(&flags.folder) && dockerfile_in(&flags.folder).is_some() => {
            vec![Box::pin(single_app::deploy(flags)).await?]
        }
        [] if !has_project(&flags.folder) => {
            let what = format!(
                "there is neither a Compose file nor a Dockerfile in '{}'",
                flags.folder.display()
            );
            return Err(Failure::new(what).hint("name the project's folder, or a file with --file"));
        }
        _ => deploy_project(flags).await?,
    };
    if shows_addresses {
        listening::await_start(&change.cluster, &apps).await?;
        addresses::print(&change.cluster, &apps).await;
    }
    Ok(())
}

async fn deploy_project(flags: Flags) -> Result<Vec<String>, Failure> {
    if !flags.app_options.is_empty() || flags.inputs != Inputs::default() {
        let what = "options for an app or its Dockerfile belong into the Compose file";
        return Err(Failure::new(what).hint("--file Dockerfile deploys only that"));
    }
    let deployment = Deployment {
        files: if flags.file.is_empty() { vec![flags.folder] } else { flags.file },
        project: flags.project,
        added_domains: flags.domain,
        removed_domains: flags.domain_rm,
        prunes: flags.prune,
        is_dry_run: flags.dry_run,
        build_options: flags.options,
        change: flags.change,
    };
    deployment.run(&flags.batch.api()).await
}
