//! The leading master's part: hosts report their members, and each gets those that concern it.
//!
//! Nothing records what a host was sent. A change marks the names and addresses that its recipients must hear of
//! (`pending`), and an update has their state at the time when it is taken. So a slow host costs no more than its view.
//! `audience` and `relays` tell who the recipients are. It has no I/O, and assigns no subnets: it is told of them once they are durable.

mod admission;
mod audience;
mod pending;
mod policies;
mod relays;
mod streams;
#[cfg(test)]
mod tests;
mod updates;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use ipnet::Ipv4Net;
use meros_proto::networks::{Condition, Member, Network, Rule, Tunnel};

use crate::{Group, net_of};
use audience::Audience;
use pending::Outboxes;
use relays::Relays;
pub use streams::{Rejected, Stream};

/// An agent's id.
pub type HostId = Arc<str>;

#[derive(Debug, Default)]
pub struct Leader {
    pools: Vec<Ipv4Net>,
    is_unencrypted: bool,
    networks: BTreeMap<String, Network>,
    rules: BTreeMap<String, Rule>,
    /// The rules that name a group.
    rules_of: BTreeMap<Group, BTreeSet<String>>,
    hosts: BTreeMap<HostId, Host>,
    /// The host that has last joined with an address and port.
    by_tunnel: BTreeMap<(u32, u32), HostId>,
    /// Hosts that want more subnets than they have, or have some to give back.
    short: BTreeSet<HostId>,
    audience: Audience,
    relays: Relays,
    outboxes: Outboxes,
}

/// An agent that has subnets, or has joined this leader.
#[derive(Debug, Default)]
pub struct Host {
    subnets: Vec<Ipv4Net>,
    subnets_wanted: usize,
    shortage: String,
    /// `None` until it joins. Until then its members are unknown.
    tunnel: Option<Tunnel>,
    condition: Condition,
    members: BTreeMap<Ipv4Addr, Arc<Member>>,
    /// The hosts that know it from an earlier leader, until it joins.
    awaited_by: BTreeSet<HostId>,
}

impl Host {
    pub fn subnets(&self) -> &[Ipv4Net] {
        &self.subnets
    }

    /// Why it has fewer subnets than it wants; otherwise empty.
    pub fn shortage(&self) -> &str {
        &self.shortage
    }

    /// `None` if it hasn't joined this leader.
    pub fn tunnel(&self) -> Option<&Tunnel> {
        self.tunnel.as_ref()
    }

    pub fn condition(&self) -> &Condition {
        &self.condition
    }

    /// The parts of the pools that it routes elsewhere.
    pub fn unusable(&self) -> Vec<Ipv4Net> {
        self.condition.unusable.iter().filter_map(net_of).collect()
    }

    /// Its subnets that it can't use, and that have no member.
    pub fn useless_subnets(&self) -> Vec<Ipv4Net> {
        let unusable = self.unusable();
        let is_useless = |subnet: &Ipv4Net| {
            unusable.iter().any(|it| crate::overlap(*it, *subnet))
                && self.members.range(subnet.network()..=subnet.broadcast()).next().is_none()
        };
        self.subnets.iter().copied().filter(is_useless).collect()
    }

    pub fn members(&self) -> impl ExactSizeIterator<Item = &Arc<Member>> {
        self.members.values()
    }
}

impl Leader {
    pub fn pools(&self) -> &[Ipv4Net] {
        &self.pools
    }

    pub fn networks(&self) -> &BTreeMap<String, Network> {
        &self.networks
    }

    pub fn rules(&self) -> &BTreeMap<String, Rule> {
        &self.rules
    }

    pub fn hosts(&self) -> &BTreeMap<HostId, Host> {
        &self.hosts
    }

    pub fn is_connected(&self, host: &str) -> bool {
        self.outboxes.number_of(host).is_some()
    }

