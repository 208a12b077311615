//! One bridge and its addresses. The host is changed only when the first container joins.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsFd, OwnedFd};

use ipnet::Ipv4Net;
use meros_agent_services::{Table, release_forwarding};
use meros_images::Digest;
use rustix::thread::{UnshareFlags, unshare_unsafe};
use tracing::{info, warn};

use super::nat::{Access, Nat};
use super::netlink::Netlink;
use crate::containerizer::request::PortMapping;
use crate::containerizer::state::State;

const POOL: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(172, 30, 0, 0), 16);
/// A Linux bridge has at most 1,023 ports.
const PREFIX_LENGTH: u8 = 22;
const OWN_NAMESPACE: &str = "/proc/thread-self/ns/net";

#[derive(Debug)]
pub(super) struct Bridge {
    /// Of the device and of the nftables table.
    name: String,
    subnet: Option<Ipv4Net>,
    access: Access,
    /// The device's own address and its index, once it exists.
    device: Option<(Ipv4Net, u32)>,
    table: Table,
    nat: Option<Nat>,
    used: BTreeSet<Ipv4Addr>,
    /// Addresses are reused as late as possible, since peers remember them.
    last: Ipv4Addr,
}

/// A container's place on a bridge.
pub(super) struct Endpoint {
    pub(super) address: Ipv4Net,
    gateway: Ipv4Addr,
    bridge: u32,
}

impl Bridge {
    pub(super) fn new(
        instance: &str,
        network: &str,
        subnet: Option<Ipv4Net>,
        access: Access,
    ) -> Self {
        let name =
            format!("meros{}", &Digest::of(format!("{instance}/{network}").as_bytes()).hex()[..10]);
        Self {
            table: Nat::table(&name),
            name,
            subnet,
            access,
            device: None,
            nat: None,
            used: BTreeSet::new(),
            last: Ipv4Addr::UNSPECIFIED,
        }
    }

    pub(super) fn allocate(&mut self, wanted: Option<Ipv4Addr>) -> io::Result<Endpoint> {
        let (gateway, bridge) = self.device.map_or_else(|| self.create(&[]), Ok)?;
        let is_free = |it: &Ipv4Addr| {
            *it != gateway.addr()
                && !self.used.contains(it)
                && wanted.is_none_or(|wanted| wanted == *it)
        };
        let free =
            gateway.hosts().filter(|it| *it > self.last).chain(gateway.hosts()).find(is_free);
        self.last = free.ok_or_else(|| match wanted {
            Some(wanted) => {
                io::Error::other(format!("{wanted} is in use or not in {}", gateway.trunc()))
            }
            None => io::Error::other(format!("{} has no free address", gateway.trunc())),
        })?;
        self.used.insert(self.last);
        Ok(Endpoint {
            address: Ipv4Net::new_assert(self.last, gateway.prefix_len()),
            gateway: gateway.addr(),
            bridge,
        })
    }

    /// The bridge's own address, once it exists.
    pub(super) fn gateway(&self) -> Option<Ipv4Net> {
        self.device.map(|(gateway, _)| gateway)
    }

    pub(super) fn has_nat(&self) -> bool {
        self.nat.is_some()
    }

    pub(super) fn table(&self) -> Table {
        self.table.clone()
    }

    /// Writes the table again, or removes it if there is to be none.
    pub(super) fn restore_nat(&self) -> io::Result<()> {
        if self.nat.is_none() {
            self.table.remove();
        }
        self.nat.as_ref().map_or(Ok(()), Nat::write)
    }

    /// False if the kernel can't forward the ports.
    pub(super) fn publish(&mut self, address: Ipv4Addr, ports: &[PortMapping]) -> io::Result<bool> {
        self.nat.as_mut().map_or(Ok(false), |nat| nat.publish(address, ports).map(|()| true))
    }

    pub(super) fn release(&mut self, address: Ipv4Addr, ports: &[PortMapping]) -> io::Result<()> {
        self.used.remove(&address);
        self.nat.as_mut().map_or(Ok(()), |nat| nat.withdraw(address, ports))
    }

