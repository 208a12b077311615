//! Hosts' streams and their reports.

use std::collections::BTreeSet;
use std::fmt;
use std::net::Ipv4Addr;
use std::net::SocketAddrV4;

use meros_proto::networks::{Condition, Report, Tunnel};

use super::admission::{MEMBERS_MAX, Origin};
use super::{HostId, Leader};

/// The most hosts in a copy.
const KNOWN_HOSTS_MAX: usize = 100_000;
/// Further problems of a host are cut off, and so are longer ones.
const PROBLEMS_MAX: usize = 16;
const PROBLEM_CHARS_MAX: usize = 512;
/// A host may get subnets in further ranges that it can't use.
const UNUSABLE_MAX: usize = 64;
/// The size of a WireGuard key.
const KEY_BYTES: usize = 32;

/// A host's stream. Its next one replaces it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stream {
    pub(super) host: HostId,
    number: u64,
}

impl Stream {
    pub fn host(&self) -> &HostId {
        &self.host
    }
}

/// Why a stream ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rejected {
    NoPool,
    /// The host's own address is in a pool.
    InPool(Ipv4Addr),
    Invalid(&'static str),
    /// The host has joined again, or was removed.
    Closed,
}

impl fmt::Display for Rejected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoPool => f.write_str("the cluster has no network pool"),
            Self::InPool(address) => {
                write!(f, "the agent's address {address} is in a network pool")
            }
            Self::Invalid(why) => write!(f, "the report is invalid: {why}"),
            Self::Closed => f.write_str("the agent has another stream, or was removed"),
        }
    }
}

impl Leader {
    /// Takes the first report of a stream. The caller has authenticated its `host`.
    pub fn join(&mut self, report: Report) -> Result<Stream, Rejected> {
        if self.pools.is_empty() {
            return Err(Rejected::NoPool);
        }
        if !report.reset || report.tunnel.is_none() {
            return Err(Rejected::Invalid("the first needs `reset` and `tunnel`"));
        }
        self.check_report(&report)?;
        let host = HostId::from(report.host.as_str());
        let stream = Stream { number: self.outboxes.open(&host), host: host.clone() };
        for peer in std::mem::take(&mut self.hosts.entry(host.clone()).or_default().awaited_by) {
            self.outboxes.mark(&peer, |it| it.replace_peer(&host));
        }
        self.apply(&host, report);
        Ok(stream)
    }

    pub fn report(&mut self, stream: &Stream, report: Report) -> Result<(), Rejected> {
        self.check_open(stream)?;
        self.check_report(&report)?;
        if self.outboxes.get_mut(&stream.host).is_some_and(|it| it.refusals.len() > MEMBERS_MAX) {
            return Err(Rejected::Invalid("too many refusals wait"));
        }
        self.apply(&stream.host, report);
        Ok(())
    }

    /// The host's members stay: they run on while its agent is down.
    pub fn leave(&mut self, stream: &Stream) {
        if self.check_open(stream).is_ok() {
            self.outboxes.close(&stream.host);
        }
    }

    pub(super) fn check_open(&self, stream: &Stream) -> Result<(), Rejected> {
        let is_open = self.outboxes.number_of(&stream.host) == Some(stream.number);
        is_open.then_some(()).ok_or(Rejected::Closed)
    }

    fn check_report(&self, report: &Report) -> Result<(), Rejected> {
        if report.members.len() > MEMBERS_MAX || report.known_hosts.len() > KNOWN_HOSTS_MAX {
            return Err(Rejected::Invalid("it has too many members or hosts"));
        }
        let Some(tunnel) = &report.tunnel else { return Ok(()) };
        if ![0, KEY_BYTES].contains(&tunnel.public_key.len()) || tunnel.port > u16::MAX.into() {
            return Err(Rejected::Invalid("its tunnel has no valid key or port"));
        }
        let address = Ipv4Addr::from(tunnel.address);
        match self.pools.iter().any(|it| it.contains(&address)) {
            true => Err(Rejected::InPool(address)),
            false => Ok(()),
        }
    }

