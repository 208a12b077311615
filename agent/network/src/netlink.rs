//! Requests to the kernel for devices, addresses and routes.

use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd, BorrowedFd};

use ipnet::Ipv4Net;
use netlink_packet_core::{
    DecodeError, NLA_HEADER_SIZE, NLM_F_ACK, NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL, NLM_F_REPLACE,
    NLM_F_REQUEST, NetlinkBuffer, NetlinkDeserializable, NetlinkHeader, NetlinkMessage,
    NetlinkPayload, NetlinkSerializable, NlasIterator, parse_u32,
};
use netlink_packet_route::address::{AddressAttribute, AddressMessage};
use netlink_packet_route::link::{
    InfoBridgePort, InfoData, InfoKind, InfoPortData, InfoVeth, LinkAttribute, LinkFlags, LinkInfo,
    LinkMessage,
};
use netlink_packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourMessage, NeighbourState,
};
use netlink_packet_route::route::{
    RouteAddress, RouteAttribute, RouteFlags, RouteMessage, RouteMetric, RouteProtocol, RouteScope,
    RouteType,
};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage as Message};
use netlink_sys::Socket;
use nix::libc;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

pub(crate) const MAIN_TABLE: u32 = libc::RT_TABLE_MAIN as u32;
/// Creates it, or replaces what has the same key.
pub(crate) const PUT: u16 = NLM_F_CREATE | NLM_F_REPLACE;
const ETHERNET_MTU: u32 = 1500;

/// It acts in the namespace in which it was opened.
#[derive(Debug)]
pub(crate) struct Netlink(Socket);

/// What we read of a device. The rest isn't parsed, so that no driver's attributes can make that fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) index: u32,
    pub(crate) mtu: u32,
    pub(crate) is_up: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Route {
    pub(crate) table: u32,
    pub(crate) to: Ipv4Net,
    /// 0 if it has none, or several.
    pub(crate) device: u32,
    /// It is taken to be on the device's link.
    pub(crate) via: Option<Ipv4Addr>,
    pub(crate) source: Option<Ipv4Addr>,
    pub(crate) mtu: Option<u32>,
}

impl Netlink {
    pub(crate) fn open() -> io::Result<Self> {
        Self::of(libc::NETLINK_ROUTE)
    }

    /// Opens it in a container's namespace, and turns IPv6 off for the devices that are added there.
    pub(crate) fn open_in(namespace: BorrowedFd<'_>) -> io::Result<Self> {
        // No network has IPv6, and a bridge would flood each container's solicitations to all others.
        let path = "/proc/sys/net/ipv6/conf/default/disable_ipv6";
        Self::enter(namespace, || _ = std::fs::write(path, "1"))
    }

    /// Opens it in a namespace, after `prepare` has run there.
    pub(crate) fn enter(
        namespace: BorrowedFd<'_>,
        prepare: impl FnOnce() + Send,
    ) -> io::Result<Self> {
        let open = || {
            move_into_link_name_space(namespace, Some(LinkNameSpaceType::Network))?;
            prepare();
            Self::open()
        };
        std::thread::scope(|scope| {
            let opening = std::thread::Builder::new().spawn_scoped(scope, open)?;
            opening.join().map_err(|_| io::ErrorKind::Other)?
        })
    }

    pub(crate) fn of(protocol: i32) -> io::Result<Self> {
        let socket = Socket::new(protocol)?;
        socket.bind_auto()?;
        Ok(Self(socket))
    }

    /// The kernel's announcements of our changes carry it.
    pub(crate) fn port(&self) -> io::Result<u32> {
        Ok(self.0.local_addr()?.port_number())
    }

    pub(crate) fn link(&self, name: &str) -> io::Result<Option<Link>> {
        self.find_link(link(0, [LinkAttribute::IfName(name.to_owned())]))
    }

    pub(crate) fn link_at(&self, index: u32) -> io::Result<Option<Link>> {
        self.find_link(link(index, []))
    }

    pub(crate) fn index(&self, name: &str) -> io::Result<u32> {
        let missing = || io::Error::new(io::ErrorKind::NotFound, format!("no device {name}"));
        Ok(self.link(name)?.ok_or_else(missing)?.index)
    }

