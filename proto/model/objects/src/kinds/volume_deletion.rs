//! The trash: what stays of a removed volume or a replaced copy, under its id, until its agent has deleted the data.

use meros_proto::time::Timestamp;
use meros_volumes::{Discarded, Home, Volume};
use serde::{Deserialize, Serialize};

use super::namespace::Namespace;
use crate::{DEFAULT_NAMESPACE, Key, Kind, Object, Spec, Table, check_name};

/// The spec of a deletion. Only masters create one. Its status is that of the volume, with a `removal`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct VolumeDeletion {
    /// The volume's.
    pub namespace: String,
    /// The volume's.
    pub name: String,
    /// The volume's spec.
    pub volume: Volume,
    /// Who has its data. Empty for CSI: any agent with the driver deletes it.
    pub agent: Home,
    /// The data is kept until this time (RFC 3339). Absent until its agent has learned of that.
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
            ("NAMESPACE", "/spec/namespace"),
            ("CAUSE", "/status/removal/cause"),
        ],
    };

    fn validate(&self) -> Result<(), String> {
        Ok(())
    }
}

impl Object {
    /// The key of the volume and the entry of the trash, if this is a deletion.
    pub fn discarded(&self) -> Option<(Key, Discarded)> {
        let VolumeDeletion { namespace, name, volume: spec, agent, after } = self.spec()?;
        let (after, mut status) =
            (after.as_deref().and_then(Timestamp::parse), self.volume_status());
        status.id.clone_from(&self.key.name);
        Some((Key::of::<Volume>(&namespace, &name), Discarded { spec, agent, after, status }))
    }

    /// The deletion for an entry of the trash of `volume`.
    pub fn of_discarded(volume: &Key, entry: Discarded) -> Self {
        let (Key { namespace, name, .. }, Discarded { spec, agent, after, status }) =
            (volume.clone(), entry);
        let after = after.map(|time| time.to_string());
        Self {
            key: Key::of::<VolumeDeletion>("", &status.id),
            spec: serde_json::json!(VolumeDeletion { namespace, name, volume: spec, agent, after }),
            status: serde_json::json!(status),
            ..Self::default()
        }
    }
}

impl Table {
    /// The volume whose rights extend to a deletion. `None` if that is of an earlier namespace of the same name.
    pub fn owner_of_deletion(&self, deletion: &Object) -> Option<Key> {
        let VolumeDeletion { namespace, name, .. } = deletion.spec()?;
        let current = self.get(&Key::of::<Namespace>("", &namespace));
        // Times in this format sort as text.
        let is_own = current.is_some_and(|it| !it.is_removed() && it.created <= deletion.created);
        (is_own || namespace == DEFAULT_NAMESPACE).then(|| Key::of::<Volume>(&namespace, &name))
    }
}
