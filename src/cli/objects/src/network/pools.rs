//! `meros network pool`.

use clap::Subcommand;
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Objects;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_objects::Spec;
use meros_objects::kinds::network_pool::NetworkPool;
use serde_json::json;

use super::{Hosts, OFF};

#[derive(Debug, Subcommand)]
pub enum Order {
    /// List the pools
    List {
        #[command(flatten)]
        listing: Listing,
        #[command(flatten)]
        quiet: Quiet,
    },
    /// Add a pool. The first turns networks on
    Add {
        /// Its name
        name: String,
        /// Addresses that nothing else in your network has, such as 10.200.0.0/16
        cidr: String,
        /// The prefix length of the subnets that agents get
        #[arg(long, value_name = "BITS", default_value_t = NetworkPool::default().subnet_length)]
        subnet_length: u8,
        /// Don't encrypt between hosts, if all other pools say so too
        #[arg(long)]
        unencrypted: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Remove pools of which no agent has a subnet
    Remove {
        /// Their names
        #[arg(required = true)]
        names: Vec<String>,
        #[command(flatten)]
        cluster: Cluster,
    },
}

pub(super) async fn run(order: Order) -> Result<(), Failure> {
    let pools = |cluster: &Cluster| Objects::new(&cluster.master, NetworkPool::KIND, None);
    match order {
        Order::List { listing, quiet } => {
            let master = Api::master(&listing.cluster.master);
            let is_on = Hosts::read(&master).await.is_ok_and(|it| it.0.enabled);
            let none = if is_on { master.none_of("pools") } else { OFF.to_owned() };
            pools(&listing.cluster).list(listing.format, quiet, &none).await
        }
        Order::Add { name, cidr, subnet_length, unencrypted, cluster } => {
            let pools = pools(&cluster);
            let spec = json!(NetworkPool { cidr, subnet_length, encrypted: !unencrypted });
            outln!("{} is added", pools.create(&name, spec).await?.key);
            if unencrypted && pools.all().await?.iter().any(|it| it.spec["encrypted"] == true) {
                errln!("warning: traffic stays encrypted, because another pool says so");
            }
            Ok(())
        }
        Order::Remove { names, cluster } => pools(&cluster).remove(&names).await,
    }
}