    /// The device is down. Returns its index.
    pub(crate) fn add_link(
        &self,
        name: &str,
        (kind, data): (InfoKind, Option<InfoData>),
        mut attributes: Vec<LinkAttribute>,
    ) -> io::Result<u32> {
        let info = [LinkInfo::Kind(kind)].into_iter().chain(data.map(LinkInfo::Data)).collect();
        attributes.extend([LinkAttribute::IfName(name.to_owned()), LinkAttribute::LinkInfo(info)]);
        self.change(Message::NewLink(link(0, attributes)), NLM_F_CREATE | NLM_F_EXCL)?;
        self.index(name)
    }

    /// The other end is `eth0` of the namespace, for a container with this address.
    pub(crate) fn add_veth(
        &self,
        name: &str,
        mut attributes: Vec<LinkAttribute>,
        (namespace, address): (BorrowedFd<'_>, Ipv4Addr),
        mtu: u32,
    ) -> io::Result<u32> {
        let inside = [
            LinkAttribute::IfName("eth0".to_owned()),
            LinkAttribute::Address(hardware_address(address)),
            LinkAttribute::Mtu(mtu),
            LinkAttribute::NetNsFd(namespace.as_raw_fd()),
        ];
        attributes.push(LinkAttribute::Mtu(mtu));
        let peer = InfoData::Veth(InfoVeth::Peer(link(0, inside)));
        self.add_link(name, (InfoKind::Veth, Some(peer)), attributes)
    }

    /// Lets a bridge send frames back to this port.
    pub(crate) fn set_hairpin(&self, port: u32) -> io::Result<()> {
        let data = InfoPortData::BridgePort(vec![InfoBridgePort::HairpinMode(true)]);
        let info = LinkAttribute::LinkInfo(vec![LinkInfo::PortData(data)]);
        self.change(Message::NewLink(link(port, [info])), 0)
    }

    pub(crate) fn set_up(&self, device: u32) -> io::Result<()> {
        let mut message = link(device, []);
        (message.header.flags, message.header.change_mask) = (LinkFlags::Up, LinkFlags::Up);
        self.change(Message::SetLink(message), 0)
    }

    pub(crate) fn set_mtu(&self, device: u32, mtu: u32) -> io::Result<()> {
        self.change(Message::SetLink(link(device, [LinkAttribute::Mtu(mtu)])), 0)
    }

    pub(crate) fn delete_link(&self, device: u32) -> io::Result<()> {
        self.delete(Message::DelLink(link(device, [])))
    }

    /// Takes a device down, and puts it into a group. It may be gone already.
    pub(crate) fn retire_link(&self, name: &str, group: u32) -> io::Result<()> {
        let mut message =
            link(0, [LinkAttribute::IfName(name.to_owned()), LinkAttribute::Group(group)]);
        message.header.change_mask = LinkFlags::Up;
        self.delete(Message::SetLink(message))
    }

    /// The kernel waits once for all of them, and as long as for a single one.
    pub(crate) fn delete_links(&self, group: u32) -> io::Result<()> {
        self.delete(Message::DelLink(link(0, [LinkAttribute::Group(group)])))
    }

    pub(crate) fn add_address(&self, device: u32, address: Ipv4Net) -> io::Result<()> {
        self.change(Message::NewAddress(address_message(device, address)), PUT)
    }

    pub(crate) fn add_route(&self, route: Route) -> io::Result<()> {
        self.change(Message::NewRoute(route.message()), PUT)
    }

    pub(crate) fn delete_route(&self, route: Route) -> io::Result<()> {
        let mut message = route.message();
        // Any scope matches.
        message.header.scope = RouteScope::NoWhere;
        self.delete(Message::DelRoute(message))
    }

    /// It is permanent.
    pub(crate) fn add_neighbour(
        &self,
        device: u32,
        address: Ipv4Addr,
        hardware: Vec<u8>,
    ) -> io::Result<()> {
        let mut message = neighbour_message(device, address);
        message.attributes.push(NeighbourAttribute::LinkLayerAddress(hardware));
        self.change(Message::NewNeighbour(message), PUT)
    }

    /// Those of IPv4, in all tables.
    pub(crate) fn routes(&self) -> io::Result<Vec<Route>> {
        let mut all = RouteMessage::default();
        all.header.address_family = AddressFamily::Inet;
        let route = |message| match message {
            Message::NewRoute(route) => Route::of(&route),
            _ => None,
        };
        Ok(self.dump(Message::GetRoute(all))?.into_iter().filter_map(route).collect())
    }

    /// That of the default route, which a VPN may have in two halves. The smallest, if there are several.
    pub(crate) fn default_mtu(&self) -> io::Result<u32> {
        let defaults =
            self.routes()?.into_iter().filter(|it| it.table == MAIN_TABLE && it.is_default());
        let mtu = |it: Route| it.mtu.or_else(|| Some(self.link_at(it.device).ok()??.mtu));
        Ok(defaults.filter_map(mtu).min().unwrap_or(ETHERNET_MTU))
    }

    pub(crate) fn change(&self, message: Message, flags: u16) -> io::Result<()> {
        self.exchange::<_, Message>(message, flags | NLM_F_ACK).map(drop)
    }

    /// It may be gone already.
    pub(crate) fn delete(&self, message: Message) -> io::Result<()> {
        let gone = [libc::ENOENT, libc::ESRCH, libc::ENODEV, libc::EADDRNOTAVAIL];
        self.change(message, 0).or_else(|error| match error.raw_os_error() {
            Some(code) if gone.contains(&code) => Ok(()),
            _ => Err(error),
        })
    }

    pub(crate) fn dump(&self, message: Message) -> io::Result<Vec<Message>> {
        self.exchange(message, NLM_F_DUMP)
    }

    /// `flags` has `NLM_F_ACK` or `NLM_F_DUMP`. Answers that can't be parsed are other programs' entries, and are left out.
    pub(crate) fn exchange<Q: NetlinkSerializable, A: NetlinkDeserializable>(
        &self,
        request: Q,
        flags: u16,
    ) -> io::Result<Vec<A>> {
        let mut request =
            NetlinkMessage::new(NetlinkHeader::default(), NetlinkPayload::InnerMessage(request));
        request.header.flags = flags | NLM_F_REQUEST;
        request.finalize();
        let mut bytes = vec![0; request.buffer_len()];
        request.serialize(&mut bytes);
        self.0.send(&bytes, 0)?;
        let mut answers = Vec::new();
        loop {
            let datagram = match self.0.recv_from_full() {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                received => received?.0,
            };
            for answer in messages(&datagram).flat_map(NetlinkMessage::<A>::deserialize) {
                match answer.payload {
                    NetlinkPayload::InnerMessage(answer) => answers.push(answer),
                    NetlinkPayload::Error(error) if error.code.is_some() => {
                        return Err(error.to_io());
                    }
                    NetlinkPayload::Done(done) if done.code < 0 => {
                        return Err(io::Error::from_raw_os_error(-done.code));
                    }
                    NetlinkPayload::Error(_) | NetlinkPayload::Done(_) => return Ok(answers),
                    _ => {}
                }
            }
        }
    }

    pub(crate) fn find_link<A: NetlinkDeserializable>(
        &self,
        wanted: LinkMessage,
    ) -> io::Result<Option<A>> {
        match self.exchange(Message::GetLink(wanted), NLM_F_ACK) {
            Err(error) if error.raw_os_error() == Some(libc::ENODEV) => Ok(None),
            found => Ok(found?.pop()),
        }
    }
}

impl NetlinkDeserializable for Link {
    type Error = DecodeError;

