//! `meros role`: the roles, and what is allocated to each.

use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::amounts::Amounts;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::listing::Listing;
use meros_cli_shared::output::numbers::number;
use meros_cli_shared::output::table::Table;
use serde::Deserialize;
use serde_json::Value;

/// The master's answer to `/roles`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Roles {
    roles: Vec<Role>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Role {
    name: String,
    weight: f64,
    allocated: Amounts,
    offered: Amounts,
    reserved: Amounts,
    frameworks: Vec<String>,
}

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Order {
    /// List the roles, with their weights and resources
    List(Listing),
}

pub(crate) async fn run(Order::List(listing): Order) -> Result<(), Failure> {
    let master = Api::master(&listing.cluster.master);
    if listing.format.is_data() {
        listing.format.print(&master.get::<Value>("/roles").await?["roles"]);
        return Ok(());
    }
    let headings =
        ["ROLE", "WEIGHT", "FRAMEWORKS", "CPUS", "MEM(MiB)", "OFFERED CPUS", "RESERVED CPUS"];
    let mut table = Table::new(&headings);
    for role in master.get::<Roles>("/roles").await?.roles {
        table.row(vec![
            role.name,
            number(role.weight),
            role.frameworks.len().to_string(),
            number(role.allocated.cpus),
            number(role.allocated.mem),
            number(role.offered.cpus),
            number(role.reserved.cpus),
        ]);
    }
    table.print("no roles: no framework is registered");
    Ok(())
}
