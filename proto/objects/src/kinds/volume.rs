//! Volumes. What their specs and statuses mean is in `meros-volumes`.

pub use meros_volumes::{Home, Move, MoveOrder, Status, Storage, Volume};
use serde::Deserialize;

use crate::{Key, Kind, Object, Spec, Table};

pub use meros_volumes::csi;
pub use meros_volumes::{Mode, Writer, Writing, accept_command};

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
        let sample = include_str!("../../../../tests/formats/0.4.0/volume-writers.json");
        let status: Status = serde_json::from_str(sample).unwrap();
        assert_eq!(status.writing.mode, Mode::SingleWriter);
        assert_eq!(serde_json::to_string(&status).unwrap(), sample.trim());
    }
}
