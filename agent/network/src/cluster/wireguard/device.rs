//! A WireGuard device and its peers.
//!
//! WireGuard repeats a lost handshake only after five seconds. A peer with a keepalive begins one as soon as it is
//! added, so the host that learns of the other's key last connects the two. If both begin at once, both may fail:
//! [`WireGuard::repeat_handshakes`] adds such peers anew.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddrV4;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use netlink_packet_route::link::InfoKind;
use nix::libc;

use super::key::{Key, PublicKey};
use super::settings::{PeerSettings, PeerStatus, Setting, Status};
use super::{kernel, userspace};
use crate::cluster::paths::{Path, Paths};
use crate::netlink::Netlink;

/// It doubles with each attempt, until WireGuard's own timer is as fast.
const FIRST_REPETITION: Duration = Duration::from_millis(250);
const REPETITIONS: u32 = 3;
/// How long a new peer may have no handshake before that is a problem.
const FIRST_HANDSHAKE: Duration = Duration::from_secs(8);
/// WireGuard's limit. With a keepalive, it renews a session well before.
const SESSION: Duration = Duration::from_secs(180);

#[derive(Debug)]
pub(in crate::cluster) struct WireGuard {
    name: String,
    is_userspace: bool,
    own: PublicKey,
    peers: BTreeMap<PublicKey, (PeerSettings, Instant)>,
    /// New peers that may have no handshake yet, and how often it was repeated.
    pending: BTreeMap<PublicKey, u32>,
}

/// Names the implementation that a tunnel would have.
pub fn find_wireguard() -> Option<&'static str> {
    match kernel::exists() {
        true => Some("the kernel's WireGuard"),
        false => userspace::exists().then_some("wireguard-go"),
    }
}

pub(in crate::cluster) fn create(netlink: &Netlink, name: &str) -> io::Result<()> {
    match netlink.add_link(name, (InfoKind::Wireguard, None), Vec::new()) {
        Err(error) if error.raw_os_error() == Some(libc::EOPNOTSUPP) => userspace::start(name),
        created => created.map(drop),
    }
}

impl WireGuard {
    /// Keeps the sessions of the peers in `paths`, and removes all others.
    pub(in crate::cluster) fn open(
        name: &str,
        key: &Key,
        port: u16,
        paths: &Paths,
    ) -> io::Result<Self> {
        let mut device = Self {
            name: name.to_owned(),
            is_userspace: userspace::serves(name),
            own: key.public(),
            peers: BTreeMap::new(),
            pending: BTreeMap::new(),
        };
        let status = device.status()?;
        let mut settings = vec![Setting::PrivateKey(&key.private)];
        settings.extend((status.port != port).then_some(Setting::Port(port)));
        let long_ago = Instant::now().checked_sub(FIRST_HANDSHAKE).unwrap_or_else(Instant::now);
        for (key, PeerStatus { endpoint, sources, .. }) in status.peers {
            match endpoint.filter(|_| paths.contains(Path::Key(key))) {
                Some(endpoint) => {
                    device.peers.insert(key, (PeerSettings { endpoint, sources }, long_ago));
                }
                None => settings.push(Setting::Peer(key, None)),
            }
        }
        device.set(&settings)?;
        Ok(device)
    }

    pub(in crate::cluster) fn update(
        &mut self,
        peers: impl Iterator<Item = (PublicKey, Option<PeerSettings>)>,
    ) -> io::Result<()> {
        let mut changed = Vec::from_iter(peers.filter(|(key, wanted)| {
            *key != self.own && self.peers.get(key).map(|it| &it.0) != wanted.as_ref()
        }));
        changed.sort_by_key(|(_, wanted)| wanted.is_some());
        self.set(&Vec::from_iter(
            changed.iter().map(|(key, it)| Setting::Peer(*key, it.as_ref())),
        ))?;
        for (key, wanted) in changed {
            let added = self.peers.remove(&key).map(|(_, added)| added);
            match wanted {
                Some(wanted) => {
                    self.peers.insert(key, (wanted, added.unwrap_or_else(Instant::now)));
                    self.pending.extend(added.is_none().then_some((key, 0)));
                }
                None => _ = self.pending.remove(&key),
            }
        }
        Ok(())
    }

    /// Ends all sessions. Each peer begins a new one when it learns the public key.
    pub(in crate::cluster) fn set_key(&mut self, key: &Key) -> io::Result<()> {
        self.own = key.public();
        self.set(&[Setting::PrivateKey(&key.private)])
    }

    pub(in crate::cluster) fn has_pending_handshakes(&self) -> bool {
        !self.pending.is_empty()
    }

    pub(in crate::cluster) fn stop_repeating(&mut self) {
        self.pending.clear();
    }

    /// Does nothing until a peer's time has come. Of two hosts, the one with the greater key waits longer.
    pub(in crate::cluster) fn repeat_handshakes(&mut self) -> io::Result<()> {
        let is_due = |(key, done): &(&PublicKey, &u32)| {
            let delay = FIRST_REPETITION * ((2 << **done) - 1);
            let turn = if self.own > **key { FIRST_REPETITION / 2 } else { Duration::ZERO };
            self.peers[*key].1.elapsed() >= delay + turn
        };
        let mut due = Vec::from_iter(self.pending.iter().filter(is_due).map(|(key, _)| *key));
        if due.is_empty() {
            return Ok(());
        }
        let status = self.status()?;
        self.pending.retain(|key, _| status.peers.get(key).is_none_or(PeerStatus::needs_handshake));
        due.retain(|key| self.pending.contains_key(key));
        due.iter().for_each(|key| _ = self.pending.entry(*key).and_modify(|done| *done += 1));
        self.pending.retain(|_, done| *done < REPETITIONS);
        let anew =
            |key: &PublicKey| [None, Some(&self.peers[key].0)].map(|it| Setting::Peer(*key, it));
        self.set(&Vec::from_iter(due.iter().flat_map(anew)))
    }

    /// The peers that we send to without a session.
    pub(in crate::cluster) fn silent_peers(&self) -> io::Result<Vec<SocketAddrV4>> {
        let status = self.status()?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let has_session = |key: &PublicKey| {
            let handshake = status.peers.get(key).map_or(0, |it| it.handshake_seconds);
            now.saturating_sub(Duration::from_secs(handshake)) < SESSION
        };
        let silent = self
            .peers
            .iter()
            .filter(|(key, (_, added))| added.elapsed() >= FIRST_HANDSHAKE && !has_session(key));
        Ok(silent.map(|(_, (settings, _))| settings.endpoint).collect())
    }

    fn status(&self) -> io::Result<Status> {
        if self.is_userspace { userspace::status(&self.name) } else { kernel::status(&self.name) }
    }

    fn set(&self, settings: &[Setting<'_>]) -> io::Result<()> {
        match (settings.is_empty(), self.is_userspace) {
            (true, _) => Ok(()),
            (false, true) => userspace::set(&self.name, settings),
            (false, false) => kernel::set(&self.name, settings),
        }
    }
}