    fn deserialize(_: &NetlinkHeader, payload: &[u8]) -> Result<Self, DecodeError> {
        let flags = parse_u32(payload.get(8..12).ok_or("a short message")?)?;
        Ok(Self {
            index: Self::index_in(payload).ok_or("no index")?,
            mtu: parse_u32(Self::attribute_in(payload, libc::IFLA_MTU).ok_or("no MTU")?)?,
            is_up: flags & LinkFlags::Up.bits() != 0,
        })
    }
}

impl Link {
    pub(crate) fn index_in(payload: &[u8]) -> Option<u32> {
        parse_u32(payload.get(4..8)?).ok()
    }

    pub(crate) fn attribute_in(payload: &[u8], kind: u16) -> Option<&[u8]> {
        let attributes = NlasIterator::new(payload.get(size_of::<libc::ifinfomsg>()..)?);
        let found = attributes.flatten().find(|it| it.kind() == kind)?;
        let length = usize::from(found.length());
        found.into_inner().get(NLA_HEADER_SIZE..length)
    }
}

impl Route {
    pub(crate) fn new(table: u32, to: Ipv4Net, device: u32) -> Self {
        Self { table, to, device, via: None, source: None, mtu: None }
    }

    pub(crate) fn is_default(&self) -> bool {
        self.to.prefix_len() <= 1
    }

