//! Reads the sets in which the filter records traffic. It uses netlink, since nft would be a process each time.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};

use netlink_packet_core::{
    DecodeError, DefaultNla, Emitable, NLM_F_DUMP, NetlinkDeserializable, NetlinkHeader,
    NetlinkSerializable, NlasIterator,
};
use netlink_sys::protocols::NETLINK_NETFILTER;

use super::TABLE;
use crate::netlink::Netlink;

/// The gateways that packets were lately forwarded to.
pub(super) const TRIED_SET: &str = "tried";
/// The UDP ports of members to which peers have relayed.
pub(super) const ANSWERING_SET: &str = "answering";
/// The UDP ports of peers to which members have sent from a mapped port, outside the tunnel.
pub(super) const UNENCRYPTED_SET: &str = "unencrypted";
pub(super) const UNENCRYPTED_MAX: usize = 256;

/// `NFT_MSG_GETSETELEM` of `NFNL_SUBSYS_NFTABLES`.
const GET_ELEMENTS: u16 = 0x0a0d;
/// `nfgenmsg` for the family `ip`.
const HEADER: [u8; 4] = [2, 0, 0, 0];
const LIST_TABLE: u16 = 1;
const LIST_SET: u16 = 2;
/// The nested attributes that lead to a key: `NFTA_SET_ELEM_LIST_ELEMENTS`, `NFTA_LIST_ELEM`, `NFTA_SET_ELEM_KEY`
/// and `NFTA_DATA_VALUE`.
const PATH_TO_KEYS: [u16; 4] = [3, 1, 1, 1];

struct Request([DefaultNla; 2]);

struct Keys(Vec<Vec<u8>>);

/// `netfilter` is a socket of that protocol.
pub(super) fn tried(netfilter: &Netlink) -> io::Result<Vec<Ipv4Addr>> {
    let keys = keys(netfilter, TRIED_SET)?;
    Ok(keys.iter().filter_map(|key| key.first_chunk::<4>().copied()).map(Ipv4Addr::from).collect())
}

/// The elements of a set of addresses with ports.
pub(super) fn ports(netfilter: &Netlink, set: &str) -> io::Result<BTreeSet<SocketAddrV4>> {
    let parse = |key: Vec<u8>| {
        let (address, rest) = key.split_first_chunk::<4>()?;
        Some(SocketAddrV4::new((*address).into(), u16::from_be_bytes(*rest.first_chunk()?)))
    };
    Ok(keys(netfilter, set)?.into_iter().filter_map(parse).collect())
}

/// Commands that give a new table the ports that the present one has recorded.
///
/// `mapped` has the UDP ports of running members. If the table was lost, peers may have relayed to any of them.
pub(super) fn script_to_keep(mapped: BTreeSet<SocketAddrV4>, is_lost: bool) -> io::Result<String> {
    let netfilter = Netlink::of(NETLINK_NETFILTER)?;
    // There may be no table, or one of a release without these sets.
    let read = |set| ports(&netfilter, set).unwrap_or_default();
    let answering = if is_lost { mapped } else { &mapped & &read(ANSWERING_SET) };
    // One element too many would fail the whole table.
    let unencrypted = read(UNENCRYPTED_SET).into_iter().take(UNENCRYPTED_MAX).collect();
    let mut script = String::new();
    for (set, ports) in [(ANSWERING_SET, answering), (UNENCRYPTED_SET, unencrypted)] {
        for port in ports {
            script += &format!("add element {TABLE} {set} {{ {} . {} }}\n", port.ip(), port.port());
        }
    }
    Ok(script)
}

fn keys(netfilter: &Netlink, set: &str) -> io::Result<Vec<Vec<u8>>> {
    let text = |kind, text: &str| DefaultNla::new(kind, format!("{text}\0").into_bytes());
    let table = TABLE.rsplit(' ').next().unwrap_or_default();
    let request = Request([text(LIST_TABLE, table), text(LIST_SET, set)]);
    let parts: Vec<Keys> = netfilter.exchange(request, NLM_F_DUMP)?;
    Ok(parts.into_iter().flat_map(|it| it.0).collect())
}

impl NetlinkSerializable for Request {
    fn message_type(&self) -> u16 {
        GET_ELEMENTS
    }

    fn buffer_len(&self) -> usize {
        HEADER.len() + self.0.as_slice().buffer_len()
    }

    fn serialize(&self, buffer: &mut [u8]) {
        let (header, attributes) = buffer.split_at_mut(HEADER.len());
        header.copy_from_slice(&HEADER);
        self.0.as_slice().emit(attributes);
    }
}

impl NetlinkDeserializable for Keys {
    type Error = DecodeError;

    fn deserialize(_: &NetlinkHeader, payload: &[u8]) -> Result<Self, DecodeError> {
        let mut keys = Self(Vec::new());
        keys.add(payload.get(HEADER.len()..).ok_or("a short message")?, &PATH_TO_KEYS);
        Ok(keys)
    }
}

impl Keys {
    fn add(&mut self, bytes: &[u8], path: &[u16]) {
        let Some((kind, rest)) = path.split_first() else {
            return self.0.push(bytes.to_vec());
        };
        for attribute in NlasIterator::new(bytes).flatten().filter(|it| it.kind() == *kind) {
            self.add(attribute.value(), rest);
        }
    }
}
