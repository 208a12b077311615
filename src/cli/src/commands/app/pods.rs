//! `meros pods`: lists and removes pods.

use meros_draft::json::{items, text};
use serde_json::Value;

use super::change::Change;
use crate::client::api::Api;
use crate::failure::Failure;
use crate::output::listing::OrderOrList;
use crate::output::table::Table;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Order {
    /// End all instances of a pod and delete it, with the data in its persistent volumes
    Remove {
        /// The pod's id
        id: String,
        #[command(flatten)]
        change: Change,
    },
}

pub(crate) async fn run(OrderOrList { order, listing }: OrderOrList<Order>) -> Result<(), Failure> {
    if let Some(Order::Remove { id, change }) = order {
        let path = super::path_in("pods", &id);
        let pod: Value = Api::marathon(&change.cluster.marathon).get(&path).await?;
        if !pod["id"].is_string() {
            let what = format!("there is no pod {id}");
            return Err(Failure::new(what).hint("`meros pods` lists them"));
        }
        return super::removal::remove(change, path, &pod).await;
    }
    let pods: Value = Api::marathon(&listing.cluster.marathon).get("/v2/pods/::status").await?;
    if listing.format.is_data() {
        listing.format.print(&pods);
        return Ok(());
    }
    let mut table = Table::new(&["ID", "STABLE", "STATE", "CONTAINERS"])
        .wide(listing.format, &["ROLE", "VERSION"]);
    for pod in items(&pods) {
        let stable = items(&pod["instances"]).filter(|it| it["status"] == "STABLE").count();
        let names: Vec<_> = items(&pod["spec"]["containers"]).map(|it| text(&it["name"])).collect();
        let counts = format!("{stable}/{}", pod["spec"]["scaling"]["instances"]);
        table.row(vec![
            text(&pod["id"]).into(),
            counts,
            text(&pod["status"]).to_lowercase(),
            names.join(","),
            text(&pod["spec"]["role"]).into(),
            text(&pod["spec"]["version"]).into(),
        ]);
    }
    table.print("no pods; create one with `meros app deploy FILE`");
    Ok(())
}
