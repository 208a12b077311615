//! The server's way from a datagram to its response, without sockets and masters, for fuzzers.

use std::net::{IpAddr, Ipv4Addr};

use hickory_proto::op::ResponseCode;

use super::forwarder::Transport;
use super::zones::{self, Zones};
use crate::directory::{Answer, Directory};

/// More than fit into a datagram without EDNS.
const HOSTS: u8 = 40;

/// Every name in our zones has the same records, and no other name can be forwarded.
#[doc(hidden)]
pub fn respond_from_sample(datagram: &[u8]) -> Option<Vec<u8>> {
    let query = match zones::parse(datagram, true) {
        Ok(query) => query,
        Err(refusal) => return refusal,
    };
    let (directory, _) = Directory::new(Ipv4Addr::LOCALHOST.into(), true);
    let zones =
        Zones { directory, domain: "mesos.".to_owned(), ttl: 60, address: Ipv4Addr::LOCALHOST };
    let Some(own) = zones.own_name(&zones::name_of(&query)) else {
        return Some(zones::error(&query, ResponseCode::ServFail));
    };
    let mut answer = Answer::default();
    for address in (1..=HOSTS).map(|host| IpAddr::from([192, 0, 2, host])) {
        answer.addresses.insert(address);
        answer.services.insert((format!("{address}.{own}"), 80), [address].into());
    }
    Some(zones.respond(&query, &answer, datagram.len(), Transport::Udp))
}
