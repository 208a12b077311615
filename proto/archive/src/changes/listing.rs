//! What a copy keeps of each file of a tree.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::extended::Extended;

/// Files are compared in parts of this size, which fit a processor's cache.
pub(super) const CHUNK_BYTES: u64 = 128 << 10;

/// `.`, or as in `./a/b`. So a folder sorts before what is in it.
pub(super) type Name = Vec<u8>;

pub(super) type Listing = BTreeMap<Name, Item>;

/// Files, with the numbers of some of their chunks in ascending order.
pub(super) type Selection = BTreeMap<Name, Vec<u64>>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Item {
    pub(super) kind: Kind,
    pub(super) attributes: Attributes,
    /// The numbers and checksums of the chunks that were read, in ascending order. Chunks of zeros are left out, since
    /// file systems differ in which of them are holes.
    pub(super) chunks: Vec<(u64, u128)>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Kind {
    Folder,
    File {
        length: u64,
    },
    /// A further name of this earlier file.
    Link(Name),
    Symlink(Vec<u8>),
    Fifo,
}

#[derive(Debug, Clone, Default, Eq, Serialize, Deserialize)]
pub(super) struct Attributes {
    pub(super) mode: u32,
    pub(super) owner: (u32, u32),
    /// Since 1970.
    pub(super) seconds: i64,
    /// They aren't compared, because some file systems have none.
    pub(super) nanoseconds: u32,
    pub(super) extended: Extended,
}

impl PartialEq for Attributes {
    fn eq(&self, other: &Self) -> bool {
        (self.mode, self.owner, self.seconds, &self.extended)
            == (other.mode, other.owner, other.seconds, &other.extended)
    }
}

impl Item {
    pub(super) fn is_folder(&self) -> bool {
        self.kind == Kind::Folder
    }

    /// Whether it can become `wanted` without being removed.
    pub(super) fn can_become(&self, wanted: &Self) -> bool {
        match (&self.kind, &wanted.kind) {
            (Kind::Folder, Kind::Folder) | (Kind::File { .. }, Kind::File { .. }) => true,
            _ => self == wanted,
        }
    }

    /// The numbers of the chunks in which two files differ.
    pub(super) fn differing_chunks(&self, other: &Self) -> Vec<u64> {
        let only_in = |one: &Self, other: &Self| {
            let unmatched = one.chunks.iter().filter(|it| other.chunks.binary_search(it).is_err());
            Vec::from_iter(unmatched.map(|it| it.0))
        };
        let mut numbers = [only_in(self, other), only_in(other, self)].concat();
        numbers.sort_unstable();
        numbers.dedup();
        numbers
    }
}

/// The bytes of a chunk in a file of this length.
pub(super) fn bytes_of(chunk: u64, length: u64) -> Range<u64> {
    let start = chunk.saturating_mul(CHUNK_BYTES);
    start.min(length)..start.saturating_add(CHUNK_BYTES).min(length)
}

/// The folder and the last part. `None` for `.`.
pub(super) fn split(name: &[u8]) -> Option<(&[u8], &[u8])> {
    name.iter().rposition(|it| *it == b'/').map(|at| (&name[..at], &name[at + 1..]))
}
