//! `meros agents`: the agents that the master knows.

use std::collections::{BTreeMap, BTreeSet};

use meros_proto::time::Timestamp;
use serde_json::Value;

use super::drain;
use crate::client::api::Api;
use crate::cluster::agents::{Agent, Agents, State};
use crate::cluster::amounts::Amounts;
use crate::cluster::services::Services;
use crate::failure::Failure;
use crate::output::listing::Listing;
use crate::output::numbers::number;
use crate::output::table::Table;

/// Arguments of `meros agents`.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Flags {
    #[command(subcommand)]
    order: Option<Order>,
    #[command(flatten)]
    listing: Listing,
    /// Show ports, reservations, the fault domain, the version and the time of registration, too
    #[arg(long)]
    wide: bool,
}

#[derive(Debug, clap::Subcommand)]
enum Order {
    /// Set or remove labels, which work like attributes in constraints
    Label {
        #[command(flatten)]
        which: drain::Which,
        /// NAME=VALUE sets a label, NAME- removes it
        #[arg(required = true, value_name = "LABEL", value_parser = label_change)]
        changes: Vec<(String, Option<String>)>,
    },
}

fn label_change(text: &str) -> Result<(String, Option<String>), &'static str> {
    match text.split_once(['=', ':']) {
        Some((name, value)) => Ok((name.to_owned(), Some(value.to_owned()))),
        None => Ok((
            text.strip_suffix('-').ok_or("write NAME=VALUE, or NAME- to remove it")?.to_owned(),
            None,
        )),
    }
}

async fn label(Order::Label { which, changes }: Order) -> Result<(), Failure> {
    let master = Api::master(which.master());
    let id = which.find(&master).await?.id;
    let body = serde_json::json!({"agent_id": id, "labels": BTreeMap::from_iter(changes)});
    master.call(meros_sdk::http::Method::POST, "/agents/labels", Some(&body)).await?;
    let labelled = Agents::of(&master).await?.find(&id).map(attributes).unwrap_or_default();
    outln!("{id}  {}", crate::output::terminal::escape(&labelled));
    Ok(())
}

/// Columns that only the wide list has.
const WIDE: [&str; 5] = ["PORTS", "RESERVED CPUS", "REGION/ZONE", "VERSION", "SINCE"];

/// Prints the list.
pub(crate) async fn run(Flags { order, listing, wide }: Flags) -> Result<(), Failure> {
    if let Some(order) = order {
        return label(order).await;
    }
    let master = Api::master(&listing.cluster.master);
    if listing.format.is_data() {
        listing.format.print(&master.get::<Value>("/slaves").await?["slaves"]);
        return Ok(());
    }
    let wide = wide || listing.format.is_wide();
    let mut headings =
        vec!["AGENT", "HOST", "ADDRESS", "STATE", "CPUS USED", "MEM(MB) USED", "DISK(MB) USED"];
    headings.extend(WIDE.iter().filter(|_| wide));
    headings.push("ATTRIBUTES");
    let mut table = Table::new(&headings);
    let agents = Agents::of(&master).await?.slaves;
    let silent = BTreeSet::from_iter(Services::silent_agents(&master).await);
    let asked = agents.iter().filter(|_| wide).map(|agent| Api::agent(agent.address()));
    let mut releases = crate::client::api::releases(asked.collect()).await.into_iter();
    for agent in agents {
        let used = |of: fn(&Amounts) -> f64| {
            format!("{}/{}", number(of(&agent.used_resources)), number(of(&agent.resources)))
        };
        let state = match agent.state() {
            State::Active if silent.contains(&agent.id) => "silent".to_owned(),
            state => state.to_string(),
        };
        let mut cells = vec![used(|a| a.cpus), used(|a| a.mem), used(|a| a.disk)];
        if let Some(release) = releases.next() {
            cells.extend(details(&agent, release));
        }
        cells.push(attributes(&agent));
        let address = agent.address().to_owned();
        let mut row = vec![agent.id, agent.hostname, address, state];
        row.extend(cells);
        table.row(row);
    }
    table.print("no agents; start one with `meros agent --master HOST:PORT`");
    Ok(())
}

/// The cells of [`WIDE`].
fn details(agent: &Agent, release: String) -> [String; 5] {
    let reserved = agent.reserved_resources.iter();
    let reserved = reserved.map(|(role, held)| format!("{role}:{}", number(held.cpus)));
    let place = |part: &str| agent.domain["fault_domain"][part]["name"].as_str();
    let domain = place("region").zip(place("zone"));
    [
        agent.resources.ports.clone().unwrap_or_default(),
        reserved.collect::<Vec<_>>().join(";"),
        domain.map(|(region, zone)| format!("{region}/{zone}")).unwrap_or_default(),
        release,
        Timestamp::from_millis((agent.registered_time * 1e3) as u64).to_string(),
    ]
}

fn attributes(agent: &Agent) -> String {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let pairs = agent.attributes.iter().map(|(name, value)| format!("{name}:{}", text(value)));
    pairs.collect::<Vec<_>>().join(";")
}
