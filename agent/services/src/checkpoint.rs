//! The file from which a restarted agent serves until a master has a complete table.
//!
//! It is a cache: without it, only endpoints on agents that a new leader awaits are missing.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use meros_integrity::message;
use meros_proto::services::Update;
use meros_runtime::whole_file;
use prost::Message;
use tracing::warn;

/// Version 2 added `Port.loopback_ports` and `Endpoint.suspect`.
const VERSION: u32 = 2;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Checkpoint {
    #[prost(uint32, tag = "1")]
    version: u32,
    /// With `reset`, and with the watched names.
    #[prost(message, optional, tag = "2")]
    pub(crate) table: Option<Update>,
    /// The virtual address of each service.
    #[prost(btree_map = "string, fixed32", tag = "3")]
    pub(crate) addresses: BTreeMap<String, u32>,
}

impl Checkpoint {
    pub(crate) fn new(table: Update, addresses: BTreeMap<String, u32>) -> Self {
        Self { version: VERSION, table: Some(table), addresses }
    }

    pub(crate) fn read(path: &Path) -> Option<Self> {
        let checkpoint = message::verify(&fs::read(path).ok()?)
            .ok()
            .and_then(|content| Self::decode(content).ok())
            .filter(|it| (1..=VERSION).contains(&it.version));
        if checkpoint.is_none() {
            warn!(file = %path.display(), "ignoring saved endpoints that are damaged or of a later release");
        }
        checkpoint
    }

    pub(crate) fn write(&self, path: &Path) -> io::Result<()> {
        whole_file::replace(path, &message::with_checksum(self.encode_to_vec()), 0o600)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sample_of_version_1_is_read() {
        let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/formats/0.2.0/endpoints");
        let checkpoint = Checkpoint::read(sample.as_ref()).expect("it is readable");
        assert_eq!(Vec::from_iter(checkpoint.addresses.keys()), ["web.marathon.meros.internal."]);
        let table = checkpoint.table.expect("it has a table");
        assert!(table.reset && table.names.contains(&"leader.mesos.".to_owned()));
        let task = table.endpoints.iter().find(|it| it.name == "web").expect("the app's task");
        assert_eq!(task.ports[0].virtual_addresses[0].port, 80);
    }

    #[test]
    fn the_sample_of_version_2_is_read() {
        let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/formats/0.3.0/endpoints");
        let checkpoint = Checkpoint::read(sample.as_ref()).expect("it is readable");
        assert_eq!(checkpoint.encode_to_vec(), fs::read(sample).expect("it exists"));
        let table = checkpoint.table.expect("it has a table");
        let task = table.endpoints.iter().find(|it| it.name == "web").expect("the app's task");
        assert_eq!((checkpoint.version, &task.ports[0].loopback_ports[..]), (2, &[8_011][..]));
    }

    #[test]
    fn a_damaged_or_later_file_is_ignored() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let later = Checkpoint {
            version: VERSION + 1,
            ..Checkpoint::new(Update::default(), BTreeMap::new())
        };
        for bytes in [later.encode_to_vec(), b"\xff\xff".to_vec(), Vec::new()] {
            fs::write(&file, bytes).expect("it is ours");
            assert_eq!(Checkpoint::read(file.path()), None);
        }
    }
}
