//! The registry's log without a master, for benchmarks.

use std::io;
use std::path::Path;

use meros_master_core::registry::{Op, VERSION};
use meros_master_term::log::raft::{self, LeaderLog, MasterAddress, MemberInfo, RaftStatus};
use meros_runtime::durable::Durable;
use meros_runtime::work_dir::WorkDir;
use tokio::sync::watch;

use crate::run::RunError;

/// Commits the core's operations like a single master.
pub struct StandaloneLog {
    log: LeaderLog,
    _work_dir: WorkDir,
}

impl StandaloneLog {
    /// Opens the log in `work_dir`, which is created if needed. Must be called in a Tokio runtime.
    ///
    /// # Errors
    /// As the start of a master.
    pub fn open(work_dir: &Path) -> Result<Self, RunError> {
        let work_dir = WorkDir::take(work_dir)?;
        let info = MemberInfo {
            address: MasterAddress::new("127.0.0.1:0".to_owned(), ""),
            is_observer: false,
            registry_version: VERSION,
            identities: watch::channel(None).1,
        };
        let (node, _thread) = raft::open(&work_dir, info, false)?;
        let status = node.status().borrow().clone();
        let RaftStatus::Leading { term } = status else {
            return Err(RunError::GaveUp("this master isn't alone".to_owned()));
        };
        Ok(Self { log: LeaderLog::new(node, term), _work_dir: work_dir })
    }
}

impl Durable for StandaloneLog {
    type Record = Op;

    fn commit(&mut self, ops: Vec<Op>) -> io::Result<()> {
        self.log.commit(ops)
    }

    fn confirm_leadership(&mut self) -> io::Result<()> {
        self.log.confirm_leadership()
    }
}
