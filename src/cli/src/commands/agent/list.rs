//! `meros agent list`: the agents that the master knows.

use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::agents::{Agent, Agents};
use meros_cli_shared::cluster::amounts::Amounts;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_cli_shared::output::numbers::{age, number};
use meros_cli_shared::output::table::Table;
use meros_proto::time::Timestamp;
use serde_json::Value;

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    quiet: Quiet,
    #[command(flatten)]
    listing: Listing,
    /// Show ports, reservations, the fault domain, the version and the time of registration, too
    #[arg(long)]
    wide: bool,
}

/// Columns that only the wide list has.
const WIDE: [&str; 5] = ["PORTS", "RESERVED CPUS", "REGION/ZONE", "VERSION", "SINCE"];

pub(super) async fn run(Flags { quiet, listing, wide }: Flags) -> Result<(), Failure> {
    let master = Api::master(&listing.cluster.master);
    if listing.format.is_data() {
        listing.format.print(&master.get::<Value>("/slaves").await?["slaves"]);
        return Ok(());
    }
    let wide = wide || listing.format.is_wide();
    let mut headings =
        vec!["AGENT", "HOST", "ADDRESS", "STATE", "CPUS USED", "MEM(MiB) USED", "DISK(MiB) USED"];
    headings.extend(WIDE.iter().filter(|_| wide));
    headings.extend(["AGE", "ATTRIBUTES"]);
    let mut table = Table::new(&headings);
    let agents = Agents::all(&master).await?;
    let is_registered = |agent: &Agent| !agent.address().is_empty();
    let asked = agents.iter().filter(|it| wide && is_registered(it)).map(Agent::api);
    let mut releases = meros_cli_shared::client::api::releases(asked.collect()).await.into_iter();
    for agent in agents {
        let mut row = Vec::from([&*agent.id, &agent.hostname, agent.address()].map(str::to_owned));
        row.push(agent.state().to_string());
        if is_registered(&agent) {
            row.extend(used(&agent));
            row.extend(releases.next().into_iter().flat_map(|release| details(&agent, release)));
            row.extend([age(since(&agent)), attributes(&agent)]);
        } else {
            row.resize(headings.len() - 1, String::new());
            row.iter_mut().filter(|cell| cell.is_empty()).for_each(|cell| cell.push('-'));
            row.push(String::new());
        }
        table.row(row);
    }
    table.print_unless(quiet, "no agents; start one with `meros agent --master HOST:PORT`");
    Ok(())
}

/// CPUs, memory and disk as `USED/ALL`.
pub(super) fn used(agent: &Agent) -> [String; 3] {
    let used = |of: fn(&Amounts) -> f64| {
        format!("{}/{}", number(of(&agent.used_resources)), number(of(&agent.resources)))
    };
    [used(|it| it.cpus), used(|it| it.mem), used(|it| it.disk)]
}

pub(super) fn since(agent: &Agent) -> Timestamp {
    Timestamp::from_millis((agent.registered_time * 1e3) as u64)
}

/// The cells of [`WIDE`].
pub(super) fn details(agent: &Agent, release: String) -> [String; 5] {
    let reserved = agent.reserved_resources.iter();
    let reserved = reserved.map(|(role, held)| format!("{role}:{}", number(held.cpus)));
    let place = |part: &str| agent.domain["fault_domain"][part]["name"].as_str();
    let domain = place("region").zip(place("zone"));
    [
        agent.resources.ports.clone().unwrap_or_default(),
        reserved.collect::<Vec<_>>().join(";"),
        domain.map(|(region, zone)| format!("{region}/{zone}")).unwrap_or_default(),
        release,
        since(agent).to_string(),
    ]
}

pub(super) fn attributes(agent: &Agent) -> String {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let pairs = agent.attributes.iter().map(|(name, value)| format!("{name}:{}", text(value)));
    pairs.collect::<Vec<_>>().join(";")
}
