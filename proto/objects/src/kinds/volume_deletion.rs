//! What stays of a removed volume or of a move's other copy, under its id, until its agent has deleted the data.

use meros_volumes::{Home, Volume};
use serde::{Deserialize, Serialize};

use crate::{Kind, Spec, check_name};

/// The spec of a deletion. Only masters create one.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct VolumeDeletion {
    /// The volume's.
    pub namespace: String,
    /// The volume's.
    pub name: String,
    /// The volume's spec.
    pub volume: Volume,
    /// Who has its data. Empty for CSI: any agent with the driver deletes it, and the object has the volume's status.
    pub agent: Home,
    /// The volume has moved away, and the data is kept until this time (RFC 3339).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

impl Spec for VolumeDeletion {
    const KIND: Kind = Kind {
        name: "volume-deletion",
        plural: "volume-deletions",
        is_namespaced: false,
        check_name,
        normalize: Self::normalize,
        columns: &[
            ("VOLUME", "/spec/name"),
            ("AGENT", "/spec/agent/hostname"),
            ("KEPT UNTIL", "/spec/after"),
            ("LAST ERROR", "/status/csi/error"),
        ],
    };

    fn validate(&self) -> Result<(), String> {
        Ok(())
    }
}