    pub(super) fn recover(&mut self, members: &[&State]) -> io::Result<()> {
        self.used = members.iter().filter_map(|state| state.address).collect();
        self.create(members).map(drop)
    }

    /// The table goes first, so that the device marks whatever is left.
    pub(super) fn remove(&mut self) -> io::Result<()> {
        let Ok(index) = nix::net::if_::if_nametoindex(&*self.name) else { return Ok(()) };
        (self.device, self.nat) = (None, None);
        self.table.remove();
        Netlink::open()?.delete_link(index)?;
        release_forwarding();
        Ok(())
    }

    /// Completes what exists.
    fn create(&mut self, members: &[&State]) -> io::Result<(Ipv4Net, u32)> {
        // Agents of one host choose their subnets in turn.
        let host = File::open(OWN_NAMESPACE)?;
        host.lock()?;
        let subnet = self.choose_subnet()?;
        let gateway = Ipv4Net::new_assert(
            Ipv4Addr::from_bits(subnet.network().to_bits() + 1),
            subnet.prefix_len(),
        );
        let netlink = Netlink::open()?;
        let index = netlink
            .index(&self.name)
            .or_else(|_| netlink.add_bridge(&self.name, gateway.addr()))?;
        netlink.add_address(index, gateway)?;
        host.unlock()?;
        self.nat = Nat::create((&self.name, self.table()), subnet, self.access, members)
            .inspect_err(|error| warn!(%error, "no NAT: bridged containers reach only this host, and the agent forwards their ports"))
            .ok();
        info!(bridge = self.name, %subnet, "container network ready");
        Ok(*self.device.insert((gateway, index)))
    }

    fn choose_subnet(&self) -> io::Result<Ipv4Net> {
        let table = fs::read_to_string("/proc/thread-self/net/route")?;
        let routes: Vec<_> = table.lines().filter_map(route).collect();
        if let Some(subnet) =
            routes.iter().find(|(device, _)| *device == self.name).map(|it| it.1).or(self.subnet)
        {
            return Ok(subnet);
        }
        // The widest routes are defaults, also a VPN's two halves.
        let is_free = |it: &Ipv4Net| {
            !routes
                .iter()
                .any(|(_, used)| used.prefix_len() > 1 && (used.contains(it) || it.contains(used)))
        };
        let free = POOL.subnets(PREFIX_LENGTH).into_iter().flatten().find(is_free);
        free.ok_or_else(|| {
            io::Error::other(format!(
                "all of {POOL} is routed: name a subnet with --container-networks"
            ))
        })
    }
}

impl Endpoint {
    /// A new network namespace whose `eth0` is on the bridge.
    #[expect(unsafe_code, reason = "unshare(2) is unsafe for other flags")]
    pub(super) fn create_namespace(&self) -> io::Result<OwnedFd> {
        let create = || -> io::Result<_> {
            // SAFETY: descriptors stay shared, and the thread ends.
            unsafe { unshare_unsafe(UnshareFlags::NEWNET)? };
            // The bridge has no IPv6, and would flood each container's solicitations to all others.
            let _ = fs::write("/proc/sys/net/ipv6/conf/default/disable_ipv6", "1");
            Ok((File::open(OWN_NAMESPACE)?, Netlink::open()?))
        };
        let (namespace, inside) = std::thread::Builder::new()
            .spawn(create)?
            .join()
            .map_err(|_| io::ErrorKind::Other)??;
        Netlink::open()?.add_veth(self.bridge, namespace.as_fd(), self.address.addr())?;
        let device = inside.index("eth0")?;
        inside.set_up(device)?;
        inside.add_address(device, self.address)?;
        inside.add_default_route(self.gateway)?;
        Ok(namespace.into())
    }
}

fn route(line: &str) -> Option<(&str, Ipv4Net)> {
    let columns: Vec<&str> = line.split_whitespace().collect();
    let address = |index: usize| {
        Some(Ipv4Addr::from(u32::from_str_radix(columns.get(index)?, 16).ok()?.to_ne_bytes()))
    };
    Some((columns.first()?, Ipv4Net::with_netmask(address(1)?, address(7)?).ok()?))
}
