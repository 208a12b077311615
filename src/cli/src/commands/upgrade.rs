//! `meros upgrade`: shows what an upgrade waits for, and finalizes it.

use clap::ArgGroup;
use meros_api::masters::{FinalizeOrder, Pending, Upgrade};
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::facts;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::table::Table;
use meros_objects::Spec;
use meros_objects::kinds::cluster_version::VersionOfCluster;
use meros_sdk::http::{Method, StatusCode};
use meros_web::attention::{self, Problem};
use serde_json::{Value, json};

#[derive(Debug, clap::Args)]
#[command(group(ArgGroup::new("step").required(true).args(["status", "finalize"])))]
pub(crate) struct Flags {
    /// Show which processes aren't upgraded yet, and which features wait for --finalize
    #[arg(long)]
    status: bool,
    /// Let all roles use this release's formats. After that, the previous release can't be started again
    #[arg(long)]
    finalize: bool,
    /// Finalize although agents, gateways or frameworks are absent or run another release
    #[arg(long, conflicts_with = "status")]
    force: bool,
    #[command(flatten)]
    cluster: Cluster,
    #[command(flatten)]
    format: Format,
}

pub(crate) async fn run(flags: Flags) -> Result<(), Failure> {
    let master = Api::master(&flags.cluster.master);
    if flags.finalize {
        let order = json!(FinalizeOrder { force: flags.force });
        master.call(Method::POST, "/masters/finalize", Some(&order)).await.map_err(explain)?;
    }
    let upgrade: Upgrade = master.get("/masters/upgrade").await.map_err(explain)?;
    match flags.format.is_data() {
        true => flags.format.print(&json!(upgrade)),
        false => print(upgrade),
    }
    Ok(())
}

/// What `meros status` says of an upgrade that isn't finalized.
pub(crate) async fn problem(master: &Api) -> Option<Problem> {
    let path = format!("/objects/{}", VersionOfCluster::KIND.plural);
    // Mesos and earlier releases have no such object.
    let versions: Value = master.get(&path).await.ok()?;
    attention::of_upgrade(&versions[0]["status"])
}

fn explain(failure: Failure) -> Failure {
    if failure.has_status(StatusCode::NOT_FOUND) {
        Failure::new("the leading master runs a release before 0.4.0")
            .hint("upgrade the masters first")
    } else if failure.has_status(StatusCode::CONFLICT) {
        failure.hint("`meros upgrade --status` lists them; --force waits only for the masters")
    } else {
        failure
    }
}

fn print(upgrade: Upgrade) {
    let is_finalized = upgrade.finalized;
    let state = match is_finalized {
        true => "finalized",
        false => "not finalized: the previous release can still be started",
    };
    facts::print([
        ("release", upgrade.release),
        ("state", state.to_owned()),
        ("waiting", upgrade.waiting.join("\n")),
    ]);
    let mut table = Table::new(&["NOT UPGRADED", "NAME", "REASON"]);
    for Pending { role, name, reason } in upgrade.pending {
        table.row(vec![role, name, reason]);
    }
    outln!();
    table.print(match is_finalized {
        true => "all processes run this release",
        false => "all processes run this release: `meros upgrade --finalize` ends the upgrade",
    });
}
