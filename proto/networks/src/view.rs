//! What one host knows: its own members, and what the leader has sent it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use meros_proto::networks::{Assignment, Member, Network, Peer, PeerUpdate, Rule, Update};

#[derive(Debug, Clone, Default, PartialEq)]
pub struct View {
    assignment: Assignment,
    networks: BTreeMap<String, Network>,
    rules: BTreeMap<String, Rule>,
    peers: BTreeMap<String, Peer>,
    members: BTreeMap<Ipv4Addr, Located>,
    /// The members of each peer.
    by_host: BTreeMap<String, BTreeSet<Ipv4Addr>>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Located {
    /// `None`: this host.
    pub host: Option<String>,
    pub member: Member,
}

/// One difference, with the previous value. The view has the current one.
#[derive(Debug, Clone, PartialEq)]
pub enum Change {
    Assignment,
    /// Networks or rules.
    Policy,
    Peer {
        host: String,
        before: Option<Peer>,
    },
    Member {
        address: Ipv4Addr,
        before: Option<Located>,
    },
}

impl View {
    pub fn assignment(&self) -> &Assignment {
        &self.assignment
    }

    pub fn networks(&self) -> &BTreeMap<String, Network> {
        &self.networks
    }

    pub fn rules(&self) -> &BTreeMap<String, Rule> {
        &self.rules
    }

    pub fn peers(&self) -> &BTreeMap<String, Peer> {
        &self.peers
    }

    pub fn members(&self) -> &BTreeMap<Ipv4Addr, Located> {
        &self.members
    }

    /// Adds or changes a member of this host.
    pub fn put_own(&mut self, member: Member, changes: &mut Vec<Change>) {
        self.put(Located { host: None, member }, changes);
    }

    pub fn remove_own(&mut self, address: Ipv4Addr, changes: &mut Vec<Change>) {
        self.remove(None, address, changes);
    }

    pub fn apply(&mut self, update: Update, changes: &mut Vec<Change>) {
        if let Some(assignment) = update.assignment.filter(|it| *it != self.assignment) {
            self.assignment = assignment;
            changes.push(Change::Assignment);
        }
        let networks = update.networks.into_iter().map(|it| (it.name.clone(), it));
        let rules = update.rules.into_iter().map(|it| (it.name.clone(), it));
        if merge(&mut self.networks, update.reset, networks, &update.removed_networks)
            | merge(&mut self.rules, update.reset, rules, &update.removed_rules)
        {
            changes.push(Change::Policy);
        }
        update.peers.into_iter().for_each(|peer| self.apply_peer(peer, changes));
    }

    /// An update that gives an empty view all that this one has from the leader.
    pub fn to_update(&self) -> Update {
        let peer = |(host, peer): (&String, &Peer)| PeerUpdate {
            host: host.clone(),
            peer: Some(peer.clone()),
            members: self.addresses_on(host).map(|it| self.members[&it].member.clone()).collect(),
            ..PeerUpdate::default()
        };
        Update {
            assignment: Some(self.assignment.clone()),
            networks: self.networks.values().cloned().collect(),
            rules: self.rules.values().cloned().collect(),
            peers: self.peers.iter().map(peer).collect(),
            ..Update::default()
        }
    }

    fn apply_peer(&mut self, update: PeerUpdate, changes: &mut Vec<Change>) {
        let PeerUpdate { host, gone, peer, reset, members, removed } = update;
        let mut removed = Vec::from_iter(removed.into_iter().map(Ipv4Addr::from));
        if gone || reset {
            let kept = BTreeSet::from_iter(members.iter().map(|it| Ipv4Addr::from(it.address)));
            removed.extend(self.addresses_on(&host).filter(|it| gone || !kept.contains(it)));
        }
        removed.into_iter().for_each(|address| self.remove(Some(&host), address, changes));
        let before = match peer {
            _ if gone => self.peers.remove(&host),
            Some(peer) => self.peers.insert(host.clone(), peer),
            None => self.peers.get(&host).cloned(),
        };
        if before.as_ref() != self.peers.get(&host) {
            changes.push(Change::Peer { host: host.clone(), before });
        }
        if self.peers.contains_key(&host) {
            for member in members {
                self.put(Located { host: Some(host.clone()), member }, changes);
            }
        }
    }

    fn addresses_on(&self, host: &str) -> impl Iterator<Item = Ipv4Addr> {
        self.by_host.get(host).into_iter().flatten().copied()
    }

    fn put(&mut self, located: Located, changes: &mut Vec<Change>) {
        let address = located.member.address.into();
        if self.members.get(&address) == Some(&located) {
            return;
        }
        let before = self.take(address);
        if let Some(host) = &located.host {
            self.by_host.entry(host.clone()).or_default().insert(address);
        }
        self.members.insert(address, located);
        changes.push(Change::Member { address, before });
    }

    /// The address may belong to another host by now.
    fn remove(&mut self, host: Option<&str>, address: Ipv4Addr, changes: &mut Vec<Change>) {
        if self.members.get(&address).is_some_and(|it| it.host.as_deref() == host) {
            changes.push(Change::Member { address, before: self.take(address) });
        }
    }

    fn take(&mut self, address: Ipv4Addr) -> Option<Located> {
        let located = self.members.remove(&address)?;
        if let Some(host) = &located.host
            && let Some(addresses) = self.by_host.get_mut(host)
            && addresses.remove(&address)
            && addresses.is_empty()
        {
            self.by_host.remove(host);
        }
        Some(located)
    }
}

/// Returns whether anything changed.
fn merge<T: PartialEq + Clone>(
    known: &mut BTreeMap<String, T>,
    is_reset: bool,
    new: impl Iterator<Item = (String, T)>,
    removed: &[String],
) -> bool {
    if is_reset {
        return std::mem::replace(known, new.collect()) != *known;
    }
    let mut is_changed = false;
    for name in removed {
        is_changed |= known.remove(name).is_some();
    }
    for (name, value) in new {
        is_changed |= known.insert(name, value.clone()) != Some(value);
    }
    is_changed
}
