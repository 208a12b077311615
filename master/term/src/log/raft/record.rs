//! The records in a member's files.

use bytes::Bytes;
use meros_master_raft::MemberId;
use meros_proto::raft::{Ballot, Entry, Snapshot};
use meros_proto::record::{BadRecord, Record, RecordKind};
use prost::Message;

/// The size limit of a snapshot's chunks.
const CHUNK_BYTES_MAX: usize = 4 << 20;

/// A record of a member's log or snapshot file.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum LogRecord {
    /// The member's ID.
    Member(MemberId),
    Ballot(Ballot),
    /// Replaces all entries from its index on.
    Entry(Entry),
    /// The first record of a snapshot: everything but its data.
    Outline(Snapshot),
    /// A chunk of the snapshot's data.
    Piece(Bytes),
    /// The last record of a snapshot.
    End,
}

impl LogRecord {
    pub(super) fn snapshot(snapshot: &Snapshot) -> Vec<Self> {
        let outline = Snapshot { data: Bytes::new(), ..snapshot.clone() };
        let data = &snapshot.data;
        let pieces = (0..data.len())
            .step_by(CHUNK_BYTES_MAX)
            .map(|start| data.slice(start..data.len().min(start + CHUNK_BYTES_MAX)))
            .map(Self::Piece);
        std::iter::once(Self::Outline(outline)).chain(pieces).chain([Self::End]).collect()
    }

    /// Returns `None` if the records aren't a complete snapshot.
    pub(super) fn into_snapshot(records: Vec<Self>) -> Option<Snapshot> {
        let mut records = records.into_iter();
        let Some(Self::Outline(outline)) = records.next() else { return None };
        let mut data = Vec::new();
        loop {
            match records.next()? {
                Self::Piece(piece) => data.extend_from_slice(&piece),
                Self::End => return Some(Snapshot { data: data.into(), ..outline }),
                _ => return None,
            }
        }
    }
}

impl Record for LogRecord {
    fn kind(&self) -> RecordKind {
        let number = match self {
            Self::Member(_) => 1,
            Self::Ballot(_) => 2,
            Self::Entry(_) => 3,
            Self::Outline(_) => 4,
            Self::Piece(_) => 5,
            Self::End => 6,
        };
        RecordKind { number, version: 1 }
    }

    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Member(id) => out.extend(id.to_le_bytes()),
            Self::Ballot(ballot) => out.extend(ballot.encode_to_vec()),
            Self::Entry(entry) => {
                out.reserve(entry.encoded_len());
                entry.encode(out).expect("a vector grows");
            }
            Self::Outline(outline) => out.extend(outline.encode_to_vec()),
            Self::Piece(piece) => out.extend_from_slice(piece),
            Self::End => {}
        }
    }

    fn decode(kind: RecordKind, body: &[u8]) -> Result<Self, BadRecord> {
        let bad = |why: String| BadRecord::Body { kind, why };
        let not_a_message = |error: prost::DecodeError| bad(error.to_string());
        match (kind.number, kind.version) {
            (1, 1) => {
                let id = body.try_into().map_err(|_| bad("not a member's number".to_owned()))?;
                Ok(Self::Member(u64::from_le_bytes(id)))
            }
            (2, 1) => Ballot::decode(body).map(Self::Ballot).map_err(not_a_message),
            (3, 1) => Entry::decode(body).map(Self::Entry).map_err(not_a_message),
            (4, 1) => Snapshot::decode(body).map(Self::Outline).map_err(not_a_message),
            (5, 1) => Ok(Self::Piece(Bytes::copy_from_slice(body))),
            (6, 1) => Ok(Self::End),
            _ => Err(BadRecord::Unknown(kind)),
        }
    }
}
