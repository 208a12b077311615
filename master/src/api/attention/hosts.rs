//! The rules for masters, agents, and the networks between their hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use meros_api::agents::{self, is_absent};
use meros_api::gateways::GatewayView;
use meros_api::hosts::Trouble;
use meros_api::networks::{Host, Networks};
use meros_master_core::Snapshot;
use meros_master_core::registry::Activity;
use meros_objects::problem::{Problem, ProblemKind};
use meros_services::liveness::Brake;

use crate::api::host_signs::Signs;
use crate::api::{Api, agent_states, masters};

/// An agent as the list shows it.
struct Agent {
    hostname: String,
    state: &'static str,
}

pub(super) fn of_masters(api: &Api) -> Vec<Problem> {
    let members = api.masters.members();
    let all = members.map(|members| masters::view(members, api));
    let silent = all.unwrap_or_default().masters.into_iter().filter(|master| !master.active);
    let detail = "the leader gets no answer from it";
    silent
        .map(|master| Problem::new(ProblemKind::Master, &master.address, "silent", detail))
        .collect()
}

/// Explains the brake on the replacement of dead hosts.
pub(in crate::api) fn of_brake(Brake { silent, agents }: &Brake) -> Trouble {
    let detail = format!(
        "{silent} of {agents} agents are silent, so the network or the masters may be at fault; their instances are \
         replaced only once the agents are unreachable"
    );
    Trouble { name: "dead hosts".to_owned(), state: "not replaced".to_owned(), detail }
}

/// The problems of agents, then those of their networks.
pub(super) fn of_agents(
    api: &Api,
    snapshot: &Snapshot,
    signs: &Signs,
    networks: &Networks,
) -> Vec<Problem> {
    let (mut agents, mut all) = (BTreeMap::new(), Vec::new());
    for agent in agent_states::all(snapshot) {
        let id = agent.id.as_str();
        let is_silent = matches!(agent.state, "active" | "no resources" | "Docker down")
            && signs.reports.get(id).is_some_and(|report| report.is_suspect);
        let is_cut_off = agent.registered.is_some_and(|agent| agent.is_cut_off)
            && signs.reports.get(id).is_some_and(|report| report.is_relayed);
        let state = match (is_cut_off, is_silent) {
            (true, _) => "cut off",
            (false, true) => "silent",
            (false, false) => agent.state,
        };
        let recorded = || {
            let read = api.masters.read_state(|it| it.state().location(agent.id).cloned());
            Some(read.ok()??.hostname)
        };
        let registered = agent.registered.map(|agent| agent.spec.hostname.to_string());
        let hostname = registered.or_else(recorded).unwrap_or_else(|| id.to_owned());
        // A host is drained in order to be switched off.
        let activity = || api.masters.read_state(|it| it.state().activity(agent.id)).ok().flatten();
        let shown = match is_absent(state) && matches!(activity(), Some(Activity::Drained(_))) {
            true => format!("drained, {state}"),
            false => state.to_owned(),
        };
        let problem =
            |detail| Problem::new(ProblemKind::Agent, &hostname, &shown, detail).about(id);
        all.extend(agents::trouble(id, state).map(problem));
        agents.insert(id, Agent { hostname, state });
    }
    all.extend(of_networks(networks, &agents));
    all
}

/// Applies to an active gateway that would send requests to members in clear. Only one that is named by its address,
/// as after `meros init`, can be matched with a tunnel.
pub(super) fn of_missing_tunnel(gateway: &GatewayView, networks: &Networks) -> Option<Problem> {
    let name = &gateway.hostname;
    let needs_tunnel = networks.encrypted && networks.hosts.iter().any(|host| host.members > 0);
    let is_exposed = gateway.state == "active"
        && needs_tunnel
        && name.parse().is_ok_and(|address: Ipv4Addr| !address.is_loopback())
        && networks.hosts.iter().all(|host| host.name() != name);
    let detail = "its host has no tunnel, so requests to apps cross the network in clear; on a server without an \
        agent, `meros init --no-tasks` adds one";
    is_exposed.then(|| Problem::new(ProblemKind::Gateway, name, "unencrypted", detail))
}

/// An agent that is absent has a problem of its own. So it doesn't count as disconnected from the networks, and what
/// other hosts say about its tunnel is left out.
fn of_networks(networks: &Networks, agents: &BTreeMap<&str, Agent>) -> Vec<Problem> {
    let is_away = |host: &&Host| agents.get(&*host.agent).is_some_and(|it| is_absent(it.state));
    let absent = networks.hosts.iter().filter(is_away).filter_map(|host| host.address.as_deref());
    let absent = BTreeSet::from_iter(absent);
    let is_explained =
        |tunnels: &[&str]| !tunnels.is_empty() && tunnels.iter().all(|it| absent.contains(it));
    let of_host = |host: &Host| {
        let agent = agents.get(&*host.agent).filter(|agent| !is_absent(agent.state))?;
        let state = match (host.connected, &host.shortage) {
            (false, _) if !matches!(agent.state, "active" | "no resources") => return None,
            (false, _) => "disconnected",
            (true, Some(_)) => "no subnet",
            (true, None) => "failing",
        };
        let explained = host.problems_with_tunnels().filter(|(_, tunnels)| is_explained(tunnels));
        let explained = Vec::from_iter(explained.map(|(problem, _)| problem));
        let detail =
            Vec::from_iter(host.all_problems().filter(|it| !explained.contains(it))).join("; ");
        let detail = Some(detail).filter(|detail| !detail.is_empty())?;
        Some(Problem::new(ProblemKind::Network, &agent.hostname, state, detail).about(&host.agent))
    };
    networks.hosts.iter().filter_map(of_host).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dead_host_is_no_problem_of_the_other_hosts_networks() {
        let host = |agent: &str, number: u8, tunnels: &[&str]| Host {
            agent: agent.to_owned(),
            address: Some(format!("10.0.0.{number}:51871")),
            connected: true,
            problems: vec!["The tunnel gets no answer.".to_owned()],
            problem_tunnels: vec![tunnels.iter().map(ToString::to_string).collect()],
            ..Host::default()
        };
        let hosts = vec![
            host("dead", 1, &["10.0.0.2:51871"]),
            host("blocked", 2, &["10.0.0.1:51871", "10.0.0.3:51871"]),
            host("fine", 3, &["10.0.0.1:51871"]),
            host("leaking", 4, &[]),
        ];
        let networks = Networks { hosts, ..Networks::default() };
        for (state, expected) in [
            ("silent", &["blocked", "leaking"][..]),
            ("active", &["dead", "blocked", "fine", "leaking"]),
        ] {
            let state_of = |id| if id == "dead" { state } else { "active" };
            let ids = networks.hosts.iter().map(|it| &*it.agent);
            let agents = ids.map(|id| (id, Agent { hostname: id.to_owned(), state: state_of(id) }));
            let problems = of_networks(&networks, &agents.collect());
            assert_eq!(Vec::from_iter(problems.iter().map(|problem| &problem.subject)), expected);
        }
    }
}