    pub(crate) fn of(message: &RouteMessage) -> Option<Self> {
        let mut route = Self::new(message.header.table.into(), Ipv4Net::default(), 0);
        for attribute in &message.attributes {
            match attribute {
                RouteAttribute::Destination(RouteAddress::Inet(to)) => {
                    route.to = Ipv4Net::new(*to, message.header.destination_prefix_length).ok()?;
                }
                RouteAttribute::Table(table) => route.table = *table,
                RouteAttribute::Oif(device) => route.device = *device,
                RouteAttribute::Gateway(RouteAddress::Inet(via)) => route.via = Some(*via),
                RouteAttribute::PrefSource(RouteAddress::Inet(it)) => route.source = Some(*it),
                RouteAttribute::Metrics(metrics) => {
                    route.mtu = metrics.iter().find_map(|metric| match metric {
                        RouteMetric::Mtu(mtu) => Some(*mtu),
                        _ => None,
                    });
                }
                _ => {}
            }
        }
        (message.header.kind == RouteType::Unicast).then_some(route)
    }

    fn message(&self) -> RouteMessage {
        let mut message = RouteMessage::default();
        let header = &mut message.header;
        (header.address_family, header.kind) = (AddressFamily::Inet, RouteType::Unicast);
        (header.protocol, header.destination_prefix_length) =
            (RouteProtocol::Static, self.to.prefix_len());
        match self.via {
            Some(_) => header.flags = RouteFlags::Onlink,
            None => header.scope = RouteScope::Link,
        }
        let attributes = [
            Some(RouteAttribute::Table(self.table)),
            Some(RouteAttribute::Destination(RouteAddress::Inet(self.to.network()))),
            Some(RouteAttribute::Oif(self.device)),
            self.via.map(|it| RouteAttribute::Gateway(RouteAddress::Inet(it))),
            self.source.map(|it| RouteAttribute::PrefSource(RouteAddress::Inet(it))),
        ];
        message.attributes.extend(attributes.into_iter().flatten());
        message
    }
}

/// Derived from the address, so that neighbours' caches stay right when that is reused.
pub(crate) fn hardware_address(address: Ipv4Addr) -> Vec<u8> {
    [&[0x02, 0x6d][..], &address.octets()].concat()
}

pub(crate) fn messages(mut datagram: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = NetlinkBuffer::new_checked(datagram).ok()?.length() as usize;
        let message = datagram.get(..length)?;
        datagram = datagram.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some(message)
    })
}

pub(crate) fn neighbour_message(device: u32, address: Ipv4Addr) -> NeighbourMessage {
    let mut message = NeighbourMessage::default();
    let header = &mut message.header;
    (header.family, header.ifindex, header.state) =
        (AddressFamily::Inet, device, NeighbourState::Permanent);
    message.attributes.push(NeighbourAttribute::Destination(NeighbourAddress::Inet(address)));
    message
}

pub(crate) fn address_message(device: u32, address: Ipv4Net) -> AddressMessage {
    let mut message = AddressMessage::default();
    let header = &mut message.header;
    (header.family, header.index, header.prefix_len) =
        (AddressFamily::Inet, device, address.prefix_len());
    message.attributes.push(AddressAttribute::Local(address.addr().into()));
    message
}

pub(crate) fn link(index: u32, attributes: impl IntoIterator<Item = LinkAttribute>) -> LinkMessage {
    let mut message = LinkMessage::default();
    message.header.index = index;
    message.attributes.extend(attributes);
    message
}
