//! The few rtnetlink requests that bridges need. Blocks.
//!
//! Running `ip` would take longer than the rest of a start, and the netlink crates are large for so little.

use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd};

use ipnet::Ipv4Net;
use rustix::net::{AddressFamily, SocketFlags, SocketType};

const VETH_INFO_PEER: u16 = 1;
const BRPORT_HAIRPIN_MODE: u16 = 4;
const HEADER_BYTES: usize = 16;

/// It acts in the namespace in which it was opened.
pub(super) struct Netlink(OwnedFd);

impl Netlink {
    pub(super) fn open() -> io::Result<Self> {
        Ok(Self(rustix::net::socket_with(
            AddressFamily::NETLINK,
            SocketType::RAW,
            SocketFlags::CLOEXEC,
            None,
        )?))
    }

    pub(super) fn index(&self, device: &str) -> io::Result<u32> {
        Ok(rustix::net::netdevice::name_to_index(&self.0, device)?)
    }

    pub(super) fn add_bridge(&self, name: &str, address: Ipv4Addr) -> io::Result<u32> {
        let kind = attribute(libc::IFLA_LINKINFO, &attribute(libc::IFLA_INFO_KIND, b"bridge"));
        let parts = [link(0, libc::IFF_UP), named(name), hardware_address(address), kind];
        self.request(libc::RTM_NEWLINK, libc::NLM_F_CREATE, &parts)?;
        self.index(name)
    }

    /// The host's end has a random name, since that of an ended container stays for a moment.
    pub(super) fn add_veth(
        &self,
        bridge: u32,
        namespace: BorrowedFd<'_>,
        address: Ipv4Addr,
    ) -> io::Result<()> {
        let name = named(&format!("veth{:.11}", uuid::Uuid::new_v4().simple().to_string()));
        let inside = attribute(libc::IFLA_NET_NS_FD, &namespace.as_raw_fd().to_ne_bytes());
        let peer = attribute(
            VETH_INFO_PEER,
            &[link(0, 0), named("eth0"), hardware_address(address), inside].concat(),
        );
        let info =
            [attribute(libc::IFLA_INFO_KIND, b"veth"), attribute(libc::IFLA_INFO_DATA, &peer)]
                .concat();
        let parts = [
            link(0, libc::IFF_UP),
            name.clone(),
            attribute(libc::IFLA_MASTER, &bridge.to_ne_bytes()),
            attribute(libc::IFLA_LINKINFO, &info),
        ];
        self.request(libc::RTM_NEWLINK, libc::NLM_F_CREATE, &parts)?;
        // So that a container reaches its own published ports.
        let hairpin = attribute(libc::IFLA_INFO_SLAVE_DATA, &attribute(BRPORT_HAIRPIN_MODE, &[1]));
        self.request(
            libc::RTM_NEWLINK,
            0,
            &[link(0, 0), name, attribute(libc::IFLA_LINKINFO, &hairpin)],
        )
    }

    pub(super) fn set_up(&self, device: u32) -> io::Result<()> {
        self.request(libc::RTM_NEWLINK, 0, &[link(device, libc::IFF_UP)])
    }

    pub(super) fn delete_link(&self, device: u32) -> io::Result<()> {
        self.request(libc::RTM_DELLINK, 0, &[link(device, 0)])
    }

    pub(super) fn add_address(&self, device: u32, address: Ipv4Net) -> io::Result<()> {
        let header =
            [[libc::AF_INET as u8, address.prefix_len(), 0, 0], device.to_ne_bytes()].concat();
        let parts = [header, attribute(libc::IFA_LOCAL, &address.addr().octets())];
        self.request(libc::RTM_NEWADDR, libc::NLM_F_CREATE | libc::NLM_F_REPLACE, &parts)
    }

    pub(super) fn add_default_route(&self, gateway: Ipv4Addr) -> io::Result<()> {
        let kind =
            [libc::RT_TABLE_MAIN, libc::RTPROT_STATIC, libc::RT_SCOPE_UNIVERSE, libc::RTN_UNICAST];
        let header = [[libc::AF_INET as u8, 0, 0, 0], kind, [0; 4]].concat();
        self.request(
            libc::RTM_NEWROUTE,
            libc::NLM_F_CREATE,
            &[header, attribute(libc::RTA_GATEWAY, &gateway.octets())],
        )
    }

    fn request(&self, kind: u16, flags: i32, parts: &[Vec<u8>]) -> io::Result<()> {
        let body = parts.concat();
        let length = (HEADER_BYTES + body.len()) as u32;
        let flags = (flags | libc::NLM_F_REQUEST | libc::NLM_F_ACK) as u16;
        rustix::io::write(
            &self.0,
            &[&length.to_ne_bytes()[..], &kind.to_ne_bytes(), &flags.to_ne_bytes(), &[0; 8], &body]
                .concat(),
        )?;
        // The acknowledgement begins with a negated `errno`.
        let mut answer = [0; HEADER_BYTES + 4];
        rustix::io::read(&self.0, &mut answer)?;
        let [.., a, b, c, d] = answer;
        match i32::from_ne_bytes([a, b, c, d]) {
            0 => Ok(()),
            error => Err(io::Error::from_raw_os_error(-error)),
        }
    }
}

/// `struct ifinfomsg` that sets these flags.
fn link(index: u32, flags: i32) -> Vec<u8> {
    [[0; 4], index.to_ne_bytes(), flags.to_ne_bytes(), flags.to_ne_bytes()].concat()
}

fn named(name: &str) -> Vec<u8> {
    attribute(libc::IFLA_IFNAME, format!("{name}\0").as_bytes())
}

/// Derived from the address, so that neighbours' caches stay right when that is reused.
fn hardware_address(address: Ipv4Addr) -> Vec<u8> {
    attribute(libc::IFLA_ADDRESS, &[&[0x02, 0x6d][..], &address.octets()].concat())
}

fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let mut bytes = [&(value.len() as u16 + 4).to_ne_bytes(), &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}
