//! Scheduled backups: of a namespace's volumes, or of the masters' state.

use std::collections::BTreeMap;

use meros_proto::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{Kind, Object, Spec, Table, check_name};

/// The most volumes of a backup, with all numbers.
pub const BACKUP_VOLUMES_MAX: usize = 100;
/// Stands for a volume's name in the backups of the cluster.
pub const CLUSTER: &str = "cluster";

/// The spec of a backup of volumes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Backup {
    /// The name of a [`Destination`](super::backup_destination::Destination).
    pub destination: String,
    /// Five fields, or a word such as `@daily`.
    pub cron: String,
    /// That of `cron`.
    pub time_zone: String,
    /// `data` also means the volumes of an ordered app: `data-0`, `data-1`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<String>,
    /// A program and its arguments, for each task that can write to the volume.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub before: Vec<String>,
    /// The same. It also runs after a failure.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub after: Vec<String>,
    /// For each of the two.
    pub command_timeout_seconds: u32,
    /// For each volume.
    pub timeout_seconds: u32,
    /// A snapshot stays if any of these rules keeps it. Without rules, all stay.
    pub keep: BTreeMap<Keep, u16>,
    /// It is normal for its volumes to be empty, or to shrink sharply.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub may_shrink: bool,
    /// When it is verified, like `cron`. If it is empty, only on request.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub verify_cron: String,
}

/// The spec of a backup of the masters' state, which has no volumes and no commands.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ClusterBackup(pub Backup);

/// What a rule of retention counts: snapshots, or periods whose last snapshot stays.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[expect(missing_docs, reason = "the names say all")]
pub enum Keep {
    Last,
    Daily,
    Weekly,
    Monthly,
}

/// The status of both kinds. Times are in RFC 3339.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Status {
    /// The start of the next run. Only its end changes this, so a new leader repeats an unfinished one.
    pub due: String,
    /// When that run should have ended.
    pub overdue: String,
    /// A user has asked for that run, so it deletes nothing, and no pause holds it.
    #[serde(rename = "byHand", skip_serializing_if = "std::ops::Not::not")]
    pub is_by_hand: bool,
    /// How many have ended.
    pub runs: u64,
    /// The start of the last run that saved current data of all volumes.
    pub last_success: Option<String>,
    /// What went wrong in the last run.
    pub error: Option<String>,
    /// The last snapshot of each volume.
    pub saved: BTreeMap<String, Saved>,
    /// What retention has deleted last of each volume.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub deleted: BTreeMap<String, Deletion>,
    /// When a restore has last replaced each volume's data.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub restored: BTreeMap<String, String>,
    /// Its checks and trial restores.
    #[serde(skip_serializing_if = "Verification::is_unused")]
    pub verification: Verification,
}

/// The status of a backup's verifications. The fields mean what those of [`Status`] do.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Verification {
    /// Empty if none is planned.
    pub due: String,
    /// No pause holds it.
    #[serde(rename = "byHand", skip_serializing_if = "std::ops::Not::not")]
    pub is_by_hand: bool,
    /// How many have ended.
    pub runs: u64,
    /// The start of the last one that found no fault.
    pub last_success: Option<String>,
    /// What went wrong in the last one. Meanwhile retention deletes nothing.
    pub error: Option<String>,
    /// The snapshot of each volume that the last success has restored.
    pub restored: BTreeMap<String, Saved>,
}

/// The snapshots of a volume that one run has deleted.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Deletion {
    /// The start of that run.
    pub time: String,
    /// How many it has deleted.
    pub count: usize,
    /// The newest of them. The leader's log has all.
    pub snapshots: Vec<DeletedSnapshot>,
}

/// A snapshot that no longer exists.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeletedSnapshot {
    /// Its short id.
    pub id: String,
    /// When it was made.
    pub time: String,
}

/// A snapshot that a run has made.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Saved {
    /// Its short id.
    pub snapshot: String,
    /// The size of its files.
    pub bytes: u64,
    /// Why it may lack the data that its user expects.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<Warning>,
    /// Why its files may be of different moments.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub torn: Option<String>,
    /// For how long the volume's tasks were frozen.
    #[serde(rename = "frozenMillis", skip_serializing_if = "Option::is_none")]
    pub frozen_millis: Option<u64>,
    /// Why it would be lost with the host that has made it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local: Option<String>,
}

/// A doubt about a volume's latest snapshot.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Warning {
    /// Its kind.
    pub concern: Concern,
    /// A sentence about the volume.
    pub detail: String,
}

/// The kinds of a [`Warning`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Concern {
    /// The volume has no file with any content.
    Empty,
    /// It has recently become a new volume under the old name.
    Replaced,
    /// It has recently lost more than half of its size.
    Shrunk,
}

impl Concern {
    /// The state of its backup in lists.
    pub fn state(self) -> &'static str {
        match self {
            Self::Empty => "empty",
            Self::Replaced => "replaced",
            Self::Shrunk => "shrunk",
        }
    }
}

impl Default for Backup {
    fn default() -> Self {
        Self {
            destination: String::new(),
            cron: "@daily".to_owned(),
            time_zone: "UTC".to_owned(),
            volumes: Vec::new(),
            before: Vec::new(),
            after: Vec::new(),
            command_timeout_seconds: 600,
            timeout_seconds: 6 * 3_600,
            keep: BTreeMap::new(),
            may_shrink: false,
            verify_cron: String::new(),
        }
    }
}

