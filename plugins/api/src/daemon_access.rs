//! Files and addresses of a runtime's containers, for an agent that can't reach into them itself.
//!
//! Usually the agent does that through a container's main process, which needs root if a daemon has started it.

use std::net::IpAddr;

use bytes::Bytes;
use meros_proto::ids::ContainerId;
use tokio::sync::mpsc;

use crate::future::BoxFuture;

/// Acts as a running container's root. Paths are resolved inside the container, and errors are for the user.
pub trait DaemonAccess: Send + Sync {
    /// What is at a path. `None`: nothing.
    fn find<'a>(
        &'a self,
        container: &'a ContainerId,
        path: &'a str,
    ) -> BoxFuture<'a, Result<Option<FileKind>, String>>;

    /// Sends a tar archive of a path, whose top entry is named as the path's last part, until `archive` is closed.
    fn read_archive<'a>(
        &'a self,
        container: &'a ContainerId,
        path: &'a str,
        archive: mpsc::Sender<Bytes>,
    ) -> BoxFuture<'a, Result<(), String>>;

    /// Unpacks a tar archive into a folder, with the archive's owners.
    fn write_archive<'a>(
        &'a self,
        container: &'a ContainerId,
        folder: &'a str,
        archive: mpsc::Receiver<Bytes>,
    ) -> BoxFuture<'a, Result<(), String>>;

    /// The container's own addresses. It has none on the host's network.
    fn addresses<'a>(
        &'a self,
        container: &'a ContainerId,
    ) -> BoxFuture<'a, Result<Vec<IpAddr>, String>>;
}

/// What is at a path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FileKind {
    /// A folder.
    Folder,
    /// A symbolic link, with the absolute path that it finally leads to.
    Link(String),
    /// A file of any other kind.
    File,
}
