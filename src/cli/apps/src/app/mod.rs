//! `meros app`: long-running apps, through Marathon.

pub mod apply;
pub mod change;
pub mod collision;
pub mod default_network;
mod definitions;
pub mod deployments;
pub mod from_options;
pub mod groups;
mod list;
pub mod listening;
mod orphans;
mod placement;
pub mod pods;
mod published;
pub mod removal;
mod replace;
mod rollback;
mod routed;
mod run;
mod scale;
mod settings;
mod show;
pub mod transfer;
mod update;
mod verbs;
mod versions;
pub mod why;
mod why_networks;

use std::path::PathBuf;

use clap::Subcommand;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::app_ids::path_in;
use meros_cli_shared::cluster::found::{Found, Scope};
use meros_cli_shared::cluster::statuses::Kind;
use meros_cli_shared::failure::Failure;
use meros_cli_tasks::init;
use meros_sdk::http::Method;
use serde_json::Value;

use change::{Change, ChangeRequest};
use default_network::{Omitted, keep_private};

pub use definitions::Definitions;
pub use scale::{resume, suspend};
pub use update::scaling;

/// Arguments of `meros app`.
#[derive(Debug, clap::Args)]
pub struct Flags {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Create an app from an image or a command
    ///
    /// Options are named as in `docker service create`. Each instance gets 0.1 CPUs and 128 MiB of memory
    /// unless options or its namespace say otherwise.
    #[command(after_long_help = "\
Examples:
  meros app run --name web --replicas 5 -p 8000:80 nginx
  meros app run --name cache --constraint rack==r1 -m 1g redis redis-server --save ''
  meros app run --name clock --cmd 'while date; do sleep 1; done'")]
    #[command(visible_alias = "create")]
    Run(Box<run::Flags>),
    /// Change the image, settings or number of instances of an app, a pod or all in a group
    ///
    /// Only what is named changes. Instances are replaced unless only their number changes.
    #[command(after_long_help = "\
Examples:
  meros app update web --image nginx:1.29 --parallelism 2
  meros app update web --env LOG=debug --env-rm TRACE --publish-rm 80
  meros app update shop --env LOG=debug
  meros app update clock --container server --memory 64m
  meros app update web -- nginx-debug -g 'daemon off;'")]
    Update(Box<update::Flags>),
    /// Write a commented file with an app
    Init(init::Flags),
    /// Create the apps and pods of YAML or JSON files, or change them where they exist
    Deploy {
        /// Files or folders of them: an app, a pod, a list or a group; `-` reads standard input
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
        #[command(flatten)]
        change: Change,
    },
    /// Print the definitions of apps and pods, as `deploy` reads them
    Export {
        /// Apps, pods or groups
        #[arg(value_name = "ID", default_value = "/")]
        ids: Vec<String>,
        #[command(flatten)]
        cluster: meros_cli_shared::client::addresses::Cluster,
    },
    /// List apps and pods
    List(list::Flags),
    /// Give up an instance of an ordered app with its volumes, and start its number afresh
    ///
    /// An unreachable instance isn't replaced by itself, because it may still run. Make sure that it has ended.
    #[command(after_long_help = "\
Examples:
  meros app replace db/2")]
    Replace(replace::Flags),
    #[command(flatten)]
    Orphans(orphans::Verb),
    #[command(flatten)]
    Shared(verbs::Verb),
}

/// Runs the verb.
pub async fn run(flags: Flags) -> Result<(), Failure> {
    match flags.verb {
        Verb::Run(flags) => run::run(*flags).await,
        Verb::Update(flags) => update::run(Scope::Any, *flags).await,
        Verb::Init(flags) => init::run(init::Kind::App, &flags),
        Verb::Deploy { files, change } => {
            let mut definitions = Definitions::read(&files)?;
            let marathon = Api::marathon(&change.cluster.marathon);
            keep_private(&mut definitions, &marathon, Omitted::Kept).await?;
            for (path, apps) in definitions.requests() {
                let (body, name_field) = (Some(apps.to_body()), &|path: &str| apps.locate(path));
                change
                    .clone()
                    .make(ChangeRequest {
                        method: Method::PUT,
                        path,
                        body,
                        apps: apps.ids(),
                        name_field,
                    })
                    .await?;
            }
            Ok(())
        }
        Verb::Export { ids, cluster } => {
            transfer::export(&Api::marathon(&cluster.marathon), &ids).await
        }
        Verb::List(flags) => list::run(Scope::Any, flags).await,
        Verb::Replace(flags) => replace::run(flags).await,
        Verb::Orphans(verb) => orphans::run(verb).await,
        Verb::Shared(verb) => Box::pin(verbs::run(Scope::Any, verb)).await,
    }
}

/// Finds what `wanted` names, for a verb that only works for apps.
async fn find_app(marathon: &Api, wanted: &str) -> Result<Found, Failure> {
    let found = Found::find(marathon, Scope::Any, wanted).await?;
    let id = &found.id;
    match found.kind {
        Kind::App => Ok(found),
        kind => Err(Failure::new(format!("{id} is a {}", kind.name())).hint(format!(
            "`meros app export {id}` prints its definition, and `meros apply` changes it"
        ))),
    }
}

/// Reads the app whose id is `wanted`, or the only one whose id begins with it.
async fn read_app(marathon: &Api, wanted: &str) -> Result<Value, Failure> {
    Ok(find_app(marathon, wanted).await?.definition)
}

/// The path of an app: ids may be given with or without a leading slash.
pub(crate) fn path(id: &str) -> String {
    path_in("apps", id)
}
