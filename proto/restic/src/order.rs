//! What the leader asks of an agent, as JSON. The work ends when the connection closes.

use meros_objects::kinds::backup::{Backup, Saved};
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
        /// For its commands and its retention.
        backup: Box<Backup>,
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

/// A snapshot was made.
#[derive(Debug, Serialize, Deserialize)]
pub struct Outcome {
    /// It is complete.
    pub saved: Saved,
    /// What has failed afterwards.
    pub error: Option<String>,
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
#[derive(Debug, Serialize, Deserialize)]
pub struct Snapshot {
    /// 64 hexadecimal digits.
    pub id: String,
    /// In RFC 3339.
    pub time: String,
    /// The name of its volume.
    #[serde(alias = "hostname")]
    pub volume: String,
}
