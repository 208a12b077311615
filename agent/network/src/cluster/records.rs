//! The filter's sets whose elements expire. They are read through netlink, since nft would be a process each time.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};

use netlink_packet_core::{
    DecodeError, DefaultNla, Emitable, NLM_F_DUMP, NetlinkDeserializable, NetlinkHeader,
    NetlinkSerializable, NlasIterator,
};
use nix::libc::NETLINK_NETFILTER;

use super::TABLE;
use crate::netlink::Netlink;

/// The gateways that packets were lately forwarded to.
pub(super) const TRIED_SET: &str = "tried";
/// The UDP ports of members to which peers have relayed.
pub(super) const ANSWERING_SET: &str = "answering";
/// The UDP ports of peers to which members have sent from a mapped port, outside the tunnel.
pub(super) const UNENCRYPTED_SET: &str = "unencrypted";
pub(super) const UNENCRYPTED_MAX: usize = 256;
/// The peers that have sent payload to a member outside the tunnel, although they should relay.
pub(super) const EXPOSED_SET: &str = "exposed";
/// The peers whose new TCP connections to members wait, because they aren't relayed.
pub(super) const REFUSED_SET: &str = "refused";
/// The UDP ports of peers whose member has lately ended. They are still relayed.
pub(super) const VACANT_SET: &str = "vacant";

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

/// What has lately passed outside the tunnel.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Leaks {
    /// The [`UNENCRYPTED_SET`].
    pub(super) sent_to: BTreeSet<SocketAddrV4>,
    /// The [`EXPOSED_SET`].
    pub(super) received_from: BTreeSet<Ipv4Addr>,
    /// The [`REFUSED_SET`].
    pub(super) refused: BTreeSet<Ipv4Addr>,
}

/// `netfilter` is a socket of that protocol.
pub(super) fn leaks(netfilter: &Netlink) -> io::Result<Leaks> {
    let received_from = addresses(netfilter, EXPOSED_SET)?.into_iter().collect();
    let refused = addresses(netfilter, REFUSED_SET)?.into_iter().collect();
    Ok(Leaks { sent_to: ports(netfilter, UNENCRYPTED_SET)?, received_from, refused })
}

/// The elements of a set of addresses.
pub(super) fn addresses(netfilter: &Netlink, set: &str) -> io::Result<Vec<Ipv4Addr>> {
    let keys = keys(netfilter, set)?;
    Ok(keys.iter().filter_map(|key| key.first_chunk::<4>().copied()).map(Ipv4Addr::from).collect())
}

/// The elements of a set of addresses with ports.
fn ports(netfilter: &Netlink, set: &str) -> io::Result<BTreeSet<SocketAddrV4>> {
    let parse = |key: Vec<u8>| {
        let (address, rest) = key.split_first_chunk::<4>()?;
        Some(SocketAddrV4::new((*address).into(), u16::from_be_bytes(*rest.first_chunk()?)))
    };
    Ok(keys(netfilter, set)?.into_iter().filter_map(parse).collect())
}

/// Commands that give a new table what the present one has recorded. The timeouts begin anew.
///
/// `mapped` has the UDP ports of running members. If the table was lost, peers may have relayed to any of them.
pub(super) fn script_to_keep(mapped: BTreeSet<SocketAddrV4>, is_lost: bool) -> io::Result<String> {
    let netfilter = Netlink::of(NETLINK_NETFILTER)?;
    let answering = match ports(&netfilter, ANSWERING_SET) {
        Ok(recorded) if !is_lost => &mapped & &recorded,
        // The table is that of a release that took no relayed connections.
        Err(error) if !is_lost && error.kind() == io::ErrorKind::NotFound => BTreeSet::new(),
        _ => mapped,
    };
    let vacant = ports(&netfilter, VACANT_SET).unwrap_or_default();
    let Leaks { sent_to, received_from, .. } = leaks(&netfilter).unwrap_or_default();
    let commands = [
        command("add", ANSWERING_SET, answering.iter().map(key_of)),
        command("add", VACANT_SET, vacant.iter().map(key_of)),
        // One element too many would fail the whole table.
        command("add", UNENCRYPTED_SET, sent_to.iter().take(UNENCRYPTED_MAX).map(key_of)),
        command("add", EXPOSED_SET, received_from.iter().map(ToString::to_string)),
    ];
    Ok(commands.concat())
}

/// Commands that put ports into the [`VACANT_SET`]. Adding alone would keep an earlier timeout.
pub(super) fn script_to_vacate(ports: &BTreeSet<SocketAddrV4>) -> String {
    ["add", "delete", "add"]
        .map(|verb| command(verb, VACANT_SET, ports.iter().map(key_of)))
        .concat()
}

fn command(verb: &str, set: &str, keys: impl Iterator<Item = String>) -> String {
    match Vec::from_iter(keys).join(", ").as_str() {
        "" => String::new(),
        keys => format!("{verb} element {TABLE} {set} {{ {keys} }}\n"),
    }
}

fn key_of(port: &SocketAddrV4) -> String {
    format!("{} . {}", port.ip(), port.port())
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
