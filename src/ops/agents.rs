//! `meros agents`: the agents that the master knows.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use meros_proto::time::Timestamp;
use serde::Deserialize;
use serde_json::Value;

use super::listing::{Amounts, Listing};
use super::services::Services;
use super::table::Table;
use super::{Api, Failure, drain, number};

/// The master's answer to `/slaves`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Agents {
    pub(crate) slaves: Vec<Agent>,
    /// Those that have yet to register with a new master.
    pub(super) recovered_slaves: Vec<Agent>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Agent {
    pub(crate) id: String,
    pub(crate) hostname: String,
    /// `slave(1)@ip:port`
    pid: String,
    active: bool,
    registered_time: f64,
    domain: Value,
    reserved_resources: BTreeMap<String, Amounts>,
    /// Missing in the answers of Mesos.
    connected: Option<bool>,
    deactivated: bool,
    drain_info: Option<DrainInfo>,
    resources: Amounts,
    pub(super) used_resources: Amounts,
    attributes: BTreeMap<String, Value>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct DrainInfo {
    state: String,
}

/// The state of an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Active,
    /// The master has lost the connection, and waits for the agent to return.
    Disconnected,
    /// An operator excluded it from offers.
    Deactivated,
    /// It is connected, but starts no tasks since its disk is full.
    Full,
    /// Its tasks are being moved or ended.
    Draining,
    /// Its tasks have ended.
    Drained,
}

impl Agents {
    pub(crate) async fn of(master: &Api) -> Result<Self, Failure> {
        master.get("/slaves").await
    }

    pub(crate) fn find(&self, id: &str) -> Option<&Agent> {
        self.slaves.iter().find(|agent| agent.id == id)
    }
}

impl Agent {
    pub(super) fn has_tasks(&self) -> bool {
        self.used_resources.cpus + self.used_resources.mem > 0.0
    }

    pub(super) fn state(&self) -> State {
        match self.drain_info.as_ref().map(|info| info.state.as_str()) {
            Some("DRAINED") => State::Drained,
            Some(_) => State::Draining,
            None if self.deactivated => State::Deactivated,
            None if self.connected == Some(true) && !self.active => State::Full,
            None if self.connected.unwrap_or(self.active) => State::Active,
            None => State::Disconnected,
        }
    }

    /// The cells of [`WIDE`].
    fn details(&self, release: String) -> [String; 5] {
        let reserved = self.reserved_resources.iter();
        let reserved = reserved.map(|(role, held)| format!("{role}:{}", number(held.cpus)));
        let place = |part: &str| self.domain["fault_domain"][part]["name"].as_str();
        let domain = place("region").zip(place("zone"));
        [
            self.resources.ports.clone().unwrap_or_default(),
            reserved.collect::<Vec<_>>().join(";"),
            domain.map(|(region, zone)| format!("{region}/{zone}")).unwrap_or_default(),
            release,
            Timestamp::from_millis((self.registered_time * 1e3) as u64).to_string(),
        ]
    }

    /// `ip:port` of its HTTP API.
    pub(crate) fn address(&self) -> &str {
        self.pid.split_once('@').map_or("", |(_, address)| address)
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Active => "active",
            Self::Disconnected => "disconnected",
            Self::Deactivated => "deactivated",
            Self::Full => "disk full",
            Self::Draining => "draining",
            Self::Drained => "drained",
        })
    }
}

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
    outln!("{id}  {}", super::terminal::escape(&labelled));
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
    let mut releases = super::api::releases(asked.collect()).await.into_iter();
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
            cells.extend(agent.details(release));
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

fn attributes(agent: &Agent) -> String {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let pairs = agent.attributes.iter().map(|(name, value)| format!("{name}:{}", text(value)));
    pairs.collect::<Vec<_>>().join(";")
}
