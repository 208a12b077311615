//! The agents that take part in networks: for `meros network hosts`, `status` and `agent show`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use meros_api::networks::{Host, Networks};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::agents::{Agent, Agents, State};
use meros_cli_shared::cluster::routes::Routes;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::listing::Listing;
use meros_cli_shared::output::table::Table;
use meros_web::attention::Problem;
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
        let names_tunnel = |problem: &str| {
            problem.split(' ').any(|it| tunnels.contains(it.trim_end_matches([',', '.', ':'])))
        };
        let mut lines = Vec::new();
        for host in &self.0.hosts {
            let problems = host.problems.iter().filter(|it| is_own(host) || names_tunnel(it));
            lines.extend(problems.map(|it| format!("network of {}: {it}", host.name())));
        }
        lines
    }

    /// An agent that is absent has a problem of its own.
    pub fn problems(&self, agents: &[Agent]) -> Vec<Problem> {
        let problems = self.0.hosts.iter().filter_map(|host| {
            let detail = Vec::from_iter(host.all_problems()).join("; ");
            let agent =
                agents.iter().take_while(|_| !detail.is_empty()).find(|it| it.id == host.agent)?;
            let state = match (host.connected, &host.shortage) {
                (false, _) if !matches!(agent.state(), State::Active | State::NoResources) => {
                    return None;
                }
                (false, _) => "disconnected",
                (true, Some(_)) => "no subnet",
                (true, None) => "failing",
            };
            Some(Problem {
                kind: "network",
                name: agent.hostname.clone(),
                state: state.into(),
                detail,
            })
        });
        problems.collect()
    }

    /// The active gateways that would send requests to members in clear. Only those that are named by their address,
    /// as after `meros init`, can be matched with a tunnel.
    pub async fn gateways_without_tunnel(&self, master: &Api) -> Vec<Problem> {
        if !self.0.encrypted || self.0.hosts.iter().all(|host| host.members == 0) {
            return Vec::new();
        }
        // No app has this id, so the answer has no routes.
        let Routes(answer) = Routes::of_app(master, "/").await;
        let active = answer.gateways.iter().filter(|gateway| gateway.state == "active");
        let exposed = active.map(|gateway| gateway.hostname.as_str()).filter(|name| {
            name.parse().is_ok_and(|address: Ipv4Addr| !address.is_loopback())
                && self.0.hosts.iter().all(|host| host.name() != *name)
        });
        let detail = "its host has no tunnel, so requests to apps cross the network in clear; on a \
            server without an agent, `meros init --no-tasks` adds one";
        let problem = |name: &str| Problem {
            kind: "gateway",
            name: name.to_owned(),
            state: "unencrypted".to_owned(),
            detail: detail.to_owned(),
        };
        exposed.map(problem).collect()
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