    fn apply(&mut self, id: &HostId, report: Report) {
        if let Some(tunnel) = report.tunnel {
            self.set_tunnel(id, tunnel);
        }
        let host = self.hosts.get_mut(id).expect("it has joined");
        if let Some(Condition { problems, mtu, mut unusable, mut problem_tunnels }) =
            report.condition
        {
            let cut = |it: String| it.chars().take(PROBLEM_CHARS_MAX).collect();
            let problems = problems.into_iter().take(PROBLEMS_MAX).map(cut).collect();
            unusable.truncate(UNUSABLE_MAX);
            problem_tunnels.truncate(PROBLEMS_MAX);
            for tunnels in &mut problem_tunnels {
                tunnels.addresses.retain(|it| it.parse::<SocketAddrV4>().is_ok());
                tunnels.addresses.truncate(crate::PROBLEM_TUNNELS_MAX);
            }
            host.condition = Condition { problems, mtu, unusable, problem_tunnels };
        }
        if report.reset || report.subnets_wanted > 0 {
            host.subnets_wanted = report.subnets_wanted as usize;
        }
        let reported = BTreeSet::from_iter(report.members.iter().map(|it| it.address));
        if report.reset {
            self.remove_members(id, |it| !reported.contains(&it.into()));
        }
        for address in report.removed.into_iter().filter(|it| !reported.contains(it)) {
            self.set_member(id, address.into(), None);
        }
        let origin = if report.reset { Origin::Reset } else { Origin::Change };
        report.members.into_iter().for_each(|member| self.admit(id, member, origin));
        self.review_shortage(id);
        self.review_relays(id);
        let is_away = |it: &String| self.hosts.contains_key(&**it) && !self.is_connected(it);
        if report.asks_for_rotation && !report.known_hosts.iter().any(is_away) {
            self.outboxes.mark(id, |it| it.may_rotate = true);
        }
        if report.reset {
            self.mark_all(id, report.known_hosts);
        }
        self.outboxes.mark(id, |it| it.sequence = report.sequence);
    }

    /// A host that comes back under a new id has ended the containers of the old one.
    fn set_tunnel(&mut self, id: &HostId, tunnel: Tunnel) {
        if self.hosts[id].tunnel.as_ref() != Some(&tunnel) {
            self.forget_tunnel(id);
            self.mark_peer(id);
        }
        let earlier = self.by_tunnel.insert((tunnel.address, tunnel.port), id.clone());
        if let Some(earlier) = earlier.filter(|earlier| earlier != id) {
            if !self.is_connected(&earlier) {
                self.remove_members(&earlier, |_| true);
            }
            self.review_relays(&earlier);
        }
        self.hosts.get_mut(id).expect("it has joined").tunnel = Some(tunnel);
    }

    pub(super) fn forget_tunnel(&mut self, id: &HostId) {
        let place = self.hosts[id].tunnel.as_ref().map(|it| (it.address, it.port));
        if let Some(place) = place.filter(|it| self.by_tunnel.get(it) == Some(id)) {
            self.by_tunnel.remove(&place);
        }
    }

    /// Sends a host everything, except for the hosts that this leader knows nothing of yet.
    fn mark_all(&mut self, id: &HostId, known_hosts: Vec<String>) {
        let mut peers = self.peers_of(id);
        let mut removed = Vec::new();
        for known in known_hosts.into_iter().map(HostId::from) {
            match self.hosts.get_mut(&known) {
                Some(host) if host.tunnel.is_none() => _ = host.awaited_by.insert(id.clone()),
                Some(_) => _ = peers.insert(known),
                None => removed.push(known),
            }
        }
        for group in Vec::from_iter(self.audience.groups_of(id).cloned()) {
            self.mark_policies(&group, id);
        }
        self.outboxes.mark(id, |pending| {
            (pending.assignment, pending.reset) = (true, true);
            pending.removed_hosts.extend(removed);
            peers.iter().filter(|it| *it != id).for_each(|peer| pending.replace_peer(peer));
        });
    }
}
