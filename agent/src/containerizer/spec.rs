//! What a container is started with.

use std::path::PathBuf;

use meros_proto::{containers::Limits, ids::ContainerId, v1};

use crate::sandbox::volumes::VolumeLink;

/// What to run.
#[derive(Debug, Clone)]
pub struct LaunchSpec {
    /// Names the container; never used twice.
    pub container: ContainerId,
    /// The command: `sh -c value`, or `value` with `arguments` as its argv.
    pub command: v1::CommandInfo,
    /// The whole environment, in order; a later variable replaces an earlier one of its name.
    pub env: Vec<(String, String)>,
    /// The sandbox, absolute. Made here, with its `latest` link, if it does not exist.
    pub sandbox: PathBuf,
    /// What is linked into the sandbox before it starts.
    pub volumes: Vec<VolumeLink>,
    /// What is mounted for it alone.
    pub mounts: Vec<super::Mount>,
    /// Its host name, IPC mode and rlimits.
    pub info: Option<Box<v1::ContainerInfo>>,
    /// What it may use.
    pub limits: Limits,
    /// The user to run as, when the agent is root. `None`: the agent's own.
    pub user: Option<String>,
}
