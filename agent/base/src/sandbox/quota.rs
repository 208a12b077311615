//! The flags of Mesos's isolator disk/du, which ends what takes up more of the disk than it asked for.
//!
//! The agent's `limits` count and enforce.

use std::time::Duration;

use meros_proto::spans;

use crate::flag_value::{ConfigError, span};

/// Whether the disk is a limit. Names are Mesos's.
#[derive(Debug, Clone, clap::Args)]
#[group(id = "quota")]
#[command(next_help_heading = "Disk quotas")]
pub struct Flags {
    /// End tasks that take up more of the disk than they asked for.
    #[arg(long, env = "MEROS_ENFORCE_CONTAINER_DISK_QUOTA")]
    pub enforce_container_disk_quota: bool,

    /// How often it is counted what tasks take up of the disk, as `15secs`.
    #[arg(
        long,
        env = "MEROS_CONTAINER_DISK_WATCH_INTERVAL",
        value_name = "TIME",
        default_value = "15secs"
    )]
    pub container_disk_watch_interval: String,
}

/// The same, checked.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Whether requests for disk are limits, also in a cluster that enforces no quotas.
    pub enforced: bool,
    /// Between two counts.
    pub interval: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        Self { enforced: false, interval: Duration::from_secs(15) }
    }
}

impl TryFrom<Flags> for Settings {
    type Error = ConfigError;

    fn try_from(flags: Flags) -> Result<Self, ConfigError> {
        let interval = span("container-disk-watch-interval", &flags.container_disk_watch_interval)?;
        let interval = interval.max(Duration::from_millis(1));
        Ok(Self { enforced: flags.enforce_container_disk_quota, interval })
    }
}

impl Settings {
    /// The flags in effect, for `/flags`.
    pub fn in_effect(&self) -> [(&'static str, String); 2] {
        [
            ("container_disk_watch_interval", spans::text(self.interval)),
            ("enforce_container_disk_quota", self.enforced.to_string()),
        ]
    }
}
