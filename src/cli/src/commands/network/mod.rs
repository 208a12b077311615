//! `meros network`: networks across hosts, their rules and their pools.

mod hosts;
mod list;
mod pools;
mod rules;
mod why;

use clap::Subcommand;
use meros_objects::Spec;
use meros_objects::kinds::network::Network;
use serde_json::json;

pub use hosts::Host;
pub(crate) use hosts::Hosts;

use super::objects::Place;
use crate::client::api::Api;
use crate::failure::Failure;
use crate::output::format::Format;
use crate::output::listing::{Listing, Quiet};

/// What a cluster without a pool lacks.
const OFF: &str =
    "the cluster has no pool, so no task can join a network: `meros network pool add`";

#[derive(Debug, Subcommand)]
pub(crate) enum Order {
    /// List networks, with the number of their members
    List(Selection),
    /// Create a network
    Create {
        /// Its name
        name: String,
        /// Give its members no way out of the cluster's networks
        #[arg(long)]
        internal: bool,
        #[command(flatten)]
        place: Place,
    },
    /// Show a network with its members
    Show {
        /// Its name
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
pub(crate) struct Selection {
    /// Only those of this namespace
    #[arg(long, short = 'n', value_name = "NAME")]
    namespace: Option<String>,
    #[command(flatten)]
    listing: Listing,
    #[command(flatten)]
    quiet: Quiet,
}

pub(crate) async fn run(order: Order) -> Result<(), Failure> {
    match order {
        Order::List(selection) => list::list(selection).await,
        Order::Create { name, internal, place } => {
            let networks = place.objects(Network::KIND);
            outln!("{} is created", networks.create(&name, json!(Network { internal })).await?.key);
            if Hosts::read(&Api::master(&place.cluster.master)).await.is_ok_and(|it| !it.enabled) {
                errln!("warning: {OFF}");
            }
            Ok(())
        }
        Order::Show { name, place, format } => list::show(&name, &place, format).await,
        Order::Remove { names, place } => place.objects(Network::KIND).remove(&names).await,
        Order::Why(flags) => why::run(flags).await,
        Order::Hosts(listing) => hosts::list(&listing).await,
        Order::Rule(order) => rules::run(order).await,
        Order::Pool(order) => pools::run(order).await,
    }
}
