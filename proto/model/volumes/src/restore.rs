//! A restore as the masters store it, so that it depends neither on a client nor on one leader.

use serde::{Deserialize, Serialize};

use crate::{Home, Status};

/// The latest restore of a volume.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Restore {
    /// Identifies the user's request, so that repeating it starts no second restore.
    pub request: String,
    /// The name of the backup, in the volume's namespace.
    pub backup: String,
    /// The id of the snapshot.
    pub snapshot: String,
    /// When the snapshot was made.
    pub time: String,
    /// The name of the snapshot's volume.
    pub volume: String,
    /// The size of the snapshot's files.
    pub bytes: Option<u64>,
    /// What its user should know of the snapshot.
    pub note: Option<String>,
    /// The agent that gets the data.
    pub agent: Home,
    /// The id of the copy that it replaces.
    pub replaces: String,
    /// The id of the copy that the latest attempt writes. Each leader makes an attempt of its own.
    pub copy: String,
    /// It has succeeded, unless it has an error.
    #[serde(rename = "ended")]
    pub has_ended: bool,
    /// Why it has failed.
    pub error: Option<String>,
}

impl Status {
    /// The restore that is under way.
    pub fn running_restore(&self) -> Option<&Restore> {
        self.restore.as_deref().filter(|restore| !restore.has_ended)
    }

    /// Why a volume that a restore has created has no data, as the end of a sentence about it.
    pub(crate) fn lack_of_restore(&self) -> String {
        if let Some(Restore { backup, .. }) = self.running_restore() {
            return format!("is being restored from the backup {backup}, so its data is missing");
        }
        let error = self.restore.as_ref().and_then(|restore| restore.error.as_deref());
        format!(
            "was not restored ({}), so its data is missing: repeat `meros backup restore`, or remove the volume",
            error.unwrap_or("the restore was interrupted")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_volume_waits_only_while_its_restore_runs() {
        let sample = include_str!("../../../../tests/formats/0.5.0/volume-restore.json");
        let mut status: Status = serde_json::from_str(sample).unwrap();
        assert_eq!(serde_json::to_string(&status).unwrap(), sample.trim());
        assert!(status.trouble().unwrap().starts_with("is being restored from the backup nightly"));
        let restore = status.restore.as_mut().unwrap();
        (restore.has_ended, restore.error) = (true, Some("no room".to_owned()));
        assert!(status.trouble().unwrap().starts_with("was not restored (no room)"));
        status.restore = None;
        assert!(status.trouble().unwrap().contains("was interrupted"));
    }
}
