//! The volumes that a runtime's daemon keeps by name. A new volume of the cluster takes over one of its name.

use std::path::PathBuf;

use crate::future::BoxFuture;

/// Errors are for the user.
pub trait DaemonVolumes: Send + Sync {
    /// The volume of this name, if there is one.
    fn find_volume<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Option<DaemonVolume>, String>>;

    /// Deletes a volume with its data, if it exists.
    fn remove_volume<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), String>>;
}

/// A volume of a daemon.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DaemonVolume {
    /// A plain directory of the host.
    Directory(PathBuf),
    /// One with another driver or with options, which only the daemon mounts.
    Other,
}
