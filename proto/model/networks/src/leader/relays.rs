//! Which hosts need a tunnel to each other because of members' host ports.
//!
//! Any host may connect to such a port: for a gateway, a health check or a published port. So a host that has one
//! is a peer of all hosts that relay. They learn the port's number, and nothing of its member.

use std::collections::{BTreeMap, BTreeSet};

use super::{HostId, Leader};

#[derive(Debug, Default)]
pub(super) struct Relays {
    /// The hosts that relay. It is empty unless the tunnel is encrypted.
    hosts: BTreeMap<HostId, HostPorts>,
    /// Those of them that have a port, or have had one for UDP.
    targets: BTreeSet<HostId>,
    /// The latter. Clients send datagrams between two members too, so hosts go on relaying to a vacant port.
    udp_targets: BTreeSet<HostId>,
}

/// The host ports of a host's members.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct HostPorts {
    pub(super) tcp: BTreeSet<u32>,
    pub(super) udp: BTreeSet<u32>,
}

impl Relays {
    /// The relation is symmetric.
    pub(super) fn peers_of(&self, host: &str) -> BTreeSet<HostId> {
        let mut peers = match self.hosts.contains_key(host) {
            true if self.targets.contains(host) => self.hosts.keys().cloned().collect(),
            true => self.targets.clone(),
            false => BTreeSet::new(),
        };
        peers.remove(host);
        peers
    }

    /// The ports of `peer` that `host` relays to. `None` if neither has a port for the other.
    pub(super) fn ports_for(&self, host: &str, peer: &str) -> Option<&HostPorts> {
        let has_target = self.targets.contains(host) || self.targets.contains(peer);
        self.hosts.get(peer).filter(|_| has_target && self.hosts.contains_key(host))
    }

    fn set(&mut self, host: &HostId, ports: Option<HostPorts>) {
        self.hosts.remove(host);
        self.targets.remove(host);
        let Some(ports) = ports else {
            self.udp_targets.remove(host);
            return;
        };
        if !ports.udp.is_empty() {
            self.udp_targets.insert(host.clone());
        }
        if !ports.tcp.is_empty() || self.udp_targets.contains(host) {
            self.targets.insert(host.clone());
        }
        self.hosts.insert(host.clone(), ports);
    }
}

impl Leader {
    pub(super) fn review_all_relays(&mut self) {
        Vec::from_iter(self.hosts.keys().cloned()).iter().for_each(|id| self.review_relays(id));
    }

    /// Follows changes of a host's members or tunnel, and its removal.
    pub(super) fn review_relays(&mut self, id: &HostId) {
        let ports = self.relayed_ports(id);
        if self.relays.hosts.get(id) == ports.as_ref() {
            return;
        }
        let before = self.relays.peers_of(id);
        self.relays.set(id, ports);
        let after = self.relays.peers_of(id);
        for peer in before.union(&after) {
            self.outboxes.mark(peer, |pending| pending.touch_peer(id));
        }
        for peer in before.symmetric_difference(&after) {
            self.outboxes.mark(id, |pending| pending.touch_peer(peer));
        }
    }

    /// `None` if the host doesn't relay, or has come back under a new id.
    fn relayed_ports(&self, id: &HostId) -> Option<HostPorts> {
        let host = self.hosts.get(id).filter(|_| !self.is_unencrypted)?;
        let tunnel = host.tunnel.as_ref().filter(|tunnel| tunnel.relays)?;
        self.by_tunnel.get(&(tunnel.address, tunnel.port)).filter(|latest| *latest == id)?;
        let of_protocol = |is_udp: bool| {
            let ports = host.members.values().flat_map(|member| &member.ports);
            let numbers = ports.filter(|port| port.udp == is_udp).map(|port| port.host_port);
            numbers.filter(|number| (1..=u32::from(u16::MAX)).contains(number)).collect()
        };
        Some(HostPorts { tcp: of_protocol(false), udp: of_protocol(true) })
    }
}
