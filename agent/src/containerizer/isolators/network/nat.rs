//! A bridge's nftables table: masquerading, and one map of all published ports. Blocks.

use std::collections::HashMap;
use std::fs;
use std::io;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use meros_agent_services::{run_nft, turn_forwarding_on};

use crate::containerizer::request::PortMapping;
use crate::containerizer::state::State;

/// How other hosts reach the containers of a bridge.
#[derive(Debug, Clone, Copy)]
pub(super) struct Access {
    /// Where their ports are published.
    pub(super) publish_address: Ipv4Addr,
    /// Whether hosts with a route to the subnet reach all of their ports.
    pub(super) is_routed: bool,
}

#[derive(Debug)]
pub(super) struct Nat {
    table: String,
    /// By key of the map. A port may be given to a new container before the old one is released.
    owners: HashMap<String, Ipv4Addr>,
}

impl Nat {
    /// Replaces the table in one transaction.
    pub(super) fn create(
        bridge: &str,
        subnet: Ipv4Net,
        Access { publish_address, is_routed }: Access,
        members: &[&State],
    ) -> io::Result<Self> {
        let local = match publish_address {
            Ipv4Addr::UNSPECIFIED => "fib daddr type local".to_owned(),
            address => format!("ip daddr {address}"),
        };
        let forward = format!("{local} dnat ip to meta l4proto . th dport map @ports");
        let unasked = if is_routed { "accept" } else { "drop" };
        let mut script = format!(
            "add table ip {bridge}
            delete table ip {bridge}
            table ip {bridge} {{
                map ports {{ type inet_proto . inet_service : ipv4_addr . inet_service; }}
                chain guard {{
                    type filter hook prerouting priority -300
                    iifname {bridge} ip daddr 127.0.0.0/8 drop
                    iifname {bridge} ip saddr 127.0.0.0/8 drop
                }}
                chain forwarded {{
                    type filter hook forward priority 10
                    oifname != {bridge} accept
                    ct state established,related accept
                    ct status dnat accept
                    iifname \"meros*\" accept
                    iifname docker0 accept
                    {unasked}
                }}
                chain incoming {{ type nat hook prerouting priority -100; ip daddr != 127.0.0.0/8 {forward}; }}
                chain own {{ type nat hook output priority -100; {forward}; }}
                chain outgoing {{
                    type nat hook postrouting priority 100
                    ip saddr {subnet} ip daddr != {subnet} oifname != {bridge} masquerade
                    ip saddr {{ 127.0.0.0/8, {subnet} }} ip daddr {subnet} ct status dnat masquerade
                }}
            }}\n"
        );
        let mut nat = Self { table: bridge.to_owned(), owners: HashMap::new() };
        for (address, state) in
            members.iter().filter(|it| !it.is_proxied).filter_map(|it| Some((it.address?, it)))
        {
            script += &nat.additions(address, &state.ports);
            nat.owners.extend(state.ports.iter().map(|port| (key(port), address)));
        }
        run_nft(&[], &script)?;
        // For ports on 127.0.0.1. The chain `guard` keeps containers from using it to reach the host's loopback.
        fs::write(format!("/proc/sys/net/ipv4/conf/{bridge}/route_localnet"), "1")?;
        turn_forwarding_on()?;
        Ok(nat)
    }

    pub(super) fn remove(bridge: &str) {
        // There is none where `nft` is missing.
        let _ = run_nft(&[], &format!("delete table ip {bridge}\n"));
    }

    pub(super) fn publish(&mut self, address: Ipv4Addr, ports: &[PortMapping]) -> io::Result<()> {
        run_nft(&[], &self.additions(address, ports))?;
        self.owners.extend(ports.iter().map(|port| (key(port), address)));
        Ok(())
    }

    pub(super) fn withdraw(&mut self, address: Ipv4Addr, ports: &[PortMapping]) -> io::Result<()> {
        let mut script = String::new();
        for key in ports.iter().map(key) {
            if self.owners.get(&key) == Some(&address) {
                script += &self.deletion(&key);
                self.owners.remove(&key);
            }
        }
        run_nft(&[], &script)
    }

    fn additions(&self, address: Ipv4Addr, ports: &[PortMapping]) -> String {
        let stale = ports.iter().map(key).filter(|key| self.owners.contains_key(key));
        let add = |port| {
            format!(
                "add element ip {} ports {{ {} : {address} . {} }}\n",
                self.table,
                key(port),
                port.container
            )
        };
        stale.map(|key| self.deletion(&key)).chain(ports.iter().map(add)).collect()
    }

    fn deletion(&self, key: &str) -> String {
        format!("delete element ip {} ports {{ {key} }}\n", self.table)
    }
}

fn key(port: &PortMapping) -> String {
    format!("{} . {}", if port.udp { libc::IPPROTO_UDP } else { libc::IPPROTO_TCP }, port.host)
}
