//! `meros alert list` and `show`.

use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::cell;
use meros_cli_shared::output::facts;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_cli_shared::output::numbers::{age_of, ago};
use meros_cli_shared::output::table::Table;
use meros_objects::kinds::alert_receiver::{Channel, ClusterReceiver, Receiver, Status};
use meros_objects::{Object, Spec};
use meros_proto::spans;
use serde_json::json;

use super::Scope;

pub(super) async fn list(scope: &Scope, listing: &Listing, quiet: Quiet) -> Result<(), Failure> {
    let master = Api::master(&listing.cluster.master);
    let receivers = match scope.namespace() {
        Some(_) => scope.receivers(&listing.cluster).all().await?,
        None => all(&master).await?,
    };
    if listing.format.is_data() {
        listing.format.print(&json!(receivers));
        return Ok(());
    }
    let is_paused = is_paused(&master).await?;
    let mut table =
        Table::new(&["NAME", "NAMESPACE", "TYPE", "TO", "STATE", "FIRING", "LAST SENT"]);
    for receiver in &receivers {
        let status = receiver.receiver_status();
        table.row(vec![
            receiver.key.name.clone(),
            receiver.key.namespace.clone(),
            cell(&receiver.spec["type"]),
            target(receiver, &status),
            state(&status, is_paused).to_owned(),
            status.alerts.iter().filter(|it| it.ended.is_none()).count().to_string(),
            status.last_sent.as_deref().map(ago).unwrap_or_default(),
        ]);
    }
    table.print_unless(
        quiet,
        "no receivers that you may see; an admin adds one with `meros alert create`",
    );
    Ok(())
}

pub(super) async fn one(name: &str, scope: &Scope, listing: &Listing) -> Result<(), Failure> {
    let receiver = scope.receivers(&listing.cluster).get(name).await?;
    if listing.format.is_data() {
        listing.format.print(&json!(receiver));
        return Ok(());
    }
    let (spec, status) = (receiver.receiver().unwrap_or_default(), receiver.receiver_status());
    let is_paused = is_paused(&Api::master(&listing.cluster.master)).await?;
    let is_heartbeat = spec.channel == Channel::Heartbeat;
    facts::print([
        ("name", receiver.key.title()),
        ("type", cell(&receiver.spec["type"])),
        ("to", target(&receiver, &status)),
        (if is_heartbeat { "every" } else { "after" }, spans::text(spec.delay())),
        ("kinds", spec.kinds.join(", ")),
        ("state", state(&status, is_paused).to_owned()),
        ("failure", receiver.receiver_trouble().unwrap_or_default()),
        ("last sent", status.last_sent.as_deref().map(ago).unwrap_or_default()),
    ]);
    if is_heartbeat {
        return Ok(());
    }
    let mut table = Table::new(&["ALERT", "KIND", "STATE", "AGE", "SENT"]);
    for alert in status.alerts {
        let state = alert.ended.map_or_else(|| alert.states.join(", "), |_| "resolved".to_owned());
        let sent = if alert.sent { "yes" } else { "not yet" }.to_owned();
        table.row(vec![alert.name, alert.kind, state, age_of(&alert.since), sent]);
    }
    outln!();
    table.print("no alerts");
    Ok(())
}

/// Those that the caller may see.
async fn all(master: &Api) -> Result<Vec<Object>, Failure> {
    let mut all = Vec::new();
    for kind in [ClusterReceiver::KIND, Receiver::KIND] {
        all.extend(master.get::<Vec<Object>>(&format!("/objects/{}", kind.plural)).await?);
    }
    Ok(all)
}

async fn is_paused(master: &Api) -> Result<bool, Failure> {
    Ok(!master.get::<Vec<Object>>("/objects/pauses").await?.is_empty())
}

fn target(receiver: &Object, status: &Status) -> String {
    if status.host.is_empty() { cell(&receiver.spec["to"]) } else { status.host.clone() }
}

fn state(status: &Status, is_paused: bool) -> &'static str {
    match status.failure {
        _ if is_paused => "paused",
        Some(_) => "failing",
        None => "active",
    }
}
