//! A bridge's nftables table: masquerading, and one map of all published ports. Blocks.

use std::collections::HashMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};

use ipnet::Ipv4Net;
use meros_runtime::spawn::spawn_blocking;
use nix::libc;
use serde::{Deserialize, Serialize};

use crate::forwarding::keep_forwarding_with;
use crate::order::{BRIDGE_SOURCES, FORWARDED, HOST_PORTS, SOURCE_CHECK, repeated_nat_chain};
use crate::settings::{FORWARDS, ROUTES_LOOPBACK};
use crate::{Opening, Table, forget_udp_flows, run_nft};

/// A protocol and a port of the host.
type Key = (i32, u16);

/// It is stored in the state of containers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortMapping {
    pub host: u16,
    pub container: u16,
    pub udp: bool,
}

/// How other hosts reach the containers of a bridge.
#[derive(Debug, Clone, Copy)]
pub struct Access {
    /// Where their ports are published.
    pub publish_address: Ipv4Addr,
    /// Whether hosts with a route to the subnet reach all of their ports.
    pub is_routed: bool,
}

#[derive(Debug)]
pub(super) struct Nat {
    table: Table,
    /// Replaces the table by one without ports.
    skeleton: String,
    /// The map. A port may be given to a new container before the old one is released.
    ports: HashMap<Key, SocketAddrV4>,
}

impl Nat {
    pub(super) fn create(
        (bridge, table): (&str, Table),
        subnet: Ipv4Net,
        Access { publish_address, is_routed }: Access,
        published: &[(Ipv4Addr, &[PortMapping])],
    ) -> io::Result<Self> {
        let local = match publish_address {
            Ipv4Addr::UNSPECIFIED => "fib daddr type local".to_owned(),
            address => format!("ip daddr {address}"),
        };
        // nft 0.9.8 needs the protocols, and `addr . port`.
        let forward = format!(
            "{local} meta l4proto {{ tcp, udp }} dnat ip addr . port to meta l4proto . th dport map @ports"
        );
        let arriving = format!("ip daddr != 127.0.0.0/8 {forward}");
        let incoming = repeated_nat_chain("incoming", "prerouting", HOST_PORTS, &arriving);
        let own = repeated_nat_chain("own", "output", HOST_PORTS, &forward);
        let unasked = if is_routed { "accept" } else { "drop" };
        let skeleton = format!(
            "add table ip {bridge}
            delete table ip {bridge}
            table ip {bridge} {{
                map ports {{ type inet_proto . inet_service : ipv4_addr . inet_service; }}
                chain guard {{
                    type filter hook prerouting priority {SOURCE_CHECK}
                    iifname {bridge} ip daddr 127.0.0.0/8 drop
                    iifname {bridge} ip saddr 127.0.0.0/8 drop
                }}
                chain forwarded {{
                    type filter hook forward priority {FORWARDED}
                    oifname != {bridge} accept
                    ct state established,related accept
                    ct status dnat accept
                    iifname \"meros*\" accept
                    iifname docker0 accept
                    {unasked}
                }}
                {incoming}
                {own}
                chain outgoing {{
                    type nat hook postrouting priority {BRIDGE_SOURCES}
                    ip saddr {subnet} ip daddr != {subnet} oifname != {bridge} masquerade
                    ip saddr {{ 127.0.0.0/8, {subnet} }} ip daddr {subnet} ct status dnat masquerade
                }}
            }}\n"
        );
        let ports =
            published.iter().flat_map(|(address, ports)| elements(*address, ports)).collect();
        let nat = Self { table, skeleton, ports };
        nat.write()?;
        // The chain `guard` keeps containers from reaching the host's loopback.
        keep_forwarding_with(
            &nat.table,
            vec![(bridge.to_owned(), &[FORWARDS, ROUTES_LOOPBACK])],
            None,
        )?;
        Ok(nat)
    }

    pub(super) fn table(bridge: &str) -> Table {
        Table::new(format!("ip {bridge}"), "guard")
            .with_opening(Opening::for_devices(bridge, bridge))
    }

    /// Replaces the table in one transaction.
    pub(super) fn write(&self) -> io::Result<()> {
        let additions = self.ports.iter().map(|(key, target)| self.addition(*key, *target));
        self.table.write(&(self.skeleton.clone() + &String::from_iter(additions)))?;
        self.table.open_firewall();
        redirect_flows(self.ports.keys().copied());
        Ok(())
    }

    pub(super) fn publish(&mut self, address: Ipv4Addr, ports: &[PortMapping]) -> io::Result<()> {
        let mut script = String::new();
        for (key, target) in elements(address, ports) {
            if self.ports.insert(key, target).is_some() {
                script += &self.deletion(key);
            }
            script += &self.addition(key, target);
        }
        self.change(&script)?;
        redirect_flows(elements(address, ports).map(|(key, _)| key));
        Ok(())
    }

    pub(super) fn withdraw(&mut self, address: Ipv4Addr, ports: &[PortMapping]) -> io::Result<()> {
        let mut script = String::new();
        for (key, target) in elements(address, ports) {
            if self.ports.get(&key) == Some(&target) {
                script += &self.deletion(key);
                self.ports.remove(&key);
            }
        }
        self.change(&script)
    }

    /// The table may have been removed a moment ago.
    fn change(&self, script: &str) -> io::Result<()> {
        run_nft(&[], script).or_else(|_| self.write())
    }

    fn addition(&self, (protocol, host): Key, target: SocketAddrV4) -> String {
        let (table, address, port) = (&self.table, target.ip(), target.port());
        format!("add element {table} ports {{ {protocol} . {host} : {address} . {port} }}\n")
    }

    fn deletion(&self, (protocol, host): Key) -> String {
        format!("delete element {} ports {{ {protocol} . {host} }}\n", self.table)
    }
}

/// Clients that were already sending to these ports reach their new containers.
fn redirect_flows(keys: impl Iterator<Item = Key>) {
    let ports = Vec::from_iter(keys.filter(|it| it.0 == libc::IPPROTO_UDP).map(|it| it.1));
    if !ports.is_empty() {
        // Each call reads the kernel's whole table of connections, and no start must wait for that.
        spawn_blocking(|| {
            ports.into_iter().for_each(|port| forget_udp_flows(port, None));
        });
    }
}

/// Keys and values of the map for a container's ports.
fn elements(address: Ipv4Addr, ports: &[PortMapping]) -> impl Iterator<Item = (Key, SocketAddrV4)> {
    ports.iter().map(move |port| {
        let protocol = if port.udp { libc::IPPROTO_UDP } else { libc::IPPROTO_TCP };
        ((protocol, port.host), SocketAddrV4::new(address, port.container))
    })
}
