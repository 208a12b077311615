//! The chain that enforces a view's barriers. It exists only while there is one, so other packets don't pay for it.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use meros_networks::{View, net_of};

use super::script::listed;
use crate::cluster::{TABLE, TUNNELS};
use crate::order::{FORWARDED, PUBLIC, RELAYED, TUNNELLED};

const CHAIN: &str = "barriers";

/// The rules that the table has.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Barriers(Vec<String>);

impl Barriers {
    /// The commands for what has changed since the last call.
    pub(in crate::cluster) fn update(&mut self, view: &View) -> String {
        let rules = rules(view);
        if rules == self.0 {
            return String::new();
        }
        let mut script = format!(
            "add chain {TABLE} {CHAIN} {{ type filter hook forward priority {FORWARDED}; }}
            flush chain {TABLE} {CHAIN}\n"
        );
        script.extend(rules.iter().map(|it| format!("add rule {TABLE} {CHAIN} {it}\n")));
        if rules.is_empty() {
            script += &format!("delete chain {TABLE} {CHAIN}\n");
        }
        self.0 = rules;
        script
    }
}

/// A host's own address stands for its members' host ports.
fn rules(view: &View) -> Vec<String> {
    let mut rules = Vec::new();
    for barrier in view.barriers() {
        let mut remote = Vec::new();
        for peer in barrier.hosts.iter().filter_map(|it| view.peers().get(it)) {
            remote.extend(peer.subnets.iter().filter_map(net_of));
            remote.extend(peer.tunnel.iter().map(|it| Ipv4Net::from(Ipv4Addr::from(it.address))));
        }
        if !remote.is_empty() {
            let (own, remote) = (listed(&barrier.members), listed(Ipv4Net::aggregate(&remote)));
            rules.push(format!("oifname \"{TUNNELS}*\" ip saddr {own} ip daddr {remote} drop"));
            rules.push(format!("iifname \"{TUNNELS}*\" ip daddr {own} ip saddr {remote} drop"));
        }
    }
    if rules.is_empty() {
        return rules;
    }
    // The hosts themselves, what they relay, and ports that are published on every agent, need no member's rights.
    let exempt = [
        "ct original ip saddr @gateways accept".to_owned(),
        format!("ct mark & {RELAYED} != 0 accept"),
        format!("ct mark & {} == {PUBLIC} accept", PUBLIC | TUNNELLED),
    ];
    exempt.into_iter().chain(rules).collect()
}
