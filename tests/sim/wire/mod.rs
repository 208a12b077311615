//! The messages between the processes as bytes.
//!
//! They are converted to and from the cores' types by the functions of the roles' shells, without
//! sockets.

pub(crate) mod link;
pub(crate) mod scheduler;
pub(crate) mod service;

use bytes::Bytes;
use meros_proto::wire::{self, Encoding, Wire};
use prost::Message;

use crate::kernel::Kernel;
use crate::network::{Arrival, Packet};

/// Encodes a message.
pub(crate) fn encoded<T: Wire>(message: &T) -> Bytes {
    Bytes::from(wire::encode(Encoding::Protobuf, message))
}

/// Decodes a message.
///
/// # Errors
/// The bytes are not of this type.
pub(crate) fn decoded<T: Wire>(bytes: &[u8]) -> Result<T, String> {
    wire::decode(Encoding::Protobuf, bytes).map_err(|error| error.to_string())
}

/// Traces that a packet arrives over a connection.
pub(crate) fn note(kernel: &mut Kernel, arrival: &Arrival) {
    let (now, node, from) = (kernel.now(), arrival.node.0, arrival.from.0);
    let what = u64::from(node) << 40 | u64::from(from) << 32 | arrival.conn.0;
    let (bytes, number): (&[u8], u64) = match &arrival.packet {
        Packet::Knock { hello: bytes, .. }
        | Packet::Link(bytes)
        | Packet::Subscribe { body: bytes, .. }
        | Packet::Event(bytes) => (bytes, 1),
        Packet::Call { body, number, .. } => (body, *number),
        Packet::NoLink(leader) => (leader.as_deref().unwrap_or_default().as_bytes(), 4),
        Packet::Answer { status, text, .. } => (text.as_bytes(), u64::from(*status)),
        Packet::Refused => (&[], 2),
        Packet::Closed => (&[], 3),
    };
    kernel.trace.note(now, what ^ number << 48, bytes, || {
        format!(
            "{from} -> {node} ({}): {}",
            arrival.conn.0,
            shown(&arrival.packet, arrival.from.0 < kernel.masters)
        )
    });
}

/// Formats a packet for the trace.
fn shown(packet: &Packet, of_master: bool) -> String {
    use meros_proto::link::{FromAgent, FromMaster};
    use meros_proto::v1::scheduler::{Call, Event};
    let text = match packet {
        Packet::Link(bytes) if of_master => format!("{:?}", FromMaster::decode(bytes.clone())),
        Packet::Link(bytes) => format!("{:?}", FromAgent::decode(bytes.clone())),
        Packet::Subscribe { body: bytes, .. } | Packet::Call { body: bytes, .. } => {
            let call = Call::decode(bytes.clone()).unwrap_or_default();
            format!("{call:?}")
        }
        Packet::Event(bytes) => {
            let event = Event::decode(bytes.clone()).unwrap_or_default();
            format!("{event:?}")
        }
        other => format!("{other:?}"),
    };
    without_nothing(&text)
}

/// Removes unset fields.
fn without_nothing(text: &str) -> String {
    let mut kept = String::with_capacity(text.len() / 2);
    for part in text.split(", ") {
        if !part.ends_with(": None") && !part.ends_with(": []") {
            kept.push_str(part);
            kept.push_str(", ");
        }
    }
    kept
}
