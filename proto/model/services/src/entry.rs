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
    /// The ids of task and framework are only in the key.
    has_ids_in_key: bool,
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
        let has_ids_in_key = ids_in(&key) == Some((&endpoint.framework_id, &endpoint.id));
        if has_ids_in_key {
            endpoint.framework_id.clear();
            endpoint.id.clear();
        }
        Self {
            has_ids_in_key,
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
        let mut others =
            Endpoint::decode(&self.bytes[self.key_length as usize..]).expect("we encoded it");
        if let Some((framework, task)) = ids_in(self.key()).filter(|_| self.has_ids_in_key) {
            (others.framework_id, others.id) = (framework.to_owned(), task.to_owned());
        }
        Endpoint { key: self.key().to_owned(), ..others }
    }
}

/// Those of the framework and of the task.
fn ids_in(key: &str) -> Option<(&str, &str)> {
    key.strip_prefix("task/")?.split_once('/')
}

impl NameHash {
    pub fn of(name: &str) -> Self {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        Self(hasher.finish() as u32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::task;

    #[test]
    fn an_entry_returns_its_endpoint_whether_or_not_the_key_repeats_its_ids() {
        let lengths =
            ["task/fw/web.1", "task/fw/web.2", "task/f/w/web1", "other/fw/web1"].map(|key| {
                let (framework_id, id) = ("fw".to_owned(), "web.1".to_owned());
                let endpoint = Endpoint { key: key.into(), framework_id, id, ..task(1, 1) };
                let entry = Entry::new(endpoint.clone());
                assert_eq!(entry.endpoint(), endpoint);
                entry.bytes.len()
            });
        assert!(lengths[1..].iter().all(|it| *it > lengths[0]), "{lengths:?}");
    }
}
