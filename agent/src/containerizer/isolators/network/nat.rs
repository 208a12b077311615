//! A bridge's nftables table: masquerading, and one map of all published ports. Blocks.

use std::collections::HashMap;
use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};

use ipnet::Ipv4Net;
use meros_agent_services::{Chain, run_nft, turn_forwarding_on};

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
    /// Replaces the table by one without ports.
    skeleton: String,
    /// The map. A port may be given to a new container before the old one is released.
    ports: HashMap<String, SocketAddrV4>,
}

impl Nat {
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
        let skeleton = format!(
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
        let members = members.iter().filter(|it| !it.is_proxied);
        let ports = members
            .filter_map(|state| Some(elements(state.address?, &state.ports)))
            .flatten()
            .collect();
        let nat = Self { table: bridge.to_owned(), skeleton, ports };
        nat.write()?;
        // For ports on 127.0.0.1. The chain `guard` keeps containers from using it to reach the host's loopback.
        fs::write(format!("/proc/sys/net/ipv4/conf/{bridge}/route_localnet"), "1")?;
        turn_forwarding_on()?;
        Ok(nat)
    }

    /// The chain that stands for a bridge's table.
    pub(super) fn chain(bridge: &str) -> Chain {
        Chain { table: format!("ip {bridge}"), name: "guard" }
    }

    pub(super) fn remove(bridge: &str) {
        // There is none where `nft` is missing.
        let _ = run_nft(&[], &format!("delete table ip {bridge}\n"));
    }

    /// Replaces the table in one transaction.
    pub(super) fn write(&self) -> io::Result<()> {
        let additions = self.ports.iter().map(|(key, target)| self.addition(key, *target));
        run_nft(&[], &(self.skeleton.clone() + &String::from_iter(additions)))
    }

    pub(super) fn publish(&mut self, address: Ipv4Addr, ports: &[PortMapping]) -> io::Result<()> {
        let mut script = String::new();
        for (key, target) in elements(address, ports) {
            if self.ports.insert(key.clone(), target).is_some() {
                script += &self.deletion(&key);
            }
            script += &self.addition(&key, target);
        }
        self.change(&script)
    }

    pub(super) fn withdraw(&mut self, address: Ipv4Addr, ports: &[PortMapping]) -> io::Result<()> {
        let mut script = String::new();
        for (key, target) in elements(address, ports) {
            if self.ports.get(&key) == Some(&target) {
                script += &self.deletion(&key);
                self.ports.remove(&key);
            }
        }
        self.change(&script)
    }

    /// The table may have been removed a moment ago.
    fn change(&self, script: &str) -> io::Result<()> {
        run_nft(&[], script).or_else(|_| self.write())
    }

    fn addition(&self, key: &str, target: SocketAddrV4) -> String {
        let (table, address, port) = (&self.table, target.ip(), target.port());
        format!("add element ip {table} ports {{ {key} : {address} . {port} }}\n")
    }

    fn deletion(&self, key: &str) -> String {
        format!("delete element ip {} ports {{ {key} }}\n", self.table)
    }
}

/// Keys and values of the map for a container's ports.
fn elements(
    address: Ipv4Addr,
    ports: &[PortMapping],
) -> impl Iterator<Item = (String, SocketAddrV4)> {
    ports.iter().map(move |port| {
        let protocol = if port.udp { libc::IPPROTO_UDP } else { libc::IPPROTO_TCP };
        (format!("{protocol} . {}", port.host), SocketAddrV4::new(address, port.container))
    })
}
