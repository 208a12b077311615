//! Where the members of each group are, and which hosts must know them.
//!
//! A host watches the networks of its members, and the other side of each rule that allows them something. Both
//! relations are symmetric, so a host is a peer of its peers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use meros_proto::networks::Member;

use super::HostId;
use super::pending::Outboxes;
use crate::Group;

/// No entry of it is empty or zero.
#[derive(Debug, Default)]
pub(super) struct Audience {
    members: BTreeMap<Group, BTreeMap<HostId, BTreeSet<Ipv4Addr>>>,
    /// The groups that have members on a host.
    groups: BTreeMap<HostId, BTreeSet<Group>>,
    /// With the number of each host's reasons.
    watchers: BTreeMap<Group, BTreeMap<HostId, usize>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Add,
    Remove,
}

impl Audience {
    pub(super) fn members_of<'a>(
        &'a self,
        group: &Group,
    ) -> impl Iterator<Item = (&'a HostId, Ipv4Addr)> + use<'a> {
        let hosts = self.members.get(group).into_iter().flatten();
        hosts.flat_map(|(host, addresses)| addresses.iter().map(move |it| (host, *it)))
    }

    pub(super) fn hosts_of<'a>(
        &'a self,
        group: &Group,
    ) -> impl Iterator<Item = &'a HostId> + use<'a> {
        self.members.get(group).into_iter().flat_map(BTreeMap::keys)
    }

    pub(super) fn groups_of<'a>(&'a self, host: &str) -> impl Iterator<Item = &'a Group> + use<'a> {
        self.groups.get(host).into_iter().flatten()
    }

    pub(super) fn has(&self, host: &str, group: &Group) -> bool {
        self.groups.get(host).is_some_and(|it| it.contains(group))
    }

    pub(super) fn watchers_of<'a>(
        &'a self,
        group: &Group,
    ) -> impl Iterator<Item = &'a HostId> + use<'a> {
        self.watchers.get(group).into_iter().flat_map(BTreeMap::keys)
    }

    /// Some of them several times.
    pub(super) fn peers_of(&self, host: &HostId) -> impl Iterator<Item = &HostId> {
        self.groups_of(host).flat_map(|it| self.watchers_of(it)).filter(move |it| *it != host)
    }

    pub(super) fn is_peer(&self, host: &str, other: &str) -> bool {
        self.groups_of(other).any(|group| self.watches(host, group))
    }

    pub(super) fn sees(&self, host: &str, member: &Member) -> bool {
        Group::of_member(member).any(|group| self.watches(host, &group))
    }

    /// Returns whether it is the group's first or last member on the host.
    pub(super) fn count_member(
        &mut self,
        step: Step,
        group: &Group,
        host: &HostId,
        address: Ipv4Addr,
    ) -> bool {
        let hosts = self.members.entry(group.clone()).or_default();
        let addresses = hosts.entry(host.clone()).or_default();
        let groups = self.groups.entry(host.clone()).or_default();
        if step == Step::Add {
            addresses.insert(address);
            return groups.insert(group.clone());
        }
        addresses.remove(&address);
        if !addresses.is_empty() {
            return false;
        }
        hosts.remove(host);
        groups.remove(group);
        if hosts.is_empty() {
            self.members.remove(group);
        }
        if groups.is_empty() {
            self.groups.remove(host);
        }
        true
    }

    /// Counts a reason for `host` to watch `group`. The first and the last change what it sees.
    pub(super) fn count_reason(
        &mut self,
        step: Step,
        group: &Group,
        host: &HostId,
        outboxes: &mut Outboxes,
    ) {
        let watchers = self.watchers.entry(group.clone()).or_default();
        let before = watchers.remove(host).unwrap_or(0);
        let after = if step == Step::Add { before + 1 } else { before - 1 };
        if after > 0 {
            watchers.insert(host.clone(), after);
        } else if watchers.is_empty() {
            self.watchers.remove(group);
        }
        if before == 0 || after == 0 {
            outboxes.mark(host, |pending| {
                let others = self.members_of(group).filter(|it| it.0 != host);
                others.for_each(|(peer, address)| pending.touch_member(peer, address));
            });
        }
    }

    fn watches(&self, host: &str, group: &Group) -> bool {
        self.watchers.get(group).is_some_and(|it| it.contains_key(host))
    }
}
