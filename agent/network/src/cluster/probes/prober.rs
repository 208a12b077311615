//! Sends the probes, which are ICMP echo requests, and reads their answers.

use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use meros_runtime::sync::lock;
use nix::libc::NETLINK_NETFILTER;
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, ipproto, socket_with};
use tokio::net::UdpSocket;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use super::verdicts::{Fault, Verdicts};
use crate::cluster::records::{self, Leaks, TRIED_SET};
use crate::netlink::Netlink;

const ROUND: Duration = Duration::from_secs(1);
const IP_HEADER_BYTES: usize = 20;
const ICMP_HEADER_BYTES: usize = 8;
const ECHO_REQUEST: u8 = 8;
const ECHO_REPLY: u8 = 0;
/// Distinguishes our requests from those of `ping`.
const IDENTIFIER: [u8; 2] = *b"mr";

/// Clones have the same verdicts.
#[derive(Debug, Clone, Default)]
pub(in crate::cluster) struct Probes {
    verdicts: Arc<Mutex<Verdicts>>,
    leaks: Arc<Mutex<Leaks>>,
    /// Is notified when a fault begins or ends.
    pub(in crate::cluster) changes: Arc<Notify>,
}

impl Probes {
    /// Probes until it is dropped. It must run in the host's network namespace.
    pub(in crate::cluster) async fn run(self, gateway: Ipv4Addr, mtu: u32) {
        let Err(error) = self.probe(gateway, mtu).await;
        warn!(%error, "cannot probe the tunnel; faults between hosts will not be reported");
    }

    /// The hosts with a fault, each as `find` names it by its gateway. Those that it doesn't know are forgotten.
    pub(in crate::cluster) fn faults<T>(
        &self,
        find: impl Fn(Ipv4Addr) -> Option<T>,
    ) -> Vec<(T, Fault)> {
        let (mut verdicts, mut found) = (self.verdicts(), Vec::new());
        for (gateway, fault) in Vec::from_iter(verdicts.faults()) {
            match find(gateway) {
                Some(host) => found.push((host, fault)),
                None => verdicts.forget(gateway),
            }
        }
        found
    }

    /// As of the last round.
    pub(in crate::cluster) fn leaks(&self) -> Leaks {
        lock(&self.leaks).clone()
    }

    pub(in crate::cluster) fn clear(&self) {
        *self.verdicts() = Verdicts::default();
        self.set_leaks(Leaks::default());
    }

    fn set_leaks(&self, leaks: Leaks) {
        if std::mem::replace(&mut *lock(&self.leaks), leaks.clone()) != leaks {
            self.changes.notify_one();
        }
    }

    async fn probe(&self, gateway: Ipv4Addr, mtu: u32) -> io::Result<Infallible> {
        let (socket, netfilter) = (open(gateway)?, Netlink::of(NETLINK_NETFILTER)?);
        let large = (mtu.min(u16::MAX.into()) as usize).saturating_sub(IP_HEADER_BYTES);
        let requests = [ICMP_HEADER_BYTES, large.max(ICMP_HEADER_BYTES)].map(request);
        // Longer answers are cut, and still longer than a small one.
        let mut answer = [0; 128];
        loop {
            // Another program may have removed the table.
            let tried = records::addresses(&netfilter, TRIED_SET).unwrap_or_default();
            self.set_leaks(records::leaks(&netfilter).unwrap_or_default());
            let hosts = self.verdicts().begin_round(tried);
            for host in hosts {
                for request in &requests {
                    // It counts as lost.
                    let _ = socket.send_to(request, (host, 0)).await;
                }
            }
            let end = Instant::now() + ROUND;
            self.announce();
            while let Ok(received) = timeout_at(end, socket.recv_from(&mut answer)).await {
                if let (length, SocketAddr::V4(from)) = received?
                    && let Some(is_large) = is_large_answer(&answer[..length])
                {
                    self.verdicts().take_answer(*from.ip(), is_large);
                    self.announce();
                }
                // A flood of other packets must not prolong the round.
                if Instant::now() >= end {
                    break;
                }
            }
        }
    }

    fn announce(&self) {
        if self.verdicts().take_change() {
            self.changes.notify_one();
        }
    }

    fn verdicts(&self) -> MutexGuard<'_, Verdicts> {
        lock(&self.verdicts)
    }
}

/// tokio has no type for raw sockets, but uses any socket of datagrams as this one.
fn open(gateway: Ipv4Addr) -> io::Result<UdpSocket> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = socket_with(AddressFamily::INET, SocketType::RAW, flags, Some(ipproto::ICMP))?;
    bind(&socket, &SocketAddrV4::new(gateway, 0))?;
    UdpSocket::from_std(socket.into())
}

/// The rest is zeros, so the checksum doesn't depend on the length.
fn request(bytes: usize) -> Vec<u8> {
    let checksum = !(u16::from_be_bytes([ECHO_REQUEST, 0]) + u16::from_be_bytes(IDENTIFIER));
    let mut packet = [[ECHO_REQUEST, 0], checksum.to_be_bytes(), IDENTIFIER].concat();
    packet.resize(bytes, 0);
    packet
}

/// `None` if the IP packet is no answer to a probe.
fn is_large_answer(packet: &[u8]) -> Option<bool> {
    let icmp = packet.get(usize::from(packet.first()? & 0x0f) * 4..)?;
    (*icmp.first()? == ECHO_REPLY && *icmp.get(4..6)? == IDENTIFIER)
        .then_some(icmp.len() > ICMP_HEADER_BYTES)
}
