//! The agents that take part in networks: for `meros network hosts`, `why` and `agent show`.

use std::collections::{BTreeMap, BTreeSet};

use meros_api::networks::{Host, Networks};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::agents::{Agent, Agents};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::listing::Listing;
use meros_cli_shared::output::table::Table;
use serde_json::json;

use super::OFF;

#[derive(Debug, Default)]
pub struct Hosts(pub(super) Networks);

impl Hosts {
    pub async fn read(master: &Api) -> Result<Self, Failure> {
        master.get("/networks?summary=true").await.map(Self)
    }

    /// The lines of `agent show`.
    pub fn facts(&self, agent: &Agent) -> Vec<(&'static str, String)> {
        let Some(host) = self.0.hosts.iter().find(|it| it.agent == agent.id) else {
            return Vec::new();
        };
        let problems = host.all_problems().map(|it| ("network", it.to_owned()));
        [("subnets", host.subnets.join(", "))].into_iter().chain(problems).collect()
    }

    /// The problems of these agents' hosts, and those of other hosts that name one of their tunnels.
    pub fn problems_around(&self, agents: &BTreeSet<&str>) -> Vec<String> {
        let is_own = |host: &Host| host.members > 0 && agents.contains(&*host.agent);
        let own = self.0.hosts.iter().filter(|it| is_own(it));
        let tunnels = BTreeSet::from_iter(own.filter_map(|it| it.address.as_deref()));
        let has_own = |others: &[&str]| others.iter().any(|it| tunnels.contains(it));
        let mut lines = Vec::new();
        for host in &self.0.hosts {
            let problems = host.problems_with_tunnels().filter(|it| is_own(host) || has_own(&it.1));
            lines.extend(problems.map(|(it, _)| format!("network of {}: {it}", host.name())));
        }
        lines
    }
}

/// The host names of agents by their ids, as far as the master shows them.
pub(super) async fn names(master: &Api) -> BTreeMap<String, String> {
    let agents = Agents::of(master).await.unwrap_or_default().into_all();
    agents.into_iter().map(|it| (it.id, it.hostname)).collect()
}

pub(super) async fn list(listing: &Listing) -> Result<(), Failure> {
    let master = Api::master(&listing.cluster.master);
    let Hosts(Networks { enabled, hosts, .. }) = Hosts::read(&master).await?;
    if listing.format.is_data() {
        listing.format.print(&json!(hosts));
        return Ok(());
    }
    let names = names(&master).await;
    let mut table =
        Table::new(&["AGENT", "HOST", "TUNNEL", "SUBNETS", "MTU", "MEMBERS", "PROBLEMS"]);
    for host in &hosts {
        table.row(vec![
            host.agent.clone(),
            names.get(&host.agent).cloned().unwrap_or_default(),
            host.address.clone().unwrap_or_default(),
            host.subnets.join(", "),
            host.mtu.to_string(),
            host.members.to_string(),
            Vec::from_iter(host.all_problems()).join("; "),
        ]);
    }
    table.print(if enabled { "no agent runs with --cluster-network" } else { OFF });
    Ok(())
}
