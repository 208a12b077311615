//! `meros network`: networks across hosts, their rules and their pools.

mod create;
mod hosts;
mod list;
mod parties;
mod pools;
mod rules;
mod why;

use clap::Subcommand;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::{Objects, Place};
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_objects::Spec;
use meros_objects::kinds::network::{DEFAULT_NETWORK, Network};

pub use hosts::Hosts;
pub use parties::short_names;

/// What a cluster without a pool lacks.
const OFF: &str =
    "the cluster has no pool, so no task can join a network: `meros network pool add`";

#[derive(Debug, Subcommand)]
pub enum Order {
    /// List networks, with the number of their members
    List(Selection),
    /// Create a network
    Create(create::Flags),
    /// Show a network with its members
    Show {
        /// Its name, or NAMESPACE/NAME
        name: String,
        #[command(flatten)]
        place: Place,
        #[command(flatten)]
        format: Format,
    },
    /// Remove networks that have no members
    Remove {
        /// Their names
        #[arg(required = true)]
        names: Vec<String>,
        #[command(flatten)]
        place: Place,
    },
    /// Explain whether an app, a task or an address may connect to another
    Why(why::Flags),
    /// List the agents that take part, with their subnets and problems
    Hosts(Listing),
    /// Allow connections between networks and apps, or limit connections out
    #[command(subcommand)]
    Rule(rules::Order),
    /// List, add or remove the addresses that containers get
    #[command(subcommand)]
    Pool(pools::Order),
}

#[derive(Debug, clap::Args)]
pub struct Selection {
    /// Only those of this namespace
    #[arg(long, short = 'n', value_name = "NAME")]
    namespace: Option<String>,
    #[command(flatten)]
    listing: Listing,
    #[command(flatten)]
    quiet: Quiet,
}

pub async fn run(order: Order) -> Result<(), Failure> {
    match order {
        Order::List(selection) => list::list(selection).await,
        Order::Create(flags) => create::run(flags).await,
        Order::Show { name, place, format } => list::show(&name, &place, format).await,
        Order::Remove { names, place } => remove(&names, &place).await,
        Order::Why(flags) => why::run(flags).await,
        Order::Hosts(listing) => hosts::list(&listing).await,
        Order::Rule(order) => rules::run(order).await,
        Order::Pool(order) => pools::run(order).await,
    }
}

async fn remove(names: &[String], place: &Place) -> Result<(), Failure> {
    for name in names {
        let (namespace, name) = split(name, place.namespace());
        if name == DEFAULT_NETWORK {
            return Err(Failure::new("the network default is built in, and can't be removed"));
        }
        let networks = Objects::new(&place.cluster.master, Network::KIND, Some(namespace.into()));
        networks.remove(&[name.to_owned()]).await?;
    }
    Ok(())
}

/// The namespace and the name in `NAMESPACE/NAME` or `NAME`.
fn split<'a>(network: &'a str, namespace: &'a str) -> (&'a str, &'a str) {
    network.split_once('/').filter(|it| !it.0.is_empty()).unwrap_or((namespace, network))
}
