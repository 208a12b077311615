//! Lets a container on a Docker daemon's bridge reach itself through the load balancer.
//!
//! With `br_netfilter`, a packet that NAT leads back to its bridge is bridged instead of routed. A bridge sends it out
//! of the port that it came from only in hairpin mode, which Docker leaves off unless it runs without its proxy.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;

use netlink_packet_core::{
    DecodeError, NLM_F_ACK, NetlinkDeserializable, NetlinkHeader, NlasIterator, parse_u32,
};
use netlink_packet_route::RouteNetlinkMessage as Message;
use netlink_packet_route::link::{LinkAttribute, LinkMessage};
use nix::libc;

use crate::netlink::{Link, Netlink, link};

/// How Docker and Podman begin the name of a container's port.
const PORTS: &[u8] = b"veth";

/// A device, as one end of a pair.
struct End {
    index: u32,
    /// The other end's index, in its own namespace.
    peer: Option<u32>,
    is_port: bool,
}

/// Turns hairpin mode on for the container of this process. Does nothing if it is on no daemon's bridge.
pub fn allow_hairpin(pid: u32) -> io::Result<()> {
    let namespace = File::open(format!("/proc/{pid}/ns/net"))?;
    let device = link(0, [LinkAttribute::IfName("eth0".to_owned())]);
    let inner = End::find(&Netlink::enter(namespace.as_fd(), || {})?, device)?;
    let Some(End { index, peer: Some(peer), .. }) = inner else { return Ok(()) };
    let host = Netlink::open()?;
    // The container may have made a device whose peer has the index of another one of the host.
    match End::find(&host, link(peer, []))? {
        Some(outer) if outer.is_port && outer.peer == Some(index) => host.set_hairpin(peer),
        _ => Ok(()),
    }
}

impl End {
    fn find(netlink: &Netlink, wanted: LinkMessage) -> io::Result<Option<Self>> {
        match netlink.exchange(Message::GetLink(wanted), NLM_F_ACK) {
            Err(error) if error.raw_os_error() == Some(libc::ENODEV) => Ok(None),
            found => Ok(found?.pop()),
        }
    }
}

impl NetlinkDeserializable for End {
    type Error = DecodeError;

    fn deserialize(_: &NetlinkHeader, payload: &[u8]) -> Result<Self, DecodeError> {
        let (header, attributes) =
            payload.split_at_checked(size_of::<libc::ifinfomsg>()).ok_or("a short message")?;
        let find = |kind: u16| NlasIterator::new(attributes).flatten().find(|it| it.kind() == kind);
        Ok(Self {
            index: Link::index_in(header).ok_or("no index")?,
            peer: find(libc::IFLA_LINK).and_then(|it| parse_u32(it.value()).ok()),
            is_port: find(libc::IFLA_MASTER).is_some()
                && find(libc::IFLA_IFNAME).is_some_and(|it| it.value().starts_with(PORTS)),
        })
    }
}
