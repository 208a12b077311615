//! What each connected host has yet to hear of.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use super::HostId;

#[derive(Debug, Default)]
pub(super) struct Outboxes {
    open: BTreeMap<HostId, Pending>,
    woken: BTreeSet<HostId>,
    streams: u64,
}

#[derive(Debug, Default)]
pub(super) struct Pending {
    /// Identifies the stream.
    number: u64,
    pub(super) sequence: u64,
    pub(super) acknowledged: u64,
    pub(super) assignment: bool,
    pub(super) may_rotate: bool,
    /// `networks` and `rules` are all that the host needs.
    pub(super) reset: bool,
    pub(super) networks: BTreeSet<String>,
    pub(super) rules: BTreeSet<String>,
    pub(super) removed_hosts: BTreeSet<HostId>,
    pub(super) peers: BTreeMap<HostId, Stale>,
    pub(super) refusals: BTreeMap<Ipv4Addr, String>,
}

/// What a host's copy of a peer may have wrong, beside its tunnel and subnets.
#[derive(Debug)]
pub(super) enum Stale {
    Addresses(BTreeSet<Ipv4Addr>),
    All,
}

impl Outboxes {
    /// Replaces an earlier stream. Returns the new one's number.
    pub(super) fn open(&mut self, host: &HostId) -> u64 {
        self.streams += 1;
        self.open.insert(host.clone(), Pending { number: self.streams, ..Pending::default() });
        self.woken.insert(host.clone());
        self.streams
    }

    pub(super) fn close(&mut self, host: &HostId) {
        if self.open.remove(host).is_some() {
            self.woken.insert(host.clone());
        }
    }

    pub(super) fn number_of(&self, host: &str) -> Option<u64> {
        self.open.get(host).map(|it| it.number)
    }

    /// Wakes nobody.
    pub(super) fn get_mut(&mut self, host: &str) -> Option<&mut Pending> {
        self.open.get_mut(host)
    }

    /// A host without a stream gets everything when it joins again.
    pub(super) fn mark(&mut self, host: &HostId, mark: impl FnOnce(&mut Pending)) {
        if let Some(pending) = self.open.get_mut(host) {
            mark(pending);
            self.woken.insert(host.clone());
        }
    }

    pub(super) fn take_woken(&mut self) -> BTreeSet<HostId> {
        std::mem::take(&mut self.woken)
    }
}

impl Pending {
    pub(super) fn touch_peer(&mut self, peer: &HostId) {
        self.stale(peer);
    }

    pub(super) fn touch_member(&mut self, peer: &HostId, address: Ipv4Addr) {
        if let Stale::Addresses(addresses) = self.stale(peer) {
            addresses.insert(address);
        }
    }

    pub(super) fn replace_peer(&mut self, peer: &HostId) {
        *self.stale(peer) = Stale::All;
    }

    fn stale(&mut self, peer: &HostId) -> &mut Stale {
        self.peers.entry(peer.clone()).or_insert(Stale::Addresses(BTreeSet::new()))
    }
}
