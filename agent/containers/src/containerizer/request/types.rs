//! The validated wishes of a container.

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;

use meros_agent_members::Attachment;
use meros_images::PullRequest;
use meros_plugin_api::container_runtime::TerminalSize;
use meros_proto::v1;

use crate::containerizer::cni::Connection;

pub(crate) use meros_agent_network::PortMapping;

#[derive(Debug, Default)]
pub(crate) struct Request {
    /// Of type DOCKER, whose command and volumes follow other rules.
    pub is_docker: bool,
    pub image: Option<PullRequest>,
    pub(crate) read_only_root: bool,
    pub volumes: Vec<Volume>,

    pub(crate) entrypoint: Option<String>,
    pub env: Vec<(String, String)>,
    pub user: Option<String>,
    /// Further groups, by name or number.
    pub groups: Vec<String>,
    /// Process 1 is not the command, but a program that reaps orphans.
    pub(crate) init: bool,
    pub(crate) oom_score: Option<i16>,
    pub(crate) working_directory: Option<String>,
    pub(crate) stop_signal: Option<i32>,
    pub terminal: Option<TerminalSize>,
    /// Standard input stays open for `attach`.
    pub interactive: bool,

    pub network: Network,
    pub hostname: Option<String>,
    pub(crate) domain_name: Option<String>,
    /// It has the host's name also in a network of its own.
    pub(crate) shares_hostname: bool,
    /// `None` is the host's address in the container's network.
    pub hosts: Vec<(Option<IpAddr>, String)>,
    /// Keywords of `resolv.conf` with a value.
    pub resolver: Vec<(&'static str, String)>,

    pub linux: v1::LinuxInfo,
    /// Names with dots, and values.
    pub(crate) sysctls: Vec<(String, String)>,
    pub(crate) shm_bytes: Option<u64>,
    pub(crate) added_capabilities: u64,
    pub(crate) dropped_capabilities: u64,
    pub(crate) no_new_privileges: bool,
    /// Path on the host, path in the container, and access as in `rwm`.
    pub(crate) devices: Vec<(PathBuf, PathBuf, String)>,

    pub(crate) rlimits: Vec<v1::r_limit_info::RLimit>,
    pub(crate) pids_limit: Option<u32>,
    pub(crate) cpu_burst_us: Option<u128>,
    pub(crate) io_limits: Vec<(IoLimit, PathBuf, u64)>,
    /// Page size and limit, in bytes.
    pub(crate) huge_pages: Vec<(u64, u64)>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) enum Network {
    /// The host's, or the parent container's.
    #[default]
    Inherited,
    LoopbackOnly,
    /// A bridge of the host, or networks of CNI or the cluster before it has joined them.
    Named {
        names: Vec<String>,
        address: Option<Ipv4Addr>,
        ports: Vec<PortMapping>,
    },
    Cluster(Attachment),
    Cni(Connection),
}

#[derive(Debug)]
pub(crate) struct Volume {
    pub source: VolumeSource,
    /// Absolute, or relative to the sandbox; without `..`.
    pub target: PathBuf,
    pub read_only: bool,
}

#[derive(Debug)]
pub(crate) enum VolumeSource {
    Host(PathBuf),
    /// The same, but never created.
    ExistingHost(PathBuf),
    /// A file or directory of the agent's, which the container's user need not be able to reach.
    Prepared(PathBuf),
    /// A path below a sandbox or persistent volume, created if it is missing.
    Beneath {
        base: PathBuf,
        path: PathBuf,
    },
    /// A directory that begins with the image's files, as one of its `VOLUME`s does.
    Anonymous,
    /// With its mount options.
    Tmpfs(String),
    Image(Box<PullRequest>),
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum IoLimit {
    ReadBytes,
    WriteBytes,
    Reads,
    Writes,
}

impl Request {
    /// The container's own options for `resolv.conf` win over those of plugins.
    pub(crate) fn set_network(&mut self, network: Network) {
        if let Network::Cni(connection) = &network {
            let mut lines = connection.resolver.clone();
            lines.retain(|line| self.resolver.iter().all(|own| own.0 != line.0));
            self.resolver.append(&mut lines);
        }
        self.network = network;
    }

    /// The root file system first, then those of volumes in their order.
    pub(crate) fn images(&self) -> impl Iterator<Item = &PullRequest> {
        self.image.iter().chain(self.volumes.iter().filter_map(|volume| match &volume.source {
            VolumeSource::Image(image) => Some(&**image),
            _ => None,
        }))
    }
}
