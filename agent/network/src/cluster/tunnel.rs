//! The device that leads to other hosts, WireGuard or VXLAN, and the routes through it.
//!
//! The MTU of the tunnel and of new containers is 60 less than that of the device with the agent's
//! address, and follows it. The segment size of TCP connections is lowered to fit.

use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::os::unix::fs::MetadataExt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::{fs, io};

use meros_runtime::sync::lock;
use netlink_packet_route::link::{InfoData, InfoKind, InfoVxlan, LinkAttribute};
use netlink_packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage,
};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage as Message};

use super::TUNNELS;
use super::layout::Layout;
use super::ledger::Difference;
use super::paths::{Path, Paths, Target};
use super::routing::{HOSTS_TABLE, MEMBERS_TABLE, of_tunnel};
use super::wireguard::{self, Key, WireGuard};
use crate::netlink::{Netlink, PUT, Route, address_message, hardware_address, neighbour_message};
use crate::{devices, settings};

/// WireGuard's headers over IPv4. VXLAN needs 50, but containers keep their MTU when encryption is turned on.
pub(super) const OVERHEAD_BYTES: u32 = 60;
pub(super) const VXLAN_ID: u32 = 0x6d_7273;
/// The kernel checks routes loosely only on a device that has an address. It never uses this one as a source.
const PLACEHOLDER: Ipv4Addr = Ipv4Addr::new(127, 109, 114, 115);

#[derive(Debug)]
pub(super) struct Tunnel {
    pub(super) index: u32,
    gateway: Ipv4Addr,
    /// `None`: VXLAN. The guard repeats handshakes.
    wireguard: Option<Arc<Mutex<WireGuard>>>,
}

pub(super) struct Settings<'a> {
    pub(super) layout: &'a Layout,
    pub(super) endpoint: SocketAddrV4,
    pub(super) key: &'a Key,
    pub(super) mtu: u32,
}

impl Tunnel {
    /// Takes over what exists, and completes it. `paths` must be new.
    pub(super) fn open(
        netlink: &Netlink,
        Settings { layout, endpoint, key, mtu }: Settings<'_>,
        paths: &mut Paths,
    ) -> io::Result<Self> {
        // VXLAN can't change its address or port, so those are in its name.
        let name = match layout.is_encrypted {
            true => wireguard_name()?,
            false => format!("{TUNNELS}x{}", crate::tools::digest(&endpoint.to_string(), 8)),
        };
        remove_all(netlink, Some(&name))?;
        if netlink.link(&name)?.is_none() {
            // The wireguard-go of a deleted device may still have the port and the socket.
            wireguard::remove(&name, || Ok(()))?;
            // A new one would only log that the port is taken.
            if is_taken(endpoint.port()) {
                return Err(io::Error::other(format!(
                    "another program has UDP port {}",
                    endpoint.port()
                )));
            }
            match layout.is_encrypted {
                true => wireguard::create(netlink, &name)?,
                false => create_vxlan(netlink, &name, endpoint)?,
            }
        }
        let open = || WireGuard::open(&name, key, endpoint.port(), paths);
        let wireguard = layout.is_encrypted.then(open).transpose()?;
        let index = netlink.index(&name)?;
        settings::set(&name, of_tunnel(layout))?;
        if layout.is_encrypted {
            netlink.change(Message::NewAddress(address_message(index, PLACEHOLDER.into())), PUT)?;
        }
        netlink.set_mtu(index, mtu)?;
        netlink.set_up(index)?;
        let wireguard = wireguard.map(|it| Arc::new(Mutex::new(it)));
        let tunnel = Self { index, gateway: layout.gateway, wireguard };
        tunnel.remove_unwanted(netlink, paths)?;
        tunnel.update(netlink, paths)?;
        Ok(tunnel)
    }

    /// Applies what has changed in `paths`.
    pub(super) fn update(&self, netlink: &Netlink, paths: &mut Paths) -> io::Result<()> {
        let differences = paths.take_differences();
        if let Some(mut wireguard) = self.wireguard() {
            let keys = differences.iter().filter_map(|it| match it.key {
                Path::Key(key) => Some((key, paths.settings(key))),
                _ => None,
            });
            wireguard.update(keys)?;
        }
        for Difference { key, before, after } in differences {
            match (&before, &after) {
                _ if before == after => {}
                (_, Some(target)) => self.add(netlink, key, target)?,
                (_, None) => self.delete(netlink, key)?,
            }
        }
        Ok(())
    }

