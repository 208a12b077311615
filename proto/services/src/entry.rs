//! An endpoint as a table keeps it: encoded, which takes a third of the memory.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use meros_proto::services::Endpoint;
use prost::Message;

use crate::records;

#[derive(Debug)]
pub struct Entry {
    /// The key, and then the other fields in protobuf.
    bytes: Box<[u8]>,
    key_length: usize,
    /// Of all its DNS names, sorted.
    pub names: Box<[NameHash]>,
}

/// Stands for a name in indexes. Two names may share one, so readers compare the names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NameHash(u32);

impl Entry {
    pub(crate) fn new(mut endpoint: Endpoint) -> Self {
        let records = records::of(&endpoint);
        let names = BTreeSet::from_iter(records.iter().map(|record| NameHash::of(&record.name)));
        let key = std::mem::take(&mut endpoint.key);
        Self {
            bytes: [key.as_bytes(), &endpoint.encode_to_vec()].concat().into(),
            key_length: key.len(),
            names: names.into_iter().collect(),
        }
    }

    pub fn key(&self) -> &str {
        str::from_utf8(&self.bytes[..self.key_length]).expect("it was a string")
    }

    /// Decodes it, in about a microsecond.
    pub fn endpoint(&self) -> Endpoint {
        let others = Endpoint::decode(&self.bytes[self.key_length..]).expect("we encoded it");
        Endpoint { key: self.key().to_owned(), ..others }
    }
}

impl NameHash {
    pub fn of(name: &str) -> Self {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        Self(hasher.finish() as u32)
    }
}
