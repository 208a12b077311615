//! What the leader asks of an agent, as JSON. The work ends when the connection closes.

use std::collections::BTreeMap;

use meros_objects::kinds::backup::{Backup, DeletedSnapshot, Keep, Saved};
use meros_objects::kinds::backup_destination::Destination;
use meros_objects::kinds::volume::Home;
use serde::{Deserialize, Serialize};

/// Where an agent takes orders.
pub const PATH: &str = "/sessions/backup";

/// The body of a request.
#[derive(Serialize, Deserialize)]
pub struct Order {
    /// That of one backup.
    pub repository: Repository,
    /// What to do with it.
    pub work: Work,
}

/// A repository and what opens it.
#[derive(Clone, Serialize, Deserialize)]
pub struct Repository {
    /// With its credentials.
    pub destination: Destination,
    /// The path below that.
    pub folder: String,
}

/// What an agent does with a repository.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Work {
    /// Makes a snapshot, and removes old ones. The answer is an [`Outcome`].
    Save {
        /// Its name.
        volume: String,
        /// Lets the agent claim it.
        grant: String,
        /// Its tasks must not get files of the host.
        is_confined: bool,
        /// For its commands.
        backup: Box<Backup>,
        /// Which snapshots are kept.
        policy: Policy,
    },
    /// Finds the volumes that share a writer. The answer is a list of groups of names, which has each name once.
    Group {
        /// That of the volumes.
        namespace: String,
        /// Their names.
        volumes: Vec<String>,
    },
    /// As `Save`, for snapshots that hold one and the same instant. The answer has a `Result` of an [`Outcome`] for each
    /// volume's name.
    SaveInstant {
        /// Those of one group.
        sources: Vec<Source>,
        /// Their tasks must not get files of the host.
        is_confined: bool,
        /// For its command after the snapshots.
        backup: Box<Backup>,
    },
    /// Reads and checks all data of the repository. The answer is null.
    Check,
    /// Restores a volume's latest snapshot into a scratch folder, and removes that. The answer is [`Saved`].
    TryRestore {
        /// Its name.
        volume: String,
    },
    /// The answer is [`Found`].
    List,
    /// Makes the folder of a volume, which the masters have yet to learn of. The answer is null.
    Restore {
        /// Its id.
        snapshot: String,
        /// The volume's namespace and name.
        volume: (String, String),
        /// The new id of the volume.
        id: String,
    },
}

/// A volume to be saved.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Source {
    /// Its name.
    pub volume: String,
    /// Lets the agent claim it.
    pub grant: String,
    /// Other agents have tasks with it, which this one can't freeze.
    pub is_used_elsewhere: bool,
    /// Which snapshots are kept.
    pub policy: Policy,
}

/// How a new snapshot is compared with the earlier ones, and which of those stay.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Policy {
    /// Without rules, all stay.
    pub keep: BTreeMap<Keep, u16>,
    /// As in the [`Backup`].
    pub may_shrink: bool,
    /// Tells the volume from others that had its name, also after moves: its time of creation, or a cluster's id.
    pub created: Option<String>,
    /// When a restore has last replaced its data.
    pub restored: Option<String>,
}

/// A snapshot was made.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Outcome {
    /// It is complete.
    pub saved: Saved,
    /// What has failed afterwards.
    pub error: Option<String>,
    /// It is empty, its command was skipped, or its database is torn, so the run is no success.
    #[serde(default)]
    pub is_stale: bool,
    /// By retention, oldest first.
    #[serde(default)]
    pub deleted: Vec<DeletedSnapshot>,
}

/// What an agent sees in a repository.
#[derive(Debug, Serialize, Deserialize)]
pub struct Found {
    /// That agent, without its id.
    pub by: Home,
    /// Oldest first.
    pub snapshots: Vec<Snapshot>,
}

/// Also reads what restic prints.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Snapshot {
    /// 64 hexadecimal digits.
    pub id: String,
    /// In RFC 3339.
    pub time: String,
    /// The name of its volume.
    #[serde(alias = "hostname")]
    pub volume: String,
    /// See [`History`](crate::History).
    #[serde(default)]
    pub tags: Vec<String>,
}
