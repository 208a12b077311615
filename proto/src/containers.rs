//! Containers as the agent's core, its shell and container runtimes describe them to each other: plain data.
//!
//! A *runtime* starts containers (`meros_plugin_api::container_runtime`). A task names what it needs by its
//! `ContainerInfo`; [`Capabilities`] say what a runtime has. The core compares both before it accepts a task.

use std::collections::BTreeSet;
use std::fmt;

use crate::ids::ContainerId;

/// Ends the message of a task that failed because of how the host is set up.
pub const SEE_DOCTOR: &str = "(`meros doctor` checks the host)";

/// The network that every agent's built-in runtime has, and that `container/bridge` means to Marathon.
pub const DEFAULT_BRIDGE: &str = "mesos-bridge";

/// A task that has this variable gets its image's `ENTRYPOINT` in it, as words for a shell.
pub const ENTRYPOINT_VARIABLE: &str = "MEROS_IMAGE_ENTRYPOINT";

/// The value of [`ENTRYPOINT_VARIABLE`]. Builders reset an inherited entrypoint with `[""]`.
pub fn entrypoint_for_shell(entrypoint: &[String]) -> String {
    let words = entrypoint.iter().map(String::as_str).filter(|_| entrypoint != [""]);
    // No program could get a word with a NUL.
    shlex::try_join(words).unwrap_or_default()
}

/// Selects a runtime: `ContainerInfo.type`, and the names in the agent's `--containerizers`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RuntimeKind {
    /// The built-in one: `MESOS`, and commands without a container.
    Mesos,
    /// A Docker daemon: `DOCKER`.
    Docker,
}

impl RuntimeKind {
    /// Its name in `--containerizers`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Mesos => "mesos",
            Self::Docker => "docker",
        }
    }
}

impl fmt::Display for RuntimeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Something that a container can ask for and that not every runtime has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Feature {
    /// A file system from an image.
    Images,
    /// Directories of the host in the container.
    HostVolumes,
    /// Directories of the sandbox under another path.
    SandboxVolumes,
    /// Volumes that a volume driver provides.
    VolumeDrivers,
    /// Persistent volumes at absolute paths.
    PersistentVolumesAnywhere,
    /// Networks other than the host's.
    Networks,
    /// A host name of its own.
    Hostname,
    /// Capabilities, seccomp profiles, shared namespaces (`LinuxInfo`).
    LinuxOptions,
    /// Resource limits of processes (`RLimitInfo`).
    Rlimits,
    /// A terminal.
    Tty,
    /// Graphics processors.
    Gpus,
    /// An IPC namespace and a `/dev/shm` of its own.
    PrivateIpc,
}

impl fmt::Display for Feature {
    /// As in "This agent does not support {feature}".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Images => "container images",
            Self::HostVolumes | Self::SandboxVolumes => "volumes",
            Self::VolumeDrivers => "volume drivers",
            Self::PersistentVolumesAnywhere => "persistent volumes outside of the sandbox",
            Self::Networks => "container networks",
            Self::Hostname => "host names of containers",
            Self::LinuxOptions => "Linux options of containers",
            Self::Rlimits => "resource limits (rlimits)",
            Self::Tty => "terminals",
            Self::Gpus => "GPUs",
            Self::PrivateIpc => "IPC namespaces",
        })
    }
}

/// What a runtime has at the moment. A Docker daemon that is restarted may come back with others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Capabilities(pub BTreeSet<Feature>);

impl Capabilities {
    /// Whether a container may ask for `feature`.
    pub fn has(&self, feature: Feature) -> bool {
        self.0.contains(&feature)
    }
}

/// What a container may use. `None`: no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Limits {
    /// The CPUs that it asked for: its share when CPUs are scarce.
    pub cpus: Option<f64>,
    /// The most CPUs that it can use, even when others are idle. Infinite: no ceiling, whatever the runtime's default.
    pub cpus_max: Option<f64>,
    /// The CPUs are revocable: other containers come first.
    pub cpus_are_revocable: bool,
    /// Memory in bytes, page cache included.
    pub mem_bytes: Option<u64>,
    /// The memory that it asked for, if it may use more: the rest is reclaimed first.
    pub mem_soft_bytes: Option<u64>,
    /// Disk space beside its persistent volumes.
    pub disk_bytes: Option<u64>,
}

/// How a container's first process ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExitStatus {
    /// It returned this code, 0 to 255.
    Code(i32),
    /// This signal ended it.
    Signal(i32),
    /// It ended, and its status can't be found out.
    Unknown,
}

/// The end of a container and of all its processes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ContainerExit {
    /// How the first process ended.
    pub status: ExitStatus,
    /// Whether the container failed for want of memory: reason `CONTAINER_LIMITATION_MEMORY`.
    pub out_of_memory: bool,
    /// The most memory that the container used at once, where that was counted.
    pub mem_peak_bytes: Option<u64>,
}

/// What a runtime reports of one container.
///
/// A launch is answered by one `LaunchFailed`, or by one `Started` and then one `Exited`. `Started` may be
/// missing when the container ended before the runtime could look.
#[derive(Debug, Clone, PartialEq)]
pub enum ContainerEvent {
    /// Its first process runs.
    Started {
        /// The container.
        container: ContainerId,
        /// The first process, as the host numbers it.
        pid: i32,
        /// Addresses of its own, if it isn't on the host's network.
        addresses: Vec<std::net::IpAddr>,
    },
    /// It was not started, and nothing of it is left but its sandbox.
    LaunchFailed {
        /// The container.
        container: ContainerId,
        /// The reason, for users.
        message: String,
    },
    /// It ended.
    Exited {
        /// The container.
        container: ContainerId,
        /// How.
        exit: ContainerExit,
    },
}

/// What became of a container while no agent watched it.
#[derive(Debug, Clone, PartialEq)]
pub enum Recovered {
    /// It runs; its end will be reported.
    Running {
        /// The first process, as the host numbers it.
        pid: i32,
        /// Addresses of its own, if it isn't on the host's network.
        addresses: Vec<std::net::IpAddr>,
    },
    /// It ended.
    Exited(ContainerExit),
    /// It could not be started.
    LaunchFailed {
        /// The reason, for users.
        message: String,
    },
    /// The runtime can't tell yet, since its daemon doesn't answer. Events follow once it does.
    Unknown,
}

impl crate::v1::capability_info::Capability {
    /// Its bit in the kernel's capability sets; none for `UNKNOWN`.
    pub fn bit(self) -> u64 {
        (self as u32).checked_sub(Self::Chown as u32).map_or(0, |number| 1 << number)
    }
}

impl crate::v1::Image {
    /// An image in Docker's or OCI's format.
    pub fn of_docker(name: &str, force_pull: bool) -> Self {
        Self {
            r#type: Some(crate::v1::image::Type::Docker.into()),
            docker: Some(crate::v1::image::Docker {
                name: Some(name.to_owned()),
                ..Default::default()
            }),
            cached: Some(!force_pull),
            appc: None,
        }
    }
}
