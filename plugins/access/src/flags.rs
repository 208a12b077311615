//! The flags that the guards of all roles have.

use std::path::{Path, PathBuf};

const AUDIT_LOG_BYTES_MAX: u64 = 50 << 20;

/// How a role that [is left open](GuardFlags::is_left_open) tells the masters so: an agent among its runtimes'
/// entries, a framework as the key of a label.
pub const LEFT_OPEN: &str = "meros.left-open";

/// Where a role's users come from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Access {
    /// The files of credentials and ACLs, if there are any.
    #[default]
    Files,
    /// Also the cluster's tokens and policies. Every request but health checks needs a credential.
    Cluster,
}

/// Flags for the guard of a role's API.
#[derive(Debug, Clone, Default, PartialEq, Eq, clap::Args)]
pub struct GuardFlags {
    /// Who may use the API. `cluster` needs a cluster with certificates.
    #[arg(long, env = "MEROS_ACCESS", value_name = "files|cluster", default_value = "files")]
    pub access: Access,

    /// Serve other hosts without credentials. Everybody who reaches the cluster can then run commands on its agents.
    #[arg(long, env = "MEROS_ALLOW_ANONYMOUS")]
    pub allow_anonymous: bool,

    /// The role serves other hosts without credentials only because it did so with the previous release.
    #[arg(skip)]
    pub is_left_open: bool,

    /// Append a line of JSON to this file for each change and each denied request. A master's default is
    /// audit.log in its work directory; /dev/null turns that off.
    #[arg(long, env = "MEROS_AUDIT_LOG", value_name = "FILE")]
    pub audit_log: Option<PathBuf>,

    /// Rename the audit log to FILE.1 at this size, such as 100MB, which replaces the one before. Default: 50MB
    /// for a master's default file, and otherwise never.
    #[arg(long, env = "MEROS_AUDIT_LOG_MAX_SIZE", value_name = "SIZE", value_parser = meros_proto::sizes::parse)]
    pub audit_log_max_size: Option<u64>,
}

impl GuardFlags {
    /// Keeps the audit log in `work_dir`, unless the flags name a file.
    #[must_use]
    pub fn with_audit_log_in(mut self, work_dir: &Path) -> Self {
        if self.audit_log.is_none() {
            self.audit_log = Some(work_dir.join("audit.log"));
            self.audit_log_max_size.get_or_insert(AUDIT_LOG_BYTES_MAX);
        }
        self
    }

    pub fn is_cluster(&self) -> bool {
        self.access == Access::Cluster
    }
}
