//! The verbs that work alike for apps, pods and groups.

use std::collections::BTreeSet;

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::app_ids::path_in;
use meros_cli_shared::cluster::apps::AppState;
use meros_cli_shared::cluster::found::{Found, Scope};
use meros_cli_shared::cluster::statuses::{Kind, Status};
use meros_cli_shared::cluster::target::Target;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_cli_shared::output::listing::Listing;
use meros_cli_shared::output::terminal::escape;
use meros_cli_tasks::task::Inside;
use meros_cli_tasks::task::list::View;
use meros_sdk::http::{Method, StatusCode};

use super::change::{Change, ChangeRequest};
use super::{removal, rollback, scale, show, versions, why};

#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Show apps or pods with their tasks, or groups with their members
    Show {
        #[command(flatten)]
        names: Names,
        /// Print the definition of this version, as `history --versions` lists it
        #[arg(long, value_name = "VERSION")]
        at: Option<String>,
        #[command(flatten)]
        listing: Listing,
    },
    /// List the tasks of apps, pods or groups
    Tasks {
        #[command(flatten)]
        names: Names,
        #[command(flatten)]
        view: View,
    },
    /// Explain why an app, a pod or a group isn't running as requested
    Why {
        /// Its id, or a unique beginning of it
        id: String,
        #[command(flatten)]
        listing: Listing,
    },
    #[command(flatten)]
    Inside(Inside),
    /// List the revisions of an app or pod with what changed in each, or the versions of a group
    History {
        /// Its id
        id: String,
        /// List the versions, which also count scaling
        #[arg(long)]
        versions: bool,
        #[command(flatten)]
        listing: Listing,
    },
    /// Return an app or pod to its previous stable revision, or a group to its previous version
    ///
    /// Prints the difference first. A revision keeps today's number of instances, and a version brings its own.
    /// During an update, instances of the stable revision keep running.
    Rollback(rollback::Flags),
    /// Change the number of instances
    #[command(after_long_help = "\
Examples:
  meros app scale web=3 worker=10
  meros app scale web 3
  meros group scale shop --by 2")]
    Scale(scale::Flags),
    /// End all instances, and keep the definition and the volumes
    #[command(visible_alias = "stop")]
    Suspend(Changed),
    /// Undo suspend: return to the last number of instances
    #[command(visible_alias = "start")]
    Resume(Changed),
    /// Replace all instances; in a group, one app after the other
    Restart(Changed),
    /// Spread the instances evenly over the agents, replacing as few as possible
    Rebalance(Changed),
    /// End the pause that follows failures, so that the next try starts at once
    Retry {
        #[command(flatten)]
        names: Names,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// End all instances and delete the definition, with the data in persistent volumes
    Remove(Changed),
}

