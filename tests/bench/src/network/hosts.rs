//! Hosts on the benchmark's bridge, and containers of any kind.

use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU8, Ordering};

use crate::namespace::{Namespace, shell};

/// The address of the benchmark's own namespace, which has the masters.
pub(super) const HUB: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 254);

/// A host or a container.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) namespace: Namespace,
    pub(super) address: Ipv4Addr,
}

/// The script for the benchmark's own namespace.
pub(crate) fn set_up() -> String {
    format!("ip link add lan up type bridge; ip address add {HUB}/24 dev lan")
}

impl Node {
    pub(super) fn new_host() -> anyhow::Result<Self> {
        static NEXT: AtomicU8 = AtomicU8::new(1);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let (namespace, address) = (Namespace::new()?, Ipv4Addr::new(198, 51, 100, number));
        let inside = namespace.path();
        shell(&format!(
            "ip link add host{number} up master lan type veth peer name eth0 netns {inside}"
        ))?;
        namespace.shell(&format!(
            "ip link set lo up; ip link set eth0 up; ip address add {address}/24 dev eth0"
        ))?;
        Ok(Self { namespace, address })
    }

    /// The container that a process is in.
    pub(super) fn of_process(pid: u64) -> anyhow::Result<Self> {
        let namespace = Namespace::of_process(pid)?;
        let address =
            namespace.shell("ip -4 -brief address show eth0 | grep -Eo '([0-9]+[.]){3}[0-9]+'")?;
        Ok(Self { namespace, address: address.parse()? })
    }
}
