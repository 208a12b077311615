//! One bridge and its addresses. The host is changed only when the first container joins.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::BorrowedFd;

use ipnet::Ipv4Net;
use netlink_packet_route::link::{InfoKind, LinkAttribute};
use tracing::{info, warn};

use super::nat::{Access, Nat, PortMapping};
use crate::netlink::{MAIN_TABLE, Netlink, Route, hardware_address};
use crate::tools::digest;
use crate::{Table, release_forwarding};

const POOL: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(172, 30, 0, 0), 16);
/// A Linux bridge has at most 1,023 ports.
const PREFIX_LENGTH: u8 = 22;
const OWN_NAMESPACE: &str = "/proc/thread-self/ns/net";

#[derive(Debug)]
pub struct Bridge {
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
pub struct Endpoint {
    pub address: Ipv4Net,
    gateway: Ipv4Addr,
    bridge: u32,
}

impl Bridge {
    pub fn new(instance: &str, network: &str, subnet: Option<Ipv4Net>, access: Access) -> Self {
        let name = format!("meros{}", digest(&format!("{instance}/{network}"), 10));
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

    pub fn allocate(&mut self, wanted: Option<Ipv4Addr>) -> io::Result<Endpoint> {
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
    pub fn gateway(&self) -> Option<Ipv4Net> {
        self.device.map(|(gateway, _)| gateway)
    }

    pub fn has_nat(&self) -> bool {
        self.nat.is_some()
    }

    pub fn table(&self) -> Table {
        self.table.clone()
    }

    /// Writes the table again, or removes it if there is to be none.
    pub fn restore_nat(&self) -> io::Result<()> {
        if self.nat.is_none() {
            self.table.remove();
        }
        self.nat.as_ref().map_or(Ok(()), Nat::write)
    }

    /// False if the kernel can't forward the ports.
    pub fn publish(&mut self, address: Ipv4Addr, ports: &[PortMapping]) -> io::Result<bool> {
        self.nat.as_mut().map_or(Ok(false), |nat| nat.publish(address, ports).map(|()| true))
    }

    pub fn release(&mut self, address: Ipv4Addr, ports: &[PortMapping]) -> io::Result<()> {
        self.used.remove(&address);
        self.nat.as_mut().map_or(Ok(()), |nat| nat.withdraw(address, ports))
    }

    /// Each member is a container's address, and the ports that the kernel forwards to it.
    pub fn recover(&mut self, members: &[(Ipv4Addr, &[PortMapping])]) -> io::Result<()> {
        self.used = members.iter().map(|(address, _)| *address).collect();
        self.create(members).map(drop)
    }

    /// The table goes first, so that the device marks whatever is left.
    pub fn remove(&mut self) -> io::Result<()> {
        let Ok(index) = nix::net::if_::if_nametoindex(&*self.name) else { return Ok(()) };
        (self.device, self.nat) = (None, None);
        self.table.remove();
        self.table.close_firewall();
        Netlink::open()?.delete_link(index)?;
        release_forwarding();
        Ok(())
    }

    /// Completes what exists.
    fn create(&mut self, members: &[(Ipv4Addr, &[PortMapping])]) -> io::Result<(Ipv4Net, u32)> {
        // Agents of one host choose their subnets in turn.
        let host = File::open(OWN_NAMESPACE)?;
        host.lock()?;
        let netlink = Netlink::open()?;
        let subnet = self.choose_subnet(&netlink)?;
        let gateway = Ipv4Net::new_assert(
            Ipv4Addr::from_bits(subnet.network().to_bits() + 1),
            subnet.prefix_len(),
        );
        let own = vec![LinkAttribute::Address(hardware_address(gateway.addr()))];
        let index = netlink
            .index(&self.name)
            .or_else(|_| netlink.add_link(&self.name, (InfoKind::Bridge, None), own))?;
        netlink.set_up(index)?;
        netlink.add_address(index, gateway)?;
        host.unlock()?;
        self.nat = Nat::create((&self.name, self.table()), subnet, self.access, members)
            .inspect_err(|error| warn!(%error, "no NAT: bridged containers reach only this host, and the agent forwards their ports"))
            .ok();
        info!(bridge = self.name, %subnet, "container network ready");
        Ok(*self.device.insert((gateway, index)))
    }

    fn choose_subnet(&self, netlink: &Netlink) -> io::Result<Ipv4Net> {
        let mut routes = netlink.routes()?;
        routes.retain(|it| it.table == MAIN_TABLE && !it.is_default());
        let own = netlink
            .link(&self.name)?
            .and_then(|own| routes.iter().find(|it| it.device == own.index));
        if let Some(subnet) = own.map(|it| it.to).or(self.subnet) {
            return Ok(subnet);
        }
        let is_free =
            |it: &Ipv4Net| !routes.iter().any(|used| used.to.contains(it) || it.contains(&used.to));
        let free = POOL.subnets(PREFIX_LENGTH).into_iter().flatten().find(is_free);
        free.ok_or_else(|| {
            io::Error::other(format!(
                "all of {POOL} is routed: name a subnet with --container-networks"
            ))
        })
    }
}

impl Endpoint {
    /// Gives a network namespace an `eth0` on the bridge.
    pub fn connect(&self, namespace: BorrowedFd<'_>) -> io::Result<()> {
        let (host, inside) = (Netlink::open()?, Netlink::open_in(namespace)?);
        // The host's end has a random name, since that of an ended container stays for a moment.
        let name = format!("veth{:011x}", rand::random::<u64>() >> 20);
        let on_bridge = vec![LinkAttribute::Controller(self.bridge)];
        let mtu = host.default_mtu()?;
        let port = host.add_veth(&name, on_bridge, (namespace, self.address.addr()), mtu)?;
        // So that a container reaches its own published ports.
        host.set_hairpin(port)?;
        host.set_up(port)?;
        let device = inside.index("eth0")?;
        inside.set_up(device)?;
        inside.add_address(device, self.address)?;
        let default = Route::new(MAIN_TABLE, Ipv4Net::default(), device);
        inside.add_route(Route { via: Some(self.gateway), ..default })
    }
}