#[derive(Debug, clap::Args)]
pub struct Names {
    /// Ids, or unique beginnings of them
    #[arg(required = true, value_name = "ID")]
    ids: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub struct Changed {
    #[command(flatten)]
    names: Names,
    #[command(flatten)]
    change: Change,
}

pub(super) async fn run(scope: Scope, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Show { names, at, listing: Listing { cluster, format, .. } } => {
            let marathon = Api::marathon(&cluster.marathon);
            for (place, found) in names.to_read(&marathon, scope).await?.into_iter().enumerate() {
                if place > 0 && !format.is_data() {
                    outln!();
                }
                match &at {
                    Some(version) => {
                        format.print(&versions::definition(&marathon, &found, version).await?);
                    }
                    None => show::run(&marathon, &cluster.master, found, format).await?,
                }
            }
            Ok(())
        }
        Verb::Tasks { names, view } => {
            let marathon = Api::marathon(&view.listing.cluster.marathon);
            let found = names.to_read(&marathon, scope).await?;
            let notes = match view.listing.format.is_data() || view.quiet.quiet {
                true => Vec::new(),
                false => given_up_among(&marathon, &found).await?,
            };
            let target = |it: Found| match it.kind {
                Kind::Group => Target::Group(it.id.trim_end_matches('/').to_owned()),
                _ => Target::App(it.id),
            };
            view.print_of(&Vec::from_iter(found.into_iter().map(target))).await?;
            notes.iter().for_each(|line| outln!("{}", escape(line)));
            Ok(())
        }
        Verb::Why { id, listing: Listing { cluster, format, .. } } => {
            let found = Found::to_read(&Api::marathon(&cluster.marathon), scope, &id).await?;
            why::run(&cluster, found, format).await
        }
        Verb::Inside(verb) => verb.run().await,
        Verb::History { id, versions, listing: Listing { cluster, format, .. } } => {
            let marathon = Api::marathon(&cluster.marathon);
            let found = Found::to_read(&marathon, scope, &id).await?;
            match versions || found.kind == Kind::Group {
                true => versions::print(&marathon, &found, format).await,
                false => rollback::history(&marathon, &found.id, format).await,
            }
        }
        Verb::Rollback(flags) => rollback::run(scope, flags).await,
        Verb::Scale(flags) => scale::run(scope, flags).await,
        Verb::Suspend(it) => scale::suspend(&it.change, it.members(scope).await?).await,
        Verb::Resume(it) => scale::resume(&it.change, it.members(scope).await?).await,
        Verb::Restart(it) => it.post(scope, "/restart").await,
        Verb::Rebalance(it) => it.post(scope, "/rebalance").await,
        Verb::Retry { names, confirmation, cluster } => {
            let marathon = Api::marathon(&cluster.marathon);
            retry(&marathon, &names.members(&marathon, scope, confirmation).await?).await
        }
        Verb::Remove(Changed { names, change }) => removal::run(scope, &names.ids, change).await,
    }
}

impl Names {
    async fn to_read(&self, marathon: &Api, scope: Scope) -> Result<Vec<Found>, Failure> {
        let mut all = Vec::new();
        for id in &self.ids {
            all.push(Found::to_read(marathon, scope, id).await?);
        }
        Ok(all)
    }

    /// The apps and pods to change, each once. Nothing is changed unless all names are known.
    async fn members(
        &self,
        marathon: &Api,
        scope: Scope,
        confirmation: Confirmation,
    ) -> Result<Vec<Found>, Failure> {
        let mut all: Vec<Found> = Vec::new();
        for id in &self.ids {
            let found = Found::find(marathon, scope, id).await?;
            found.confirm(id, confirmation)?;
            let mut members = found.members();
            members.retain(|it| all.iter().all(|other| other.id != it.id));
            all.extend(members);
        }
        match all.is_empty() {
            true => {
                Err(Failure::new(format!("there are no apps or pods in {}", self.ids.join(", "))))
            }
            false => Ok(all),
        }
    }
}

impl Changed {
    async fn members(&self, scope: Scope) -> Result<Vec<Found>, Failure> {
        let marathon = Api::marathon(&self.change.cluster.marathon);
        self.names.members(&marathon, scope, self.change.confirmation).await
    }

    /// These routes of apps also take pods.
    async fn post(self, scope: Scope, below: &str) -> Result<(), Failure> {
        for member in self.members(scope).await? {
            let mut request = ChangeRequest::for_app(Method::POST, &member.id, None);
            request.path.push_str(below);
            self.change.clone().make(request).await?;
        }
        Ok(())
    }
}

/// A line for each app of which instances stay ended after failures, since those have no running task.
async fn given_up_among(marathon: &Api, all: &[Found]) -> Result<Vec<String>, Failure> {
    let mut failed = BTreeSet::new();
    for found in all {
        let members = Status::within(marathon, &found.id, "").await?.into_iter();
        failed.extend(
            members.filter(|it| it.kind == Kind::App && it.state == "failed").map(|it| it.id),
        );
    }
    if failed.is_empty() {
        return Ok(Vec::new());
    }
    let states = AppState::read(marathon, &failed).await?;
    Ok(states.iter().filter_map(|it| Some(it.giving_up()?.join("; "))).collect())
}

async fn retry(marathon: &Api, members: &[Found]) -> Result<(), Failure> {
    for Found { id, .. } in members {
        match marathon.call(Method::DELETE, &(path_in("queue", id) + "/delay"), None).await {
            Ok(_) => outln!("{id} is tried again now"),
            Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => {
                outln!("no instance of {id} waits");
            }
            Err(failure) => return Err(failure),
        }
    }
    Ok(())
}
