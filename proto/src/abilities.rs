//! The entries in which an agent describes its runtimes: `NAME`, `NAME=TEXT` or `NAME=ITEM,ITEM`.
//!
//! Masters pass them on to frameworks, also those that they don't know. Namespaces, secrets and volumes have further
//! entries in their own crates.

use std::borrow::Borrow;

/// The kind of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ability {
    /// The built-in runtime is on.
    Commands,
    /// It has images, mounts and networks.
    Images,
    /// The agent has a Docker daemon.
    Docker,
    /// The architecture, as images name it.
    Arch,
    /// Why the built-in runtime lacks images.
    Obstacle,
    /// The cgroup controllers that it can't use.
    Lacks,
    /// Its networks.
    Networks,
    /// Those of them that are CNI's.
    CniNetworks,
    /// The options that it keeps from other users than root.
    RootOnly,
    /// Why no container can join the cluster's networks at the moment.
    NetworkOutage,
    /// What Docker containers may not have.
    Forbids,
    /// The daemon's networks.
    DockerNetworks,
    /// Its drivers for volumes.
    DockerVolumeDrivers,
    /// Its drivers for logs.
    DockerLogDrivers,
    /// Its OCI runtimes.
    DockerRuntimes,
    /// The users beside root whose tasks may have `userns=host`.
    TrustedUsers,
    /// Both runtimes give tasks the GPUs of CDI files.
    Gpus,
    /// It supervises jobs, stores their outputs, and runs them as their owners. All agents do, but release 0.4.0 asks.
    Jobs,
    /// One of its disks is nearly full at the moment, so tasks should prefer other agents.
    DiskLow,
}

impl Ability {
    /// The whole entry, if it has no value.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Commands => "commands",
            Self::Images => "images",
            Self::Docker => "docker",
            Self::Arch => "arch",
            Self::Obstacle => "obstacle",
            Self::Lacks => "lacks",
            Self::Networks => "networks",
            Self::CniNetworks => "cni-networks",
            Self::RootOnly => "root-only",
            Self::NetworkOutage => "network-outage",
            Self::Forbids => "forbids",
            Self::DockerNetworks => "docker-networks",
            Self::DockerVolumeDrivers => "docker-volume-drivers",
            Self::DockerLogDrivers => "docker-log-drivers",
            Self::DockerRuntimes => "docker-runtimes",
            Self::TrustedUsers => "trusted-users",
            Self::Gpus => "gpus",
            Self::Jobs => "jobs",
            Self::DiskLow => "disk-low",
        }
    }

    /// The entry with a text.
    pub fn with_text(self, text: &str) -> String {
        format!("{}={text}", self.name())
    }

    /// The entry with a list.
    pub fn with_list(self, items: impl IntoIterator<Item: Borrow<str>>) -> String {
        self.with_text(&Vec::from_iter(items).join(","))
    }

    /// The text of the first such entry.
    pub fn text_in(self, entries: &[String]) -> Option<&str> {
        entries.iter().find_map(|it| it.strip_prefix(self.name())?.strip_prefix('='))
    }

    /// Its list. `None`: the agent hasn't said.
    pub fn list_in(self, entries: &[String]) -> Option<impl Iterator<Item = &str>> {
        Some(self.text_in(entries)?.split_terminator(','))
    }
}
