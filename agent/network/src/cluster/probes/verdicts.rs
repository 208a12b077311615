//! Decides which hosts are probed in a round, and which have a fault. Pure.
//!
//! A probe is a small and a large packet. Time is counted in rounds, so a stalled agent sees no fault.
//!
//! A host with traffic is probed every 3 s, at most 64 hosts in a second. Five losses in a row are
//! a fault.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// So many probes in a row make a fault. Until then they follow in each round.
const LOSSES_MAX: u32 = 5;
/// Between the other probes of a host.
const PAUSE_ROUNDS: u64 = 3;
const HOSTS_PER_ROUND_MAX: usize = 64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::cluster) enum Fault {
    /// No packet is answered.
    Silent,
    /// Only the small ones are.
    BlackHole,
}

/// Hosts are named by their gateways.
#[derive(Debug, Default)]
pub(super) struct Verdicts {
    round: u64,
    hosts: BTreeMap<Ipv4Addr, Host>,
    has_changed: bool,
}

#[derive(Debug, Default)]
struct Host {
    /// The round of the last probe.
    probed: Option<u64>,
    /// That probe, until its large packet is answered or the next one is sent.
    open: Option<Fault>,
    /// Probes in a row without any answer.
    lost: u32,
    /// Probes with only the small answer, since the last large one.
    large_lost: u32,
}

impl Verdicts {
    /// Returns the hosts to probe now. `tried` are those that got traffic lately.
    pub(super) fn begin_round(&mut self, tried: Vec<Ipv4Addr>) -> Vec<Ipv4Addr> {
        self.round += 1;
        let round = self.round;
        let has_rested = |host: &Host| host.probed.is_none_or(|it| it + PAUSE_ROUNDS <= round);
        let tried = BTreeSet::from_iter(tried);
        self.hosts.retain(|it, host| {
            host.open.is_some() || host.probed.is_none() || !has_rested(host) || tried.contains(it)
        });
        tried.into_iter().for_each(|it| _ = self.hosts.entry(it).or_default());
        let mut due = Vec::from_iter(
            self.hosts.iter_mut().filter(|it| it.1.is_suspect() || has_rested(it.1)),
        );
        due.sort_by_key(|(_, host)| (!host.is_suspect(), host.probed));
        due.truncate(HOSTS_PER_ROUND_MAX);
        for (_, host) in &mut due {
            let before = host.fault();
            match host.open.replace(Fault::Silent) {
                Some(Fault::Silent) => host.lost = host.lost.saturating_add(1),
                Some(Fault::BlackHole) => host.large_lost = host.large_lost.saturating_add(1),
                None => {}
            }
            host.probed = Some(round);
            self.has_changed |= host.fault() != before;
        }
        due.into_iter().map(|it| *it.0).collect()
    }

    /// It may be the answer to an earlier probe.
    pub(super) fn take_answer(&mut self, gateway: Ipv4Addr, is_large: bool) {
        let Some(host) = self.hosts.get_mut(&gateway) else { return };
        let before = host.fault();
        host.lost = 0;
        host.open = host.open.filter(|_| !is_large).map(|_| Fault::BlackHole);
        host.large_lost = if is_large { 0 } else { host.large_lost };
        self.has_changed |= host.fault() != before;
    }

    pub(super) fn faults(&self) -> impl Iterator<Item = (Ipv4Addr, Fault)> {
        self.hosts.iter().filter_map(|(gateway, host)| Some((*gateway, host.fault()?)))
    }

    pub(super) fn forget(&mut self, gateway: Ipv4Addr) {
        self.hosts.remove(&gateway);
    }

    /// Whether a fault has begun or ended since the last call.
    pub(super) fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }
}

impl Host {
    fn fault(&self) -> Option<Fault> {
        let black_hole = (self.large_lost >= LOSSES_MAX).then_some(Fault::BlackHole);
        (self.lost >= LOSSES_MAX).then_some(Fault::Silent).or(black_hole)
    }

    fn is_suspect(&self) -> bool {
        self.open.is_some() && self.fault().is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 1);

    #[test]
    fn a_fault_needs_five_losses_and_ends_without_traffic() {
        // For each round: whether there is traffic, and whether `n`o packets pass, the `s`mall ones, or `a`ll.
        // Expected: `.` without a probe, `p` with one, and `S` or `B` while there is a fault.
        for (traffic, path, expected) in [
            ("        ", "nnnnnnnn", "........"),
            ("tttt    ", "aaaaaaaa", "p..p...."),
            ("t          ", "nnnnnnaaaaa", "pppppSSSp.."),
            ("t          ", "ssssssaaaaa", "pppppBBBp.."),
            ("tttttttttt", "nnnnannnna", "ppppp..ppp"),
        ] {
            let mut verdicts = Verdicts::default();
            let found =
                String::from_iter(traffic.chars().zip(path.chars()).map(|(traffic, path)| {
                    let tried = Vec::from_iter((traffic == 't').then_some(HOST));
                    let is_probed = !verdicts.begin_round(tried).is_empty();
                    let passing = [(path != 'n', false), (path == 'a', true)];
                    for (_, is_large) in passing.into_iter().filter(|it| is_probed && it.0) {
                        verdicts.take_answer(HOST, is_large);
                    }
                    match verdicts.faults().next() {
                        Some((_, Fault::Silent)) => 'S',
                        Some((_, Fault::BlackHole)) => 'B',
                        None if is_probed => 'p',
                        None => '.',
                    }
                }));
            assert_eq!(found, expected, "{traffic} {path}");
        }
    }

    #[test]
    fn many_hosts_are_probed_in_turn() {
        let (mut verdicts, mut probed) = (Verdicts::default(), BTreeSet::new());
        for _ in 0..10 {
            let hosts = verdicts.begin_round((0..640).map(Ipv4Addr::from_bits).collect());
            hosts.iter().for_each(|it| verdicts.take_answer(*it, true));
            assert_eq!(hosts.len(), HOSTS_PER_ROUND_MAX);
            probed.extend(hosts);
        }
        assert_eq!(probed.len(), 640);
    }
}
