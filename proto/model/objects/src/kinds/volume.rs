//! Volumes. What their specs and statuses mean is in `meros-volumes`.

pub use meros_volumes::{
    Cause, Conflict, CopyOrder, Discarded, DiskCopy, Found, History, Home, Ledger, Move, MoveOrder,
    Named, Report, SentFiles, Status, Storage, TRASH_SECONDS, Volume,
};
use serde::Deserialize;

use crate::{Key, Kind, Object, Spec, Table};

pub use meros_volumes::{
    Mode, Writer, WriterReport, Writing, accept_command, expected_database, is_same_server,
    is_server, named_data_directory,
};
pub use meros_volumes::{csi, known_paths};

impl Spec for Volume {
    const KIND: Kind = Kind {
        name: "volume",
        plural: "volumes",
        is_namespaced: true,
        check_name: meros_volumes::check_name,
        normalize: Self::normalize,
        columns: &[("DRIVER", "/spec/driver"), ("AGENT", "/status/agent/hostname")],
    };

    fn validate(&self) -> Result<(), String> {
        self.storage().map(drop)
    }
}

impl Object {
    /// The status of a volume.
    pub fn volume_status(&self) -> Status {
        Status::deserialize(&self.status).unwrap_or_default()
    }

    /// The spec and the status, if this is a volume that this release can read.
    pub fn named_volume(&self) -> Option<Named> {
        Some(Named { spec: self.spec()?, status: self.volume_status() })
    }

    /// Why no task gets this volume, and what an operator can do about it.
    pub fn volume_trouble(&self) -> Option<String> {
        // Most volumes need not be parsed.
        ["conflict", "reinstating", "awaitsRestore"]
            .iter()
            .find_map(|field| self.status.get(field))?;
        Some(format!("it {}", self.volume_status().trouble()?))
    }
}

impl Table {
    /// The status of a volume, if it exists.
    pub fn volume(&self, namespace: &str, name: &str) -> Option<Status> {
        Some(self.get(&Key::of::<Volume>(namespace, name))?.volume_status())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_writers_are_read_completely() {
        let sample = include_str!("../../../../../tests/formats/0.4.0/volume-writers.json");
        let status: Status = serde_json::from_str(sample).unwrap();
        assert_eq!(status.writing.mode, Mode::SingleWriter);
        assert_eq!(serde_json::to_string(&status).unwrap(), sample.trim());
    }
}
