//! What the tunnel needs to reach the peers. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};

use ipnet::Ipv4Net;
use meros_networks::{Change, View, net_of};
use meros_proto::networks::Peer;

use super::layout::{Layout, gateway_of};
use super::ledger::{Difference, Ledger};
use super::routing::{HOSTS_TABLE, MEMBERS_TABLE};
use super::wireguard::{PeerSettings, PublicKey};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Path {
    /// For VXLAN: the UDP port of the host with this address.
    Host(Ipv4Addr),
    /// For VXLAN: the host that has this gateway.
    Gateway(Ipv4Addr),
    Key(PublicKey),
    Route {
        table: u32,
        to: Ipv4Net,
    },
}

/// The peer that a path leads to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Target {
    pub(super) endpoint: SocketAddrV4,
    pub(super) gateway: Ipv4Addr,
    subnets: Vec<Ipv4Net>,
}

#[derive(Debug)]
pub(super) struct Paths {
    layout: Layout,
    ledger: Ledger<Path, Target>,
    by_host: BTreeMap<String, Vec<(Path, Target)>>,
}

impl Paths {
    pub(super) fn of(view: &View, layout: &Layout) -> Self {
        let mut paths =
            Self { layout: layout.clone(), ledger: Ledger::new(), by_host: BTreeMap::new() };
        view.peers().keys().for_each(|host| paths.update(view, host));
        paths
    }

    pub(super) fn update(&mut self, view: &View, host: &str) {
        self.ledger.remove(self.by_host.remove(host).unwrap_or_default());
        if let Some(entries) = view.peers().get(host).and_then(|peer| self.entries(peer)) {
            self.ledger.add(entries.clone());
            self.by_host.insert(host.to_owned(), entries);
        }
    }

    pub(super) fn take_differences(&mut self) -> Vec<Difference<Path, Target>> {
        self.ledger.take_differences()
    }

    pub(super) fn contains(&self, path: Path) -> bool {
        !self.ledger.values(&path).is_empty()
    }

    /// The endpoint of each peer, by its gateway.
    pub(super) fn endpoints(&self) -> BTreeMap<Ipv4Addr, SocketAddrV4> {
        let targets = self.by_host.values().filter_map(|it| it.first());
        targets.map(|(_, it)| (it.gateway, it.endpoint)).collect()
    }

    /// An agent that has got a new id shares its key with its old self for a while. The host's own address is
    /// the source of answers from host ports.
    pub(super) fn settings(&self, key: PublicKey) -> Option<PeerSettings> {
        let targets = self.ledger.values(&Path::Key(key));
        let endpoint = targets.last()?.endpoint;
        let subnets = targets.iter().flat_map(|it| it.subnets.iter().copied());
        let sources = BTreeSet::from_iter(subnets.chain([(*endpoint.ip()).into()]));
        Some(PeerSettings { endpoint, sources })
    }

    /// A peer that the tunnel can't reach has no routes either.
    fn entries(&self, peer: &Peer) -> Option<Vec<(Path, Target)>> {
        let tunnel = peer.tunnel.as_ref().filter(|it| it.address != 0 && it.port != 0)?;
        let endpoint = SocketAddrV4::new(tunnel.address.into(), tunnel.port.try_into().ok()?);
        let subnets = peer.subnets.iter().filter_map(net_of);
        let subnets = Vec::from_iter(subnets.filter(|it| self.layout.is_remote(*it)));
        let gateway = gateway_of(&peer.subnets)?;
        let mut paths = match self.layout.is_encrypted {
            true => vec![Path::Key(tunnel.public_key[..].try_into().ok()?)],
            false => vec![Path::Host(*endpoint.ip()), Path::Gateway(gateway)],
        };
        paths.push(Path::Route { table: HOSTS_TABLE, to: (*endpoint.ip()).into() });
        paths.extend(subnets.iter().map(|to| Path::Route { table: MEMBERS_TABLE, to: *to }));
        let target = Target { endpoint, gateway, subnets };
        Some(paths.into_iter().map(|path| (path, target.clone())).collect())
    }
}

/// The new peers that take over no address of a changed peer, and then the other changed peers.
pub(super) fn split_changed_peers<'a>(
    peers: &BTreeMap<String, Peer>,
    changes: &'a [Change],
) -> (Vec<&'a str>, Vec<&'a str>) {
    let (mut new, mut others, mut used_before) = (Vec::new(), Vec::new(), Vec::new());
    for change in changes {
        match change {
            Change::Peer { host, before: None } => new.push(host.as_str()),
            Change::Peer { host, before: Some(peer) } => {
                others.push(host.as_str());
                used_before.extend(addresses_of(peer));
            }
            _ => {}
        }
    }
    // Sorted, and without overlaps.
    let used_before = Ipv4Net::aggregate(&used_before);
    let was_used = |net: Ipv4Net| {
        let lower = used_before.partition_point(|it| it.broadcast() < net.network());
        used_before.get(lower).is_some_and(|it| it.network() <= net.broadcast())
    };
    let takes_over =
        |host: &mut &str| peers.get(*host).is_some_and(|it| addresses_of(it).any(was_used));
    others.extend(new.extract_if(.., takes_over));
    (new, others)
}

fn addresses_of(peer: &Peer) -> impl Iterator<Item = Ipv4Net> {
    let own = peer.tunnel.as_ref().map(|it| Ipv4Addr::from(it.address).into());
    peer.subnets.iter().filter_map(net_of).chain(own)
}

#[cfg(test)]
mod tests {
    use meros_networks::prefix_of;
    use meros_proto::networks::Tunnel;

    use super::*;

    fn peer(address: u32, subnet: &str) -> Peer {
        Peer {
            tunnel: Some(Tunnel { address, ..Tunnel::default() }),
            subnets: vec![prefix_of(subnet.parse().unwrap())],
            ..Peer::default()
        }
    }

    #[test]
    fn a_new_peer_comes_first_unless_it_takes_over_an_address() {
        let peers = BTreeMap::from([
            ("same address".to_owned(), peer(1, "10.0.2.0/24")),
            ("same subnet".to_owned(), peer(2, "10.0.1.0/25")),
            ("unrelated".to_owned(), peer(3, "10.0.3.0/24")),
        ]);
        let added = peers.keys().map(|host| Change::Peer { host: host.clone(), before: None });
        let gone = Change::Peer { host: "gone".to_owned(), before: Some(peer(1, "10.0.1.0/24")) };
        let changes = Vec::from_iter(added.chain([gone]));

        let (first, others) = split_changed_peers(&peers, &changes);
        assert_eq!(first, ["unrelated"]);
        assert_eq!(others, ["gone", "same address", "same subnet"]);
    }
}
