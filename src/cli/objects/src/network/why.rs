//! `meros network why`.

use meros_api::networks::{Detour, Explanation, Networks, Party};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::session::encoded;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::listing::Listing;
use meros_cli_shared::output::terminal::escape;
use meros_sdk::http::StatusCode;
use meros_services::addresses::DEFAULT_RANGE;
use serde_json::json;

const PARTIES: &str = "name a running app (/shop/web), job or task that is in a network, a Compose \
    service (PROJECT/SERVICE), or an IPv4 address. For a network name one of its members (`meros \
    network inspect`), and for a host or an outside name its address";

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// The app, job, task or Compose service that connects, or its address
    from: String,
    /// What it connects to: the same, or the address of a host or a service
    to: String,
    /// As in 80 or 53/udp
    port: String,
    /// That of the agents, from which the addresses of services follow
    #[arg(long, value_name = "SUBNET", default_value = DEFAULT_RANGE)]
    virtual_ip_range: String,
    #[command(flatten)]
    listing: Listing,
}

pub(super) async fn run(flags: Flags) -> Result<(), Failure> {
    let Flags { from, to, port, virtual_ip_range, listing } = flags;
    let master = Api::master(&listing.cluster.master);
    let members = match namespace::current() {
        Some(_) => master.get::<Networks>("/networks").await?.members.unwrap_or_default(),
        None => Vec::new(),
    };
    let [from, to] = [from, to].map(|name| {
        let mut own = [namespace::app_id(&name), namespace::job_id(&name)].into_iter();
        own.find(|id| members.iter().any(|it| it.app == *id)).unwrap_or_else(|| app_of(name))
    });
    let port = port.to_ascii_lowercase();
    let [from, to, port_query, range] =
        [&from, &to, &port, &virtual_ip_range].map(|it| encoded(it));
    let path =
        format!("/networks/why?from={from}&to={to}&port={port_query}&virtualIpRange={range}");
    let answer = master.get::<Explanation>(&path).await;
    let answer = answer.map_err(|it| match it.has_status(StatusCode::NOT_FOUND) {
        true => it.or_hint(PARTIES),
        false => it,
    })?;
    if listing.format.is_data() {
        listing.format.print(&json!(answer));
        return Ok(());
    }
    for verdict in answer.verdicts {
        let may = if verdict.allowed { "may" } else { "may not" };
        let (from, to, reason) = (party(&verdict.from), party(&verdict.to), &verdict.reason);
        let way = match &verdict.via {
            None => port.clone(),
            Some(Detour { kind, address, target_port }) => {
                format!("{target_port} by the {kind} {address}:{port}")
            }
        };
        outln!("{}", escape(&format!("{from} {may} connect to {to} on {way}: {reason}")));
    }
    for it in answer.problems {
        outln!("{}", escape(&format!("agent {}: {}", it.agent, it.problem)));
    }
    Ok(())
}

/// `/shop/web` for `web.shop.marathon.meros.internal`, and any other name as it is.
fn app_of(name: String) -> String {
    match name.trim_end_matches('.').strip_suffix(".marathon.meros.internal") {
        Some(labels) => labels.rsplit('.').flat_map(|it| ["/", it]).collect(),
        None => name,
    }
}

fn party(party: &Party) -> String {
    let name =
        party.app.iter().chain(&party.task).find(|it| !it.is_empty()).unwrap_or(&party.address);
    match party.networks.as_deref().unwrap_or_default() {
        [] => name.clone(),
        networks => format!("{name} (in {})", networks.join(", ")),
    }
}
