//! What one host knows: its own members, and what the leader has sent it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use meros_proto::networks::{Assignment, Member, Network, Peer, PeerUpdate, Rule, Update};

use crate::barrier::{Barrier, Barriers};

#[derive(Debug, Clone, Default, PartialEq)]
pub struct View {
    assignment: Assignment,
    networks: BTreeMap<String, Network>,
    rules: BTreeMap<String, Rule>,
    peers: BTreeMap<String, Peer>,
    members: BTreeMap<Ipv4Addr, Located>,
    /// The members of each peer.
    by_host: BTreeMap<String, BTreeSet<Ipv4Addr>>,
    barriers: Barriers,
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
    /// Also when it has left a barrier.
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

    /// Those that have members. They change only together with a peer or a member.
    pub fn barriers(&self) -> impl Iterator<Item = &Barrier> {
        self.barriers.0.iter().filter(|it| !it.members.is_empty())
    }

    /// Completes a view that was read from disk, after its own members.
    pub fn restore_barriers(&mut self, barriers: Vec<Barrier>) {
        self.barriers = Barriers(barriers);
    }

    /// Adds a member of this host that the leader has just admitted, or changes one.
    pub fn put_own(&mut self, member: Member, changes: &mut Vec<Change>) {
        let address = member.address.into();
        if self.members.get(&address).is_none_or(|it| it.host.is_some()) {
            self.barriers.add_member(address);
        }
        self.put(Located { host: None, member }, changes);
    }

    pub fn remove_own(&mut self, address: Ipv4Addr, changes: &mut Vec<Change>) {
        self.barriers.remove_member(address);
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
        if update.reset {
            self.barriers.begin(self.peers.keys());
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
        let was_apart = (gone || reset) && self.barriers.confirm(&host);
        if was_apart || before.as_ref() != self.peers.get(&host) {
            changes.push(Change::Peer { host: host.clone(), before });
        }
        if self.peers.contains_key(&host) {
            for member in members {
                self.put(Located { host: Some(host.clone()), member }, changes);
            }
        }
    }

    pub fn addresses_on(&self, host: &str) -> impl Iterator<Item = Ipv4Addr> {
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

#[cfg(test)]
mod tests {
    use super::*;

    fn member(address: u32, task: &str) -> Member {
        Member { address, task: task.to_owned(), ..Member::default() }
    }

    fn peer(host: &str, members: &[Member]) -> PeerUpdate {
        let (host, members) = (host.to_owned(), members.to_vec());
        PeerUpdate { host, peer: Some(Peer::default()), members, ..PeerUpdate::default() }
    }

    fn apply(view: &mut View, peer: PeerUpdate) -> Vec<Change> {
        let mut changes = Vec::new();
        view.apply(Update { peers: vec![peer], ..Update::default() }, &mut changes);
        changes
    }

    fn tasks(view: &View) -> String {
        view.members().values().map(|it| &*it.member.task).collect()
    }

    #[test]
    fn a_reset_reports_only_the_differences() {
        let mut view = View::default();
        apply(&mut view, peer("h", &[member(1, "a"), member(2, "b"), member(3, "c")]));
        let reset = PeerUpdate { reset: true, ..peer("h", &[member(1, "a"), member(3, "d")]) };
        let changes = [(2, "b"), (3, "c")].map(|(address, task)| Change::Member {
            address: address.into(),
            before: Some(Located { host: Some("h".to_owned()), member: member(address, task) }),
        });
        assert_eq!(apply(&mut view, reset.clone()), changes);
        assert_eq!((apply(&mut view, reset), &*tasks(&view)), (Vec::new(), "ad"));
    }

    #[test]
    fn the_former_owner_of_an_address_cannot_remove_it() {
        let mut view = View::default();
        apply(&mut view, peer("old", &[member(1, "a"), member(2, "b"), member(3, "c")]));
        apply(&mut view, peer("new", &[member(1, "x")]));
        view.put_own(member(2, "y"), &mut Vec::new());
        view.remove_own(3.into(), &mut Vec::new());
        apply(&mut view, PeerUpdate { removed: vec![1, 2], ..peer("old", &[]) });
        assert_eq!(tasks(&view), "xyc");
        apply(&mut view, PeerUpdate { gone: true, ..peer("old", &[member(4, "d")]) });
        assert_eq!((&*tasks(&view), view.peers().len()), ("xy", 1));
    }

    #[test]
    fn a_saved_view_has_everything_but_the_own_members() {
        let network = |name: &str| Network { name: name.to_owned(), internal: false };
        let (mut view, mut changes) = (View::default(), Vec::new());
        let update = Update {
            assignment: Some(Assignment { unencrypted: true, ..Assignment::default() }),
            reset: true,
            networks: vec![network("b")],
            rules: vec![Rule::default()],
            peers: vec![peer("h", &[member(1, "a")])],
            ..Update::default()
        };
        view.apply(Update { networks: vec![network("a")], ..Update::default() }, &mut Vec::new());
        view.apply(update.clone(), &mut Vec::new());
        view.apply(update.clone(), &mut changes);
        view.put_own(member(2, "own"), &mut Vec::new());
        assert_eq!((view.to_update(), changes), (Update { reset: false, ..update }, Vec::new()));
    }
}
