//! What both implementations are given, and what they report.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddrV4;

use ipnet::Ipv4Net;

use super::key::PublicKey;

pub(super) const KEEPALIVE_SECONDS: u16 = 25;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::cluster) struct PeerSettings {
    pub(in crate::cluster) endpoint: SocketAddrV4,
    /// Its allowed IPs.
    pub(in crate::cluster) sources: BTreeSet<Ipv4Net>,
}

pub(super) enum Setting<'a> {
    PrivateKey(&'a [u8; 32]),
    Port(u16),
    /// `None` removes it.
    Peer(PublicKey, Option<&'a PeerSettings>),
}

#[derive(Debug, Default)]
pub(super) struct Status {
    pub(super) port: u16,
    pub(super) peers: BTreeMap<PublicKey, PeerStatus>,
}

#[derive(Debug, Default)]
pub(super) struct PeerStatus {
    pub(super) endpoint: Option<SocketAddrV4>,
    pub(super) sources: BTreeSet<Ipv4Net>,
    /// Since the epoch; 0 if there was none.
    pub(super) handshake_seconds: u64,
    /// Both hosts began a handshake, and nothing has arrived since. wireguard-go may then report a session in which
    /// it can't decrypt, until its timers begin another after 15 seconds. The kernel doesn't have that race.
    pub(super) has_crossed_handshakes: bool,
}

impl PeerStatus {
    pub(super) fn needs_handshake(&self) -> bool {
        self.handshake_seconds == 0 || self.has_crossed_handshakes
    }
}
