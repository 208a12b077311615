//! `meros services`: the virtual addresses, published ports and service ports, with their tasks.

use std::collections::BTreeSet;

use serde_json::Value;

use super::app_state::{items, text};
use super::listing::Listing;
use super::table::Table;
use super::{Api, Failure};

/// Prints the list.
pub(crate) async fn run(listing: Listing) -> Result<(), Failure> {
    let answer = Api::master(&listing.cluster.master).get::<Value>("/services").await?;
    if listing.format.is_data() {
        listing.format.print(&answer["services"]);
        return Ok(());
    }
    let mut table =
        Table::new(&["ADDRESS", "ON", "READY", "TASKS"]).wide(listing.format, &["BACKENDS"]);
    for service in items(&answer["services"]) {
        let backends = || items(&service["backends"]);
        let ready = || backends().filter(|backend| backend["ready"] == true);
        let groups = list(backends().flat_map(|backend| items(&backend["groups"])).map(text));
        let agents = match backends().all(|backend| backend["groups"].is_array()) {
            true if groups.is_empty() => "group *".to_owned(),
            true => format!("group {groups}"),
            false => "all agents".to_owned(),
        };
        table.row(vec![
            format!(
                "{}:{}/{}",
                text(&service["host"]),
                service["port"],
                text(&service["protocol"])
            ),
            agents,
            format!("{}/{}", ready().count(), backends().count()),
            list(backends().map(|backend| text(&backend["name"]))),
            list(ready().map(|backend| text(&backend["address"]))),
        ]);
    }
    table.print("no services: no running task has a VIP label, a published port or a service port");
    Ok(())
}

fn list<'a>(items: impl Iterator<Item = &'a str>) -> String {
    Vec::from_iter(BTreeSet::from_iter(items)).join(",")
}
