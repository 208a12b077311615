//! Keeps new members apart from the hosts that the leader hasn't confirmed.
//!
//! Such a host may have reused an address, and may have missed that this host has. Both would then judge the two
//! containers by their former owners. A barrier costs no traffic: that host doesn't know the new members anyway.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

/// Nothing passes between `members` and the members of `hosts`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Barrier {
    /// The peers that no leader has sent anew since one stream began.
    pub hosts: BTreeSet<String>,
    /// This host's members that were admitted since then.
    pub members: BTreeSet<Ipv4Addr>,
}

/// A host is in at most one, and each has a host.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Barriers(pub(crate) Vec<Barrier>);

impl Barriers {
    /// A stream has begun. A host that is unconfirmed already stays apart from the earlier members too.
    pub(crate) fn begin<'a>(&mut self, peers: impl Iterator<Item = &'a String>) {
        self.0.retain(|it| !it.members.is_empty());
        let new = peers.filter(|host| self.0.iter().all(|it| !it.hosts.contains(*host)));
        let hosts = BTreeSet::from_iter(new.cloned());
        if !hosts.is_empty() {
            self.0.push(Barrier { hosts, members: BTreeSet::new() });
        }
    }

    /// Returns whether a member was kept apart from the host.
    pub(crate) fn confirm(&mut self, host: &str) -> bool {
        let was_apart = self.0.iter_mut().any(|it| it.hosts.remove(host) && !it.members.is_empty());
        self.0.retain(|it| !it.hosts.is_empty());
        was_apart
    }

    pub(crate) fn add_member(&mut self, address: Ipv4Addr) {
        self.0.iter_mut().for_each(|it| _ = it.members.insert(address));
    }

    pub(crate) fn remove_member(&mut self, address: Ipv4Addr) {
        self.0.iter_mut().for_each(|it| _ = it.members.remove(&address));
    }
}
