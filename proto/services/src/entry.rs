//! An endpoint as a table keeps it: encoded, to save memory.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use meros_proto::services::{Endpoint, Filter};
use prost::Message;

use crate::{records, routes};

#[derive(Debug)]
pub struct Entry {
    /// The key, and then the other fields in protobuf.
    bytes: Box<[u8]>,
    key_length: u32,
    is_routed: bool,
    /// Of its agent's id.
    pub(crate) agent: NameHash,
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
            key_length: key.len() as u32,
            is_routed: endpoint.ports.iter().any(routes::is_routed),
            agent: NameHash::of(&endpoint.agent_id),
            names: names.into_iter().collect(),
        }
    }

    pub fn key(&self) -> &str {
        str::from_utf8(&self.bytes[..self.key_length as usize]).expect("it was a string")
    }

    /// Whether a filter selects it, apart from names.
    pub fn matches(&self, filter: &Filter) -> bool {
        let groups = &filter.service_port_groups;
        let is_served = || self.endpoint().ports.iter().any(|port| routes::serves(groups, port));
        filter.all || (filter.routed && self.is_routed) || (!groups.is_empty() && is_served())
    }

    /// Decodes it.
    pub fn endpoint(&self) -> Endpoint {
        let others =
            Endpoint::decode(&self.bytes[self.key_length as usize..]).expect("we encoded it");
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
