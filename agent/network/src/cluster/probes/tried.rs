//! Reads the gateways that packets were lately forwarded to. It uses netlink, since nft would be a process each time.

use std::io;
use std::net::Ipv4Addr;

use netlink_packet_core::{
    DecodeError, DefaultNla, Emitable, NLM_F_DUMP, NetlinkDeserializable, NetlinkHeader,
    NetlinkSerializable, NlasIterator,
};

use crate::cluster::TABLE;
use crate::netlink::Netlink;

pub(in crate::cluster) const TRIED_SET: &str = "tried";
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

struct Keys(Vec<Ipv4Addr>);

/// `netfilter` is a socket of that protocol.
pub(super) fn read(netfilter: &Netlink) -> io::Result<Vec<Ipv4Addr>> {
    let text = |kind, text: &str| DefaultNla::new(kind, format!("{text}\0").into_bytes());
    let table = TABLE.rsplit(' ').next().unwrap_or_default();
    let request = Request([text(LIST_TABLE, table), text(LIST_SET, TRIED_SET)]);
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
            return self.0.extend(<[u8; 4]>::try_from(bytes).map(Ipv4Addr::from));
        };
        for attribute in NlasIterator::new(bytes).flatten().filter(|it| it.kind() == *kind) {
            self.add(attribute.value(), rest);
        }
    }
}