impl Backup {
    /// Whether it saves the volume with this name.
    pub fn covers(&self, volume: &str) -> bool {
        self.volumes.iter().any(|wanted| Self::means(wanted, volume))
    }

    /// Whether `volume` is the `wanted` one, or that with a number.
    pub(super) fn means(wanted: &str, volume: &str) -> bool {
        let is_number =
            |rest: &str| rest.strip_prefix('-').is_some_and(|it| it.parse::<u32>().is_ok());
        volume.strip_prefix(wanted).is_some_and(|rest| rest.is_empty() || is_number(rest))
    }

    /// The masters check the schedule.
    fn validate_common(&self) -> Result<(), String> {
        check_name(&self.destination).map_err(|why| format!("destination: {why}"))?;
        if self.keep.values().any(|it| *it == 0) {
            return Err("keep: each count must be at least 1".to_owned());
        }
        match self.timeout_seconds.min(self.command_timeout_seconds) {
            0 => Err("a timeout must be at least 1 second".to_owned()),
            _ => Ok(()),
        }
    }
}

impl Spec for Backup {
    const KIND: Kind = Kind {
        name: "backup",
        plural: "backups",
        is_namespaced: true,
        check_name,
        normalize: Self::normalize,
        columns: &[],
    };

    fn validate(&self) -> Result<(), String> {
        if !(1..=BACKUP_VOLUMES_MAX).contains(&self.volumes.len()) {
            return Err(format!("volumes: name 1 to {BACKUP_VOLUMES_MAX}"));
        }
        for name in &self.volumes {
            meros_volumes::check_name(name).map_err(|why| format!("volumes: {why}"))?;
        }
        self.validate_common()
    }
}

impl Spec for ClusterBackup {
    const KIND: Kind = Kind {
        name: "cluster-backup",
        plural: "cluster-backups",
        is_namespaced: false,
        normalize: Self::normalize,
        ..Backup::KIND
    };

    fn validate(&self) -> Result<(), String> {
        match [&self.0.volumes, &self.0.before, &self.0.after].iter().all(|it| it.is_empty()) {
            true => self.0.validate_common(),
            false => Err("a backup of the cluster has no volumes and no commands".to_owned()),
        }
    }
}

impl Status {
    /// Whether a run is under way, or waits for its turn.
    pub fn is_due(&self, now: Timestamp) -> bool {
        Timestamp::parse(&self.due).is_some_and(|it| it <= now)
    }

    /// Whether that run should have ended.
    pub fn is_overdue(&self, now: Timestamp) -> bool {
        Timestamp::parse(&self.overdue).is_some_and(|it| it <= now)
    }

    /// The size of the files in the last snapshots.
    pub fn bytes(&self) -> u64 {
        self.saved.values().fold(0, |sum, it| sum.saturating_add(it.bytes))
    }
}

impl Verification {
    /// Whether one is under way, or waits for its turn.
    pub fn is_due(&self, now: Timestamp) -> bool {
        Timestamp::parse(&self.due).is_some_and(|it| it <= now)
    }

    fn is_unused(&self) -> bool {
        *self == Self::default()
    }
}

impl Object {
    /// The spec of a backup of either kind.
    pub fn backup(&self) -> Option<Backup> {
        self.spec().or_else(|| self.spec().map(|ClusterBackup(it)| it))
    }

    /// Its status.
    pub fn backup_status(&self) -> Status {
        Status::deserialize(&self.status).unwrap_or_default()
    }
}

impl Table {
    /// The backups of both kinds.
    pub fn backups(&self) -> impl Iterator<Item = &std::sync::Arc<Object>> {
        self.list(ClusterBackup::KIND.name, None).chain(self.list(Backup::KIND.name, None))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::kinds::backup_destination::Destination;
    use crate::kinds::pause::Pause;

    #[test]
    fn the_stored_samples_are_read_completely() {
        let sample = include_str!("../../../../../tests/formats/0.3.0/backup-objects.json");
        let [destination, backups @ ..]: [Object; 3] = serde_json::from_str(sample).unwrap();
        assert_eq!(json!(destination.spec::<Destination>()), destination.spec);
        for it in &backups {
            assert_eq!(json!([it.backup(), it.backup_status()]), json!([it.spec, it.status]));
        }
        let status = backups[0].backup_status();
        let is_overdue = |time| status.is_overdue(Timestamp::parse(time).unwrap());
        assert_eq!([is_overdue(&status.due), is_overdue(&status.overdue)], [false, true]);

        let sample = include_str!("../../../../../tests/formats/0.4.0/backup-objects.json");
        let [pause, backup]: [Object; 2] = serde_json::from_str(sample).unwrap();
        assert_eq!((json!(pause.spec::<Pause>()), pause.key), (pause.spec, Pause::key()));
        let read = json!([backup.backup(), backup.backup_status()]);
        assert_eq!(read, json!([backup.spec, backup.status]));

        let sample = include_str!("../../../../../tests/formats/0.5.0/backup-objects.json");
        let [destination, backup]: [Object; 2] = serde_json::from_str(sample).unwrap();
        assert_eq!(json!(destination.spec::<Destination>()), destination.spec);
        assert_eq!(json!(backup.backup_status()), backup.status);
    }
}
