//! The settings that every launch needs.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use meros_agent_containers::additions::AllAdditions;
use meros_agent_containers::daemon_networks::DaemonNetworks;
use meros_agent_containers::gpus::Gpus;
use meros_agent_services::Resolver;
use meros_agent_storage::image_volumes::ImageVolumes;
use meros_agent_storage::limits::Limits;
use meros_proto::resources::Scalar;
use meros_proto::v1;

/// The host's user that owns the sandboxes of confined tasks.
pub(crate) const CONFINED_USER: &str = "nobody";

/// What the operator decided for everything that the agent starts.
#[derive(Debug, Clone)]
pub(crate) struct LaunchSettings {
    /// What every task's environment starts with.
    pub(crate) environment: BTreeMap<String, String>,
    pub(crate) overhead: Overhead,
    /// Whether requested `cpus` are a ceiling, too.
    pub(crate) cfs_quota: bool,
    pub(crate) shutdown_grace: Duration,
    /// Whether tasks run as the users that they name.
    pub(crate) switch_user: bool,
    /// Where a container with a file system of its own has its sandbox.
    pub(crate) sandbox_directory: String,
    /// The unix socket on which executors reach the agent, too.
    pub(crate) socket: Option<PathBuf>,
    /// How long executors try to reach an agent that is away.
    pub(crate) recovery_timeout: Duration,
    /// How long one that is back waits for them.
    pub(crate) reregistration_timeout: Duration,
    pub(crate) resolver: Resolver,
    /// What was prepared for each container.
    pub(crate) additions: AllAdditions,
    pub(crate) image_volumes: ImageVolumes,
    pub(crate) gpus: Gpus,
    pub(crate) limits: Limits,
    /// `None`: the agent has no part in the cluster's networks.
    pub(crate) networks: Option<Arc<DaemonNetworks>>,
}

impl LaunchSettings {
    /// The user that a command runs as; `None`: the agent's own.
    pub(crate) fn user_of(
        &self,
        command: &v1::CommandInfo,
        framework: &v1::FrameworkInfo,
        is_confined: bool,
    ) -> Option<String> {
        // The user that a confined task names is only one of its image.
        let named = is_confined
            .then_some(CONFINED_USER)
            .or(command.user.as_deref())
            .or(framework.user.as_deref());
        named.filter(|_| self.switch_user).map(str::to_owned)
    }
}

/// Added to a task's limits, never to the books.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Overhead {
    /// CPUs.
    pub cpus: Scalar,
    /// Megabytes.
    pub mem: Scalar,
}

impl Overhead {
    /// Nothing.
    pub const ZERO: Self = Self { cpus: Scalar::ZERO, mem: Scalar::ZERO };
}

impl fmt::Display for Overhead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cpus:{};mem:{}", self.cpus, self.mem)
    }
}
