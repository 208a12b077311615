//! Scheduled backups: of a namespace's volumes, or of the masters' state.

use std::collections::BTreeMap;

use meros_proto::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{Kind, Object, Spec, Table, check_name};

/// The most volumes of a backup, with all numbers.
pub const BACKUP_VOLUMES_MAX: usize = 100;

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
    /// How many have ended.
    pub runs: u64,
    /// The start of the last run that saved everything.
    pub last_success: Option<String>,
    /// What went wrong in the last run.
    pub error: Option<String>,
    /// The last snapshot of each volume.
    pub saved: BTreeMap<String, Saved>,
}

/// A snapshot that a run has made.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Saved {
    /// Its short id.
    pub snapshot: String,
    /// The size of its files.
    pub bytes: u64,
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
        }
    }
}

impl Backup {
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

    /// A state that needs attention, with its explanation.
    pub fn trouble(&self, now: Timestamp) -> Option<(&'static str, String)> {
        match self.is_overdue(now) {
            true => Some(("overdue", format!("the run of {} has not ended", self.due))),
            false => self.error.clone().map(|it| ("failed", it)),
        }
    }

    /// The size of the files in the last snapshots.
    pub fn bytes(&self) -> u64 {
        self.saved.values().fold(0, |sum, it| sum.saturating_add(it.bytes))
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

    #[test]
    fn the_stored_samples_are_read_completely() {
        let sample = include_str!("../../../../tests/formats/0.3.0/backup-objects.json");
        let [destination, backups @ ..]: [Object; 3] = serde_json::from_str(sample).unwrap();
        assert_eq!(json!(destination.spec::<Destination>()), destination.spec);
        for it in &backups {
            assert_eq!(json!([it.backup(), it.backup_status()]), json!([it.spec, it.status]));
        }
        let status = backups[0].backup_status();
        let trouble = |time| status.trouble(Timestamp::parse(time).unwrap()).map(|it| it.0);
        assert_eq!([trouble(&status.due), trouble(&status.overdue)], [None, Some("overdue")]);
    }
}
