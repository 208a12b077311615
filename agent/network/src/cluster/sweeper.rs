//! Removes what ended members leave in the kernel: their links, and the UDP flows and unanswered connections that would stay with them.
//!
//! Each removal takes the kernel milliseconds however little there is, so no start waits for it, and what arrives
//! during a round is removed together in the next.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use super::links;
use crate::netlink::Netlink;
use crate::tools::{
    Flows, forget_udp_flows, forget_udp_flows_through, forget_udp_flows_to, udp_destinations,
};
use crate::unanswered::forget_unanswered;

const PAUSE: Duration = Duration::from_millis(200);

/// UDP host ports, each with the other host that has it.
type HostPorts = BTreeSet<(u16, Option<SocketAddr>)>;
/// The members that each service's address has lost.
type Departed = BTreeMap<Ipv4Addr, BTreeSet<Ipv4Addr>>;

/// Its thread ends after it is dropped.
pub(super) struct Sweeper(Sender<Leftover>);

enum Leftover {
    RetiredLink,
    HostPorts(HostPorts, Flows),
    Departed(Departed),
}

impl Sweeper {
    pub(super) fn start() -> io::Result<Self> {
        // The changes during one round bound the queue: the next takes them all.
        let ((sender, receiver), netlink) = (channel(), Netlink::open()?);
        let thread = std::thread::Builder::new().name("network-sweeper".to_owned());
        thread.spawn(move || sweep(&receiver, &netlink))?;
        Ok(Self(sender))
    }

    pub(super) fn delete_retired_links(&self) {
        self.send(Leftover::RetiredLink);
    }

    pub(super) fn forget_flows(&self, ports: HostPorts, which: Flows) {
        if !ports.is_empty() {
            self.send(Leftover::HostPorts(ports, which));
        }
    }

    pub(super) fn forget_service_flows(&self, departed: Departed) {
        if !departed.is_empty() {
            self.send(Leftover::Departed(departed));
        }
    }

    fn send(&self, leftover: Leftover) {
        // An error is a panic, which was printed.
        let _ = self.0.send(leftover);
    }
}

fn sweep(leftovers: &Receiver<Leftover>, netlink: &Netlink) {
    while let Ok(first) = leftovers.recv() {
        let (mut has_links, mut ports, mut departed) = (false, BTreeSet::new(), Departed::new());
        for leftover in [first].into_iter().chain(leftovers.try_iter()) {
            match leftover {
                Leftover::RetiredLink => has_links = true,
                Leftover::HostPorts(more, which) => {
                    ports.extend(more.into_iter().map(|port| (port, which)));
                }
                Leftover::Departed(more) => {
                    for (service, members) in more {
                        departed.entry(service).or_default().extend(members);
                    }
                }
            }
        }
        if has_links {
            // The next reconciliation tries again.
            let _ = links::delete_retired(netlink);
        }
        for ((port, remote), which) in ports {
            match remote {
                Some(target) => forget_udp_flows_to(target, which),
                None => forget_udp_flows(port, None),
            }
        }
        forget_departed(departed);
        std::thread::sleep(PAUSE);
    }
}

/// With one call for each service that has flows: if it has lost several members, its other flows move too.
fn forget_departed(mut departed: Departed) {
    let members = BTreeSet::from_iter(departed.values().flatten().map(|it| IpAddr::V4(*it)));
    if !members.is_empty() {
        forget_unanswered(|backend| members.contains(&backend.ip()));
    }
    if departed.len() > 1 {
        let used = udp_destinations();
        departed.retain(|service, _| used.contains(service));
    }
    for (service, members) in departed {
        forget_udp_flows_through(service, members.first().copied().filter(|_| members.len() == 1));
    }
}
