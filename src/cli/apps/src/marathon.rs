//! `meros marathon VERB`: a running Marathon as a whole.

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::with_json::WithJson;
use meros_cli_shared::cluster::marathon::{INFO, Info};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::facts;
use meros_cli_shared::output::listing::Listing;
use meros_sdk::http::Method;

use crate::app::transfer;

#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Show the leader and its framework; JSON has all settings
    Show(Listing),
    /// Have the leader step down, so that a new one is elected. Tasks keep running
    Resign(Cluster),
    /// Copy the groups, apps and pods of another Marathon into a running one
    ///
    /// The source is only read. Its tasks and the data of its volumes are not taken over. What exists
    /// here already is left as it is, so an import can be repeated.
    Import(transfer::Import),
}

pub async fn run(verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Show(listing) => show(&listing).await,
        Verb::Resign(cluster) => {
            Api::marathon(&cluster.marathon).call(Method::DELETE, "/v2/leader", None).await?;
            outln!("the leader steps down; `meros marathon show` names the next one");
            Ok(())
        }
        Verb::Import(flags) => transfer::run(flags).await,
    }
}

async fn show(listing: &Listing) -> Result<(), Failure> {
    let marathon = Api::marathon(&listing.cluster.marathon);
    let WithJson { typed: info, json }: WithJson<Info> = marathon.get(INFO).await?;
    if listing.format.is_data() {
        listing.format.print(&json);
        return Ok(());
    }
    facts::print([
        ("leader", info.leader.unwrap_or_default()),
        ("version", marathon.release().await.unwrap_or(info.version)),
        ("framework", info.framework_id.unwrap_or_default()),
        ("name", info.config.framework_name.unwrap_or_default()),
        ("role", info.config.mesos_role.unwrap_or_default()),
        ("master", info.config.master.unwrap_or_default()),
    ]);
    Ok(())
}
