//! Lets a container on a Docker daemon's bridge reach itself through the load balancer.
//!
//! With `br_netfilter`, a packet that NAT leads back to its bridge is bridged instead of routed. A bridge sends it out
//! of the port that it came from only in hairpin mode, which Docker leaves off unless it runs without its proxy.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;

use netlink_packet_core::{DecodeError, NetlinkDeserializable, NetlinkHeader, parse_u32};
use netlink_packet_route::link::LinkAttribute;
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
    let inner = Netlink::enter(namespace.as_fd(), || {})?.find_link(device)?;
    let Some(End { index, peer: Some(peer), .. }) = inner else { return Ok(()) };
    let host = Netlink::open()?;
    // The container may have made a device whose peer has the index of another one of the host.
    match host.find_link::<End>(link(peer, []))? {
        Some(outer) if outer.is_port && outer.peer == Some(index) => host.set_hairpin(peer),
        _ => Ok(()),
    }
}

impl NetlinkDeserializable for End {
    type Error = DecodeError;

    fn deserialize(_: &NetlinkHeader, payload: &[u8]) -> Result<Self, DecodeError> {
        let find = |kind| Link::attribute_in(payload, kind);
        Ok(Self {
            index: Link::index_in(payload).ok_or("no index")?,
            peer: find(libc::IFLA_LINK).and_then(|it| parse_u32(it).ok()),
            is_port: find(libc::IFLA_MASTER).is_some()
                && find(libc::IFLA_IFNAME).is_some_and(|it| it.starts_with(PORTS)),
        })
    }
}
