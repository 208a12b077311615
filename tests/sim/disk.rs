//! Disks: synced data survives a crash; unsynced data may be lost from some point on.
//!
//! Records are stored as the bytes that the roles' logs hold, and read back from those.

use std::collections::BTreeMap;

use meros_proto::record::{Record, RecordKind};

/// The durable part of an append-only log.
#[derive(Debug, Default)]
pub(crate) struct Log {
    records: Vec<(RecordKind, Vec<u8>)>,
}

impl Log {
    /// Appends durable records.
    pub(crate) fn append<R: Record>(&mut self, records: &[R]) {
        for record in records {
            let mut body = Vec::new();
            record.encode(&mut body);
            self.records.push((record.kind(), body));
        }
    }

    /// Replaces the whole log.
    pub(crate) fn replace<R: Record>(&mut self, records: &[R]) {
        self.records.clear();
        self.append(records);
    }

    /// Reads all records.
    ///
    /// # Errors
    /// A record can't be decoded.
    pub(crate) fn read<R: Record>(&self) -> Result<Vec<R>, String> {
        let decoded = self.records.iter().map(|(kind, body)| R::decode(*kind, body));
        decoded.collect::<Result<_, _>>().map_err(|error| error.to_string())
    }
}

/// The durable rows of a store that commits whole batches.
#[derive(Debug, Default)]
pub(crate) struct Rows(pub(crate) BTreeMap<String, Vec<u8>>);

impl Rows {
    /// Whether Marathon has recorded this task of an instance: `<instance>._app.<n>`.
    pub(crate) fn has_task(&self, task: &str) -> bool {
        let [number, _, instance] = task.rsplitn(3, '.').collect::<Vec<_>>()[..] else {
            return false;
        };
        let row = ["instance", "resident"]
            .iter()
            .find_map(|kind| self.0.get(&format!("{kind}:{instance}")));
        let Some(row) = row else { return false };
        let text = String::from_utf8_lossy(row);
        text.contains(&format!("\"incarnation\":{number},")) && !text.contains("\"task\":null")
    }

    /// Writes or removes a row.
    pub(crate) fn write(&mut self, key: String, value: Option<Vec<u8>>) {
        match value {
            Some(value) => self.0.insert(key, value),
            None => self.0.remove(&key),
        };
    }
}