    pub(super) fn wireguard(&self) -> Option<MutexGuard<'_, WireGuard>> {
        self.wireguard.as_deref().map(lock)
    }

    pub(super) fn shared_wireguard(&self) -> Option<&Arc<Mutex<WireGuard>>> {
        self.wireguard.as_ref()
    }

    fn add(&self, netlink: &Netlink, path: Path, target: &Target) -> io::Result<()> {
        let host = *target.endpoint.ip();
        match path {
            Path::Host(_) => {
                let mut entry = self.forwarding_entry(host);
                entry.attributes.push(NeighbourAttribute::Port(target.endpoint.port()));
                netlink.change(Message::NewNeighbour(entry), PUT)
            }
            Path::Gateway(it) => netlink.add_neighbour(self.index, it, hardware_address(host)),
            Path::Key(_) => Ok(()),
            Path::Route { table, to } => netlink.add_route(Route {
                // WireGuard needs none, but the probes know a peer by it.
                via: Some(target.gateway),
                source: Some(self.gateway),
                ..Route::new(table, to, self.index)
            }),
        }
    }

    fn delete(&self, netlink: &Netlink, path: Path) -> io::Result<()> {
        match path {
            Path::Host(host) => {
                // Without a destination, it is deleted whatever its port.
                let mut entry = self.forwarding_entry(host);
                entry.attributes.retain(|it| !matches!(it, NeighbourAttribute::Destination(_)));
                netlink.delete(Message::DelNeighbour(entry))
            }
            Path::Gateway(it) => {
                netlink.delete(Message::DelNeighbour(neighbour_message(self.index, it)))
            }
            Path::Key(_) => Ok(()),
            Path::Route { table, to } => netlink.delete_route(Route::new(table, to, self.index)),
        }
    }

    fn remove_unwanted(&self, netlink: &Netlink, paths: &Paths) -> io::Result<()> {
        let is_ours = |it: &Route| {
            it.device == self.index && [MEMBERS_TABLE, HOSTS_TABLE].contains(&it.table)
        };
        let routes = netlink.routes()?.into_iter().filter(is_ours);
        let mut present =
            Vec::from_iter(routes.map(|Route { table, to, .. }| Path::Route { table, to }));
        if self.wireguard.is_none() {
            present.extend(self.neighbours(netlink, AddressFamily::Inet)?.map(Path::Gateway));
            present.extend(self.neighbours(netlink, AddressFamily::Bridge)?.map(Path::Host));
        }
        let mut unwanted = present.into_iter().filter(|it| !paths.contains(*it));
        unwanted.try_for_each(|path| self.delete(netlink, path))
    }

    fn neighbours(
        &self,
        netlink: &Netlink,
        family: AddressFamily,
    ) -> io::Result<impl Iterator<Item = Ipv4Addr>> {
        let mut all = NeighbourMessage::default();
        all.header.family = family;
        let entries = netlink.dump(Message::GetNeighbour(all))?.into_iter();
        let attributes = entries.flat_map(|it| match it {
            Message::NewNeighbour(it) if it.header.ifindex == self.index => it.attributes,
            _ => Vec::new(),
        });
        Ok(attributes.filter_map(|it| match it {
            NeighbourAttribute::Destination(NeighbourAddress::Inet(address)) => Some(address),
            NeighbourAttribute::Destination(NeighbourAddress::Other(bytes)) => {
                <[u8; 4]>::try_from(bytes).ok().map(Ipv4Addr::from)
            }
            _ => None,
        }))
    }

    fn forwarding_entry(&self, host: Ipv4Addr) -> NeighbourMessage {
        let mut entry = neighbour_message(self.index, host);
        (entry.header.family, entry.header.flags) = (AddressFamily::Bridge, NeighbourFlags::Own);
        entry.attributes.push(NeighbourAttribute::LinkLayerAddress(hardware_address(host)));
        entry
    }
}

/// A repetition that is under way must not add a peer that a successor has removed.
impl Drop for Tunnel {
    fn drop(&mut self) {
        self.wireguard().iter_mut().for_each(|it| it.stop_repeating());
    }
}

/// Returns once their ports are free.
pub(super) fn remove_all(netlink: &Netlink, except: Option<&str>) -> io::Result<()> {
    let all = devices::all()?.into_iter();
    for (index, name) in all.filter(|(_, it)| it.starts_with(TUNNELS) && Some(&**it) != except) {
        wireguard::remove(&name, || netlink.delete_link(index))?;
    }
    // A wireguard-go that was killed has left its socket.
    let name = wireguard_name()?;
    if except == Some(&name) { Ok(()) } else { wireguard::remove(&name, || Ok(())) }
}

/// All network namespaces of a machine share the directory of wireguard-go's sockets.
fn wireguard_name() -> io::Result<String> {
    Ok(format!("{TUNNELS}w{:08x}", fs::metadata("/proc/thread-self/ns/net")?.ino() as u32))
}

/// A socket that tried the port could live on in a child that another thread is starting.
fn is_taken(port: u16) -> bool {
    let suffix = format!(":{port:04X}");
    let has_it =
        |line: &str| line.split_whitespace().nth(1).is_some_and(|it| it.ends_with(&suffix));
    ["udp", "udp6"].iter().any(|file| {
        fs::read_to_string(format!("/proc/thread-self/net/{file}"))
            .is_ok_and(|it| it.lines().any(has_it))
    })
}

fn create_vxlan(netlink: &Netlink, name: &str, endpoint: SocketAddrV4) -> io::Result<()> {
    let mut settings =
        vec![InfoVxlan::Id(VXLAN_ID), InfoVxlan::Port(endpoint.port()), InfoVxlan::Learning(false)];
    // Peers admit only this source. Behind NAT it isn't one of the host's.
    if devices::with_address(IpAddr::V4(*endpoint.ip())).is_some() {
        settings.push(InfoVxlan::Local(*endpoint.ip()));
    }
    let own = vec![LinkAttribute::Address(hardware_address(*endpoint.ip()))];
    netlink.add_link(name, (InfoKind::Vxlan, Some(InfoData::Vxlan(settings))), own).map(drop)
}
