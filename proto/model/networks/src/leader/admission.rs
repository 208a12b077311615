//! Admits a host's members, and tells their recipients of each change.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use meros_proto::networks::Member;

use super::audience::Step;
use super::{HostId, Leader};
use crate::Group;

/// The most members of a host.
pub(super) const MEMBERS_MAX: usize = 16_384;
/// The most networks of a member.
const NETWORKS_MAX: usize = 32;
/// The most bytes of a member's names and ports.
const MEMBER_BYTES_MAX: usize = 16 << 10;

/// Whether a reported member may be running already.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Reset,
    Change,
}

impl Leader {
    /// A refused member also loses what was admitted at its address.
    pub(super) fn admit(&mut self, id: &HostId, mut member: Member, origin: Origin) {
        member.own_names = Vec::new();
        let address = Ipv4Addr::from(member.address);
        match self.check(id, &member, origin) {
            Ok(()) => self.set_member(id, address, Some(member)),
            Err(reason) => {
                self.set_member(id, address, None);
                self.outboxes.mark(id, |it| _ = it.refusals.insert(address, reason));
            }
        }
    }

    pub(super) fn remove_members(&mut self, id: &HostId, selects: impl Fn(Ipv4Addr) -> bool) {
        let addresses = self.hosts[id].members.keys().copied().filter(|it| selects(*it));
        for address in Vec::from_iter(addresses) {
            self.set_member(id, address, None);
        }
    }

    pub(super) fn set_member(&mut self, id: &HostId, address: Ipv4Addr, member: Option<Member>) {
        self.outboxes.mark(id, |it| _ = it.refusals.remove(&address));
        let members = &mut self.hosts.get_mut(id).expect("the caller has the host").members;
        if members.get(&address).map(Arc::as_ref) == member.as_ref() {
            return;
        }
        let after = BTreeSet::from_iter(member.iter().flat_map(Group::of_member));
        let old = match member {
            Some(member) => members.insert(address, Arc::new(member)),
            None => members.remove(&address),
        };
        let before = BTreeSet::from_iter(old.iter().flat_map(|it| Group::of_member(it)));
        for group in before.union(&after) {
            for watcher in self.audience.watchers_of(group).filter(|it| *it != id) {
                self.outboxes.mark(watcher, |it| it.touch_member(id, address));
            }
        }
        let gained = after.difference(&before).map(|it| (Step::Add, it));
        for (step, group) in gained.chain(before.difference(&after).map(|it| (Step::Remove, it))) {
            if self.audience.count_member(step, group, id, address) {
                self.count_group(step, group, id);
            }
        }
    }

    fn check(&self, id: &HostId, member: &Member, origin: Origin) -> Result<(), String> {
        let (host, address) = (&self.hosts[id], Ipv4Addr::from(member.address));
        let old = host.members.get(&address);
        if !host.subnets.iter().any(|it| it.contains(&address)) {
            return Err(format!("the address {address} is in none of the agent's subnets"));
        }
        if old.is_none() && host.members.len() >= MEMBERS_MAX {
            return Err(format!("the agent has {MEMBERS_MAX} containers in networks"));
        }
        if !(1..=NETWORKS_MAX).contains(&member.networks.len()) {
            return Err(format!("a container joins 1 to {NETWORKS_MAX} networks"));
        }
        if bytes_of(member) > MEMBER_BYTES_MAX {
            return Err(format!("its names and ports have more than {MEMBER_BYTES_MAX} bytes"));
        }
        let is_running = origin == Origin::Reset
            || old.is_some_and(|it| (&it.task, &it.networks) == (&member.task, &member.networks));
        member.networks.iter().try_for_each(|network| match network.split_once('/') {
            Some((namespace, name)) if namespace == member.namespace => {
                let exists = is_running || self.networks.contains_key(network);
                exists.then_some(()).ok_or_else(|| {
                    format!("there is no network {name:.140} in namespace {namespace:.70}")
                })
            }
            _ => Err(format!("the network {network:.210} is not in the task's namespace")),
        })
    }
}

/// About the size of its encoding.
pub(super) fn bytes_of(member: &Member) -> usize {
    let Member { namespace, networks, app, task, names, hostname, ports, .. } = member;
    let texts = [namespace, app, task, hostname].into_iter().chain(networks).chain(names);
    texts.map(|it| it.len() + 3).sum::<usize>() + 12 * ports.len() + 10
}
