//! The format of log entries: a sequence of operations.
//!
//! ```text
//! operation  length of body u32 | type u16 | version u16 | body
//! ```

use bytes::Bytes;
use meros_proto::record::{Record, RecordKind};

/// Target size of an entry. Batches are split so that followers receive the first entries while the
/// last are still being sent.
pub const ENTRY_BYTES: usize = 1 << 20;

/// Encodes operations as entries.
pub fn of<R: Record>(ops: &[R]) -> Vec<Bytes> {
    let mut entries = Vec::new();
    let mut entry = Vec::new();
    for op in ops {
        append(&mut entry, op);
        if entry.len() >= ENTRY_BYTES {
            entries.push(Bytes::from(std::mem::take(&mut entry)));
        }
    }
    if !entry.is_empty() {
        entries.push(entry.into());
    }
    entries
}

/// Appends an operation to an entry.
pub fn append<R: Record>(entry: &mut Vec<u8>, op: &R) {
    let start = entry.len();
    entry.extend([0; 4]);
    entry.extend(kind_bytes(op.kind()));
    op.encode(entry);
    let length = u32::try_from(entry.len() - start - 8).expect("an operation is a message's size");
    entry[start..start + 4].copy_from_slice(&length.to_le_bytes());
}

/// Decodes the operations of the entry `index`, lazily.
///
/// Ends after the first error.
pub fn read<R: Record>(index: u64, mut data: &[u8]) -> impl Iterator<Item = Result<R, String>> {
    std::iter::from_fn(move || {
        if data.is_empty() {
            return None;
        }
        let Some((kind, body, rest)) = first(data) else {
            data = &[];
            return Some(Err(format!("entry {index} ends too early")));
        };
        data = rest;
        Some(R::decode(kind, body).map_err(|bad| format!("entry {index}: {bad}")))
    })
}

/// Splits off the kind and body of the first operation.
fn first(data: &[u8]) -> Option<(RecordKind, &[u8], &[u8])> {
    let (length, rest) = data.split_first_chunk()?;
    let (kind, rest) = rest.split_first_chunk()?;
    let (body, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    Some((kind_of(*kind), body, rest))
}

pub(super) fn kind_bytes(kind: RecordKind) -> [u8; 4] {
    let ([a, b], [c, d]) = (kind.number.to_le_bytes(), kind.version.to_le_bytes());
    [a, b, c, d]
}

pub(super) fn kind_of([a, b, c, d]: [u8; 4]) -> RecordKind {
    RecordKind { number: u16::from_le_bytes([a, b]), version: u16::from_le_bytes([c, d]) }
}
