//! `meros gateway list`, and the nouns for what gateways serve.

pub mod acme;
pub mod certificate;
pub mod domain;
pub mod route;

mod items;

pub use items::explain;

use meros_api::gateways::NO_GATEWAY;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::listing::Listing;
use meros_cli_shared::output::table::Table;
use serde_json::json;

#[derive(Debug, clap::Subcommand)]
pub enum Order {
    /// List the connected gateways, with their ports and problems
    List(Listing),
}

pub async fn run(Order::List(listing): Order) -> Result<(), Failure> {
    let all = items::read(&listing.cluster.master, None).await?.gateways;
    if listing.format.is_data() {
        listing.format.print(&json!(all));
        return Ok(());
    }
    let mut table =
        Table::new(&["HOST", "STATE", "HTTP", "HTTPS", "GROUPS", "VERSION", "PROBLEMS"]);
    for it in all {
        let (groups, problems) = (it.groups.join(", "), it.problems.join(", "));
        table.row(vec![
            it.hostname,
            it.state,
            it.http_address,
            it.https_address,
            groups,
            it.version,
            problems,
        ]);
    }
    table.print(NO_GATEWAY);
    Ok(())
}