    pub fn members_of(&self, group: &Group) -> impl Iterator<Item = (&HostId, &Arc<Member>)> {
        let members = self.audience.members_of(group);
        members.map(|(host, address)| (host, &self.hosts[host].members[&address]))
    }

    /// The hosts that lack subnets or have useless ones, each with the number that it wants in all.
    pub fn subnets_wanted(&self) -> impl Iterator<Item = (&HostId, usize)> {
        self.short.iter().map(|id| (id, self.hosts[id].subnets_wanted))
    }

    pub fn wants_subnets(&self, host: &str) -> bool {
        self.short.contains(host)
    }

    pub fn set_pools(&mut self, pools: Vec<Ipv4Net>, is_unencrypted: bool) {
        if (&pools, is_unencrypted) != (&self.pools, self.is_unencrypted) {
            (self.pools, self.is_unencrypted) = (pools, is_unencrypted);
            self.hosts.keys().for_each(|id| self.outboxes.mark(id, |it| it.assignment = true));
            self.review_all_relays();
        }
    }

    /// A host loses only its [useless](Host::useless_subnets) subnets, until it is removed.
    pub fn set_subnets(&mut self, id: &str, subnets: Vec<Ipv4Net>) {
        let id = HostId::from(id);
        let host = self.hosts.entry(id.clone()).or_default();
        if host.subnets != subnets {
            host.subnets.clone_from(&subnets);
            self.remove_members(&id, |address| !subnets.iter().any(|it| it.contains(&address)));
            self.outboxes.mark(&id, |it| it.assignment = true);
            self.review_shortage(&id);
            self.review_relays(&id);
            self.mark_peer(&id);
        }
    }

    /// Says why a host doesn't get the subnets that it wants. Its reports are then acknowledged without them.
    pub fn set_shortage(&mut self, id: &HostId, reason: &str) {
        let host = self.hosts.get_mut(id).filter(|_| self.short.contains(id));
        if let Some(host) = host.filter(|it| it.shortage != reason) {
            reason.clone_into(&mut host.shortage);
            self.outboxes.mark(id, |it| it.assignment = true);
        }
    }

    /// Shuts a host out: its stream ends, and its peers forget it.
    pub fn remove_host(&mut self, id: &str) {
        let Some((id, host)) = self.hosts.get_key_value(id) else { return };
        let (id, mut peers) = (id.clone(), host.awaited_by.clone());
        peers.extend(self.audience.peers_of(&id).cloned());
        self.outboxes.close(&id);
        self.remove_members(&id, |_| true);
        self.forget_tunnel(&id);
        self.hosts.remove(&id);
        self.short.remove(&id);
        self.review_relays(&id);
        for peer in &peers {
            self.outboxes.mark(peer, |it| _ = it.removed_hosts.insert(id.clone()));
        }
    }

    /// The hosts that have had an update to take, or whose stream has ended, since the last call.
    pub fn take_woken(&mut self) -> BTreeSet<HostId> {
        self.outboxes.take_woken()
    }

    fn review_shortage(&mut self, id: &HostId) {
        let host = self.hosts.get_mut(id).expect("the caller has the host");
        if host.subnets.len() < host.subnets_wanted || !host.useless_subnets().is_empty() {
            self.short.insert(id.clone());
        } else if self.short.remove(id) {
            host.shortage.clear();
            self.outboxes.mark(id, |it| it.assignment = true);
        }
    }

    /// Its tunnel or its subnets have changed.
    fn mark_peer(&mut self, id: &HostId) {
        for peer in self.peers_of(id) {
            self.outboxes.mark(&peer, |it| it.touch_peer(id));
        }
    }

    fn peers_of(&self, id: &HostId) -> BTreeSet<HostId> {
        let mut peers = self.relays.peers_of(id);
        peers.extend(self.audience.peers_of(id).cloned());
        peers
    }

    fn is_peer(&self, id: &str, other: &str) -> bool {
        self.relays.ports_for(id, other).is_some() || self.audience.is_peer(id, other)
    }
}
