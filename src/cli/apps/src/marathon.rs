//! `meros marathon VERB`: a running Marathon as a whole.

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::facts;
use meros_cli_shared::output::listing::Listing;
use meros_draft::json::text;
use meros_sdk::http::Method;
use serde_json::Value;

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
    let info: Value = marathon.get("/v2/info").await?;
    if listing.format.is_data() {
        listing.format.print(&info);
        return Ok(());
    }
    let (own, config) = (|value| text(value).to_owned(), &info["marathon_config"]);
    facts::print([
        ("leader", own(&info["leader"])),
        ("version", marathon.release().await.unwrap_or(own(&info["version"]))),
        ("framework", own(&info["frameworkId"])),
        ("name", own(&config["framework_name"])),
        ("role", own(&config["mesos_role"])),
        ("master", own(&config["master"])),
    ]);
    Ok(())
}
