//! Why an agent ends.

use std::io;
use std::path::PathBuf;

use meros_agent_base::flag_value::ConfigError;
use meros_agent_containers::containerizer::StartError;
use meros_proto::containers::RuntimeKind;
use meros_proto::resources::Resources;
use meros_runtime::log_file::OpenError;
use meros_runtime::server::ListenError;
use meros_runtime::tls::enrol::JoinError;
use meros_runtime::work_dir::WorkDirError;

/// Why the agent could not start, or had to end. With [`RunError::Ended`] its tasks have ended too;
/// otherwise they run on without it for the recovery timeout.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The API can't be guarded as the flags say.
    #[error(transparent)]
    Guard(#[from] meros_access::GuardError),
    /// The key of executors' tokens can't be read or stored.
    #[error("{}: {error}", path.display())]
    ExecutorsKey {
        /// Its file.
        path: std::path::PathBuf,
        /// Why not.
        error: std::io::Error,
    },
    /// It can't listen.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// It can't listen on the socket for executors.
    #[error(
        "cannot listen on {}: {error}; choose another place with --domain-socket-location",
        .path.display()
    )]
    Socket {
        /// Where it was to listen.
        path: PathBuf,
        /// What the system said.
        error: io::Error,
    },
    /// The work directory can't be used.
    #[error(transparent)]
    WorkDir(#[from] WorkDirError),
    /// It can't join its cluster.
    #[error("cannot join: {0}")]
    Join(#[from] JoinError),
    /// The log can't be read.
    #[error("read the agent's log: {0}{hint}", hint = what_to_do(.0))]
    Log(#[from] OpenError),
    /// The agent is another than the one that its tasks were given to.
    #[error(
        "this is not the agent that it was: {0}; start it as it was, or if it only gained something \
         with --reconfiguration-policy additive, or let frameworks cope with it: \
         --reconfiguration-policy any"
    )]
    Changed(String),
    /// The log can't be written any more for want of space.
    #[error(
        "the disk that holds the agent's log is full, and what was set aside for that is used up; \
         the tasks run on for the recovery timeout: make room, and start the agent again"
    )]
    DiskFull,
    /// The log can't be written.
    #[error("write the agent's log: {0}")]
    Write(io::Error),
    /// A flag that could only be checked on the spot.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The host has less than before.
    #[error(
        "the agent holds reservations or volumes, {made}, that its resources are too little for: \
         {given}; give it as much as before by --resources"
    )]
    TooLittle {
        /// What operations have made.
        made: Resources,
        /// What there is to make it of.
        given: Resources,
    },
    /// The directories of persistent volumes can't be made.
    #[error("make the directories of persistent volumes: {0}")]
    Volumes(io::Error),
    /// The host can't take part in the cluster's networks.
    #[error("--cluster-network: {0}")]
    Networks(io::Error),
    /// Nothing can start containers.
    #[error("start the containerizer: {0}")]
    Containerizer(#[from] StartError),
    /// A container runtime can't be used as it is configured.
    #[error("start the {kind} containerizer: {reason}")]
    Runtime {
        /// Which.
        kind: RuntimeKind,
        /// What is wrong.
        reason: String,
    },
    /// The agent ended its tasks and itself.
    #[error("{0}")]
    Ended(String),
}

impl RunError {
    /// The core's thread has ended without being asked to.
    pub(crate) fn of_ended_core(ended: io::Result<()>) -> Self {
        Self::of_write(ended.err().unwrap_or_else(|| io::Error::other("the core ended unasked")))
    }

    /// The log could not be written.
    pub(crate) fn of_write(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::DiskFull,
            _ => Self::Write(error),
        }
    }
}

/// What helps against a log that can't be read, where the log doesn't say so itself.
fn what_to_do(error: &OpenError) -> &'static str {
    match error {
        OpenError::Foreign { .. } => {
            "; name another --work-dir, or move the file away to start as a new agent"
        }
        OpenError::Record { .. } => {
            "; start the release that wrote it, or move the file away to start as a new agent \
             without the tasks of before"
        }
        OpenError::Corrupt { .. } | OpenError::Io { .. } => "",
    }
}
