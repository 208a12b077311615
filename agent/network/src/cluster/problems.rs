//! Describes the faults between this host and others, for operators. Pure.

use std::collections::BTreeSet;
use std::net::SocketAddrV4;

use meros_networks::PROBLEM_TUNNELS_MAX;
use meros_proto::networks::Tunnels;

use super::probes::Fault;
use super::records::Leaks;
use super::tunnel::OVERHEAD_BYTES;

const HOSTS_NAMED_MAX: usize = 5;
const DOWN_OR_BLOCKED: &str = "The host or its agent is down, or a firewall blocks that UDP port.";

/// A sentence, and the tunnels of other hosts that it is about.
pub(super) type Problem = (String, Tunnels);

/// A problem that is about no tunnel of another host.
pub(super) fn local(sentence: String) -> Problem {
    (sentence, Tunnels::default())
}

/// One for each cause. `mtu` is the tunnel's.
pub(super) fn describe(
    without_handshake: BTreeSet<SocketAddrV4>,
    faults: &[(SocketAddrV4, Fault)],
    mtu: u32,
) -> impl Iterator<Item = Problem> {
    let with = |fault| {
        let all = faults.iter().filter(|it| it.1 == fault && !without_handshake.contains(&it.0));
        all.map(|it| it.0).collect()
    };
    let black_hole = |hosts| {
        format!(
            "There is an MTU black hole on the way to {hosts}: small packets pass, but those of {} bytes are lost. \
             Lower the MTU of the devices of all these hosts, and of this one, to that of the path.",
            mtu + OVERHEAD_BYTES
        )
    };
    let problems = [
        about(&without_handshake, |hosts| {
            format!("There is no WireGuard handshake with {hosts}. {DOWN_OR_BLOCKED}")
        }),
        about(&with(Fault::Silent), |hosts| {
            format!("The tunnel gets no answer from {hosts}. {DOWN_OR_BLOCKED}")
        }),
        about(&with(Fault::BlackHole), black_hole),
    ];
    problems.into_iter().flatten()
}

fn about(
    tunnels: &BTreeSet<SocketAddrV4>,
    sentence: impl FnOnce(String) -> String,
) -> Option<Problem> {
    let addresses = tunnels.iter().take(PROBLEM_TUNNELS_MAX).map(ToString::to_string).collect();
    Some((sentence(named(tunnels)?), Tunnels { addresses }))
}

/// It names no member, since users of all namespaces see it.
pub(super) fn unencrypted(leaks: &Leaks) -> impl Iterator<Item = String> {
    let sent = named(&leaks.sent_to).map(|ports| {
        format!(
            "In the last hour, members sent unencrypted UDP to {ports} from ports on which they listen. \
             To encrypt it, give a client there a port from 32768 on, or put a server into a network and use its name."
        )
    });
    let received = named(&leaks.received_from).map(|hosts| {
        format!(
            "In the last hour, unencrypted packets for members came from {hosts}, and were dropped. \
             Check that the agent there runs, and that no program runs `nft flush ruleset` there."
        )
    });
    let refused = named(&leaks.refused).map(|hosts| {
        format!(
            "In the last minute, connections to members came from {hosts} outside the tunnel, and were refused. \
             Check that the agent there runs. Other clients with that address need a published port or a domain."
        )
    });
    [sent, received, refused].into_iter().flatten()
}

fn named<T: ToString>(hosts: &BTreeSet<T>) -> Option<String> {
    let first = Vec::from_iter(hosts.iter().take(HOSTS_NAMED_MAX).map(ToString::to_string));
    match hosts.len() {
        0 => None,
        1..=HOSTS_NAMED_MAX => Some(first.join(", ")),
        count => Some(format!("{} and {} more", first.join(", "), count - HOSTS_NAMED_MAX)),
    }
}
