//! The links to this host's members: a veth pair and a route each, without a bridge.
//!
//! Both ends know each other's hardware address, so the first packet waits for nothing.

use std::collections::BTreeSet;
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::BorrowedFd;
use std::sync::{Arc, Mutex, MutexGuard};

use ipnet::Ipv4Net;
use meros_runtime::sync::lock;
use netlink_packet_route::link::LinkAttribute;

use super::LINKS;
use super::routing::{MEMBERS_TABLE, OF_LINK};
use crate::netlink::{MAIN_TABLE, Netlink, Route, hardware_address};
use crate::{devices, settings};

/// The host's end of every link has the hardware address that belongs to this one.
const HOST_END: Ipv4Addr = Ipv4Addr::BROADCAST;
/// The group of the links that are down, and are about to be deleted.
const RETIRED: u32 = 28_018;

/// Connects containers, also while the filter is being changed. Clones are the same one.
#[derive(Debug, Clone)]
pub struct Links(Arc<Mutex<Connector>>);

#[derive(Debug)]
pub(super) struct Connector {
    pub(super) netlink: Netlink,
    /// This host's members that the filter has.
    pub(super) admitted: BTreeSet<Ipv4Addr>,
    pub(super) gateway: Ipv4Addr,
    pub(super) mtu: u32,
    /// Why an address may not be admitted, for users.
    pub(super) hint: String,
}

impl Links {
    pub(super) fn open() -> io::Result<Self> {
        Ok(Self(Arc::new(Mutex::new(Connector {
            netlink: Netlink::open()?,
            admitted: BTreeSet::new(),
            gateway: Ipv4Addr::UNSPECIFIED,
            mtu: 0,
            hint: String::new(),
        }))))
    }

    /// Gives a namespace its `eth0`. The address must be a member of this host in the last view that was applied.
    pub fn connect(&self, address: Ipv4Addr, namespace: BorrowedFd<'_>) -> io::Result<()> {
        let Connector { netlink, admitted, gateway, mtu, hint } = &*self.lock();
        if !admitted.contains(&address) {
            let message = format!("this host has no rules for {address}. {hint}");
            return Err(io::Error::other(message.trim_end()));
        }
        delete(netlink, address)?;
        connect(netlink, (namespace, address), *gateway, *mtu)
            .inspect_err(|_| _ = delete(netlink, address))
    }

    /// Takes a link down, if there is one. Deleting takes milliseconds, which [`delete_retired`] spends once for many.
    pub(super) fn retire(&self, address: Ipv4Addr) -> io::Result<()> {
        let mut connector = self.lock();
        connector.admitted.remove(&address);
        connector.netlink.retire_link(&link_name(address), RETIRED)
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Connector> {
        lock(&self.0)
    }
}

pub(super) fn link_name(address: Ipv4Addr) -> String {
    format!("{LINKS}{:08x}", address.to_bits())
}

/// The members that have a link, and the index of each.
pub(super) fn existing() -> io::Result<Vec<(Ipv4Addr, u32)>> {
    let address = |name: &str| u32::from_str_radix(name.strip_prefix(LINKS)?, 16).ok();
    let all = devices::all()?.into_iter();
    Ok(all.filter_map(|(index, name)| Some((address(&name)?.into(), index))).collect())
}

/// The default route comes last: a container may wait for it.
fn connect(
    host: &Netlink,
    (namespace, address): (BorrowedFd<'_>, Ipv4Addr),
    gateway: Ipv4Addr,
    mtu: u32,
) -> io::Result<()> {
    let (inside, name) = (Netlink::open_in(namespace)?, link_name(address));
    let own = vec![LinkAttribute::Address(hardware_address(HOST_END))];
    let outer = host.add_veth(&name, own, (namespace, address), mtu)?;
    let device = inside.index("eth0")?;
    inside.set_up(inside.index("lo")?)?;
    inside.set_up(device)?;
    complete(host, (address, outer), gateway)?;
    inside.add_address(device, address.into())?;
    inside.add_neighbour(device, gateway, hardware_address(HOST_END))?;
    // The end that was up first sends only once the kernel has noticed its carrier. Asking makes it look.
    inside.link_at(device)?;
    let default = Route::new(MAIN_TABLE, Ipv4Net::default(), device);
    inside.add_route(Route { via: Some(gateway), ..default })
}

/// Sets up the host's end, or repairs it.
pub(super) fn complete(
    host: &Netlink,
    (address, device): (Ipv4Addr, u32),
    gateway: Ipv4Addr,
) -> io::Result<()> {
    settings::set(&link_name(address), OF_LINK)?;
    host.set_up(device)?;
    host.add_neighbour(device, address, hardware_address(address))?;
    let route = Route::new(MEMBERS_TABLE, address.into(), device);
    host.add_route(Route { source: Some(gateway), ..route })
}

pub(super) fn delete_retired(host: &Netlink) -> io::Result<()> {
    host.delete_links(RETIRED)
}

fn delete(host: &Netlink, address: Ipv4Addr) -> io::Result<()> {
    host.link(&link_name(address))?.map_or(Ok(()), |link| host.delete_link(link.index))
}
