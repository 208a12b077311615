//! Turns what a host has yet to hear of into an update.

use std::mem::take;

use meros_proto::networks::{Assignment, Member, Peer, PeerUpdate, Refusal, Tunnel, Update};

use super::admission::bytes_of;
use super::pending::{Pending, Stale};
use super::policies::groups_of;
use super::{HostId, Leader, Rejected, Stream};
use crate::{Group, prefix_of};

/// An update takes no further peer once it has this size.
const UPDATE_BYTES: usize = 1 << 20;
/// About the size of a peer without members.
const PEER_BYTES: usize = 128;
const PORT_BYTES: usize = 3;

impl Leader {
    /// The host's next update, or `None` if it has everything. The caller sends it only if it still leads afterwards.
    pub fn take_update(&mut self, stream: &Stream) -> Result<Option<Update>, Rejected> {
        self.check_open(stream)?;
        let id = &stream.host;
        let mut pending = take(self.outboxes.get_mut(id).expect("it is open"));
        let mut update = Update { acknowledged: pending.acknowledged, ..Update::default() };
        let empty = update.clone();
        update.assignment = take(&mut pending.assignment).then(|| self.assignment(id));
        update.may_rotate = take(&mut pending.may_rotate);
        self.add_policies(id, &mut pending, &mut update);
        self.add_peers(id, &mut pending, &mut update);
        let awaits_subnets = self.short.contains(id) && self.hosts[id].shortage.is_empty();
        if pending.peers.is_empty() && !awaits_subnets {
            (update.acknowledged, pending.acknowledged) = (pending.sequence, pending.sequence);
            let refusals = take(&mut pending.refusals).into_iter();
            update.refusals =
                refusals.map(|(it, reason)| Refusal { address: it.into(), reason }).collect();
        }
        *self.outboxes.get_mut(id).expect("it is open") = pending;
        Ok((update != empty).then_some(update))
    }

    fn assignment(&self, id: &HostId) -> Assignment {
        let host = &self.hosts[id];
        Assignment {
            pools: self.pools.iter().copied().map(prefix_of).collect(),
            subnets: host.subnets.iter().copied().map(prefix_of).collect(),
            unencrypted: self.is_unencrypted,
            shortage: host.shortage.clone(),
        }
    }

    /// They are never split: without one of its rules, a host might allow more.
    fn add_policies(&self, id: &HostId, pending: &mut Pending, update: &mut Update) {
        update.reset = take(&mut pending.reset);
        for name in take(&mut pending.networks) {
            let is_own = self.audience.has(id, &Group::Network(name.clone()));
            match self.networks.get(&name).filter(|_| is_own) {
                Some(network) => update.networks.push(network.clone()),
                None => update.removed_networks.push(name),
            }
        }
        for name in take(&mut pending.rules) {
            let rule = self.rules.get(&name);
            match rule.filter(|it| groups_of(it).iter().any(|it| self.audience.has(id, it))) {
                Some(rule) => update.rules.push(rule.clone()),
                None => update.removed_rules.push(name),
            }
        }
    }

    /// Removed hosts come first, because others may have their subnets by now.
    fn add_peers(&self, id: &HostId, pending: &mut Pending, update: &mut Update) {
        for removed in take(&mut pending.removed_hosts) {
            update.peers.push(gone(&removed));
            pending.peers.remove(&removed);
            // It was admitted again.
            if self.is_peer(id, &removed) {
                pending.replace_peer(&removed);
            }
        }
        let mut bytes = 0;
        while bytes < UPDATE_BYTES
            && let Some((peer, stale)) = pending.peers.pop_first()
        {
            let peer = self.peer_update(id, &peer, stale);
            let ports = |it: &Peer| it.relayed_tcp_ports.len() + it.relayed_udp_ports.len();
            bytes += PORT_BYTES * peer.peer.as_ref().map_or(0, ports);
            bytes += PEER_BYTES + peer.members.iter().map(bytes_of).sum::<usize>();
            update.peers.push(peer);
        }
    }

    fn peer_update(&self, id: &HostId, peer: &HostId, stale: Stale) -> PeerUpdate {
        let Some(host) = self.hosts.get(peer).filter(|_| self.is_peer(id, peer)) else {
            return gone(peer);
        };
        let subnets = host.subnets.iter().copied().map(prefix_of).collect();
        let relayed = self.relays.ports_for(id, peer);
        let tunnel = host.tunnel.clone().map(|it| Tunnel { relays: relayed.is_some(), ..it });
        let relayed = relayed.cloned().unwrap_or_default();
        let mut update = PeerUpdate {
            host: peer.to_string(),
            peer: Some(Peer {
                tunnel,
                subnets,
                relayed_tcp_ports: relayed.tcp.into_iter().collect(),
                relayed_udp_ports: relayed.udp.into_iter().collect(),
            }),
            reset: matches!(stale, Stale::All),
            ..PeerUpdate::default()
        };
        let addresses = match stale {
            Stale::Addresses(addresses) => addresses,
            Stale::All => host.members.keys().copied().collect(),
        };
        for address in addresses {
            match host.members.get(&address).filter(|it| self.audience.sees(id, it)) {
                Some(member) => update.members.push(Member::clone(member)),
                None if update.reset => {}
                None => update.removed.push(address.into()),
            }
        }
        update
    }
}

fn gone(host: &str) -> PeerUpdate {
    PeerUpdate { host: host.to_owned(), gone: true, ..PeerUpdate::default() }
}
