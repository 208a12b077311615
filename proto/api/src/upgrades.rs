//! An agent's `/sessions/upgrade`: what its host has installed and runs.

use serde::{Deserialize, Serialize};

pub const PATH: &str = "/sessions/upgrade";
/// That of a binary or a Debian package.
pub const PACKAGE_MEDIA_TYPE: &str = "application/vnd.meros.package";
pub const PACKAGE_BYTES_MAX: usize = 512 << 20;

/// The state of a role that runs the installed program.
pub const CURRENT: &str = "current";
/// The state of a role that runs a program that has been replaced since its start.
pub const OUTDATED: &str = "outdated";
/// The state of a role without a process.
pub const DOWN: &str = "down";

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Installation {
    /// `None` if the installed program doesn't run.
    pub program: Option<Program>,
    /// The latest one that the host has accepted.
    pub package: Option<Package>,
    pub roles: Vec<RoleProcess>,
    /// Whether the host is checking a package or restarting a role.
    pub busy: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Program {
    pub release: String,
    /// The latest version of a cluster that it can run.
    pub cluster_version: u32,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Package {
    pub sha256: String,
    pub program: Program,
    pub installed: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RoleProcess {
    pub role: String,
    pub state: String,
    /// Why its latest restart has failed.
    pub failure: Option<String>,
}
