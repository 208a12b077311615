//! `meros gateway list`, and the nouns for what gateways serve.

pub(crate) mod acme;
pub(crate) mod certificate;
pub(crate) mod domain;
pub(crate) mod route;

mod items;

pub(crate) use items::explain;

use serde_json::json;

use crate::failure::Failure;
use crate::output::listing::Listing;
use crate::output::table::Table;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Order {
    /// List the connected gateways, with their ports and problems
    List(Listing),
}

pub(crate) async fn run(Order::List(listing): Order) -> Result<(), Failure> {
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
    table.print("no gateway is connected: start one with `meros gateway`, or wait 15 s if the leader has just changed");
    Ok(())
}
