//! The flags of the runtime, checked.

use std::path::PathBuf;
use std::time::Duration;

/// What holds for all containers of an agent.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub(crate) socket: PathBuf,
    /// Credentials for all pulls, and the rest for those of confined tasks.
    pub(crate) registries: meros_images::Settings,
    /// The least time from SIGTERM to SIGKILL.
    pub(crate) stop_timeout: Duration,
    /// How long ended containers are kept.
    pub(crate) remove_delay: Duration,
    pub(crate) kill_orphans: bool,
    pub(crate) forbidden: Vec<Forbidden>,
    /// How long a new container waits for a daemon that doesn't answer.
    pub(crate) daemon_timeout: Duration,
}

impl Settings {
    /// A simple request that takes longer is repeated, several times before a launch is given up.
    pub(crate) fn request_limit(&self) -> Duration {
        (self.daemon_timeout / 4).clamp(Duration::from_secs(1), Duration::from_secs(30))
    }
}

/// Something that the operator can forbid to containers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Forbidden {
    /// Privileged containers.
    Privileged,
    /// Directories of the host, other than the sandbox and persistent volumes.
    HostVolumes,
    /// The host's network, process, IPC, UTS, user or cgroup namespace, and those of other containers.
    HostNamespaces,
    /// Devices of the host.
    Devices,
    /// Added capabilities, and security options that lift restrictions.
    Capabilities,
}
