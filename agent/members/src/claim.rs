//! The file by which one process has the host's part of the networks. Two would remove each other's links.
//!
//! It also holds that process's [`HostReport`], which `meros doctor` reads without a credential. A host is a network
//! namespace here.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::PathBuf;

use meros_agent_network::Survey;
use meros_networks::leader::Rejected;
use meros_runtime::private;
use serde::{Deserialize, Serialize};

/// What the agent that has the host's network has found last.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostReport {
    /// The agent's process.
    pub pid: u32,
    /// Its containers end with it, so that another process may take over what it has left.
    pub(super) is_temporary: bool,
    /// The agent's id.
    pub agent: String,
    /// Why it hears no leader.
    pub outage: Option<String>,
    /// As `meros network hosts` shows them.
    pub problems: Vec<String>,
}

#[derive(Debug)]
pub(super) struct Claim {
    path: PathBuf,
    file: File,
    is_temporary: bool,
}

impl HostReport {
    /// `None` if no agent has the network, or this user isn't root.
    pub fn read() -> Option<Self> {
        serde_json::from_slice(&fs::read(path().ok()?).ok()?).ok()
    }

    /// Whether the outage only says that the cluster's networks are off.
    pub fn lacks_pool(&self) -> bool {
        self.outage == Some(Rejected::NoPool.to_string())
    }
}

impl Claim {
    pub(super) fn take() -> io::Result<Self> {
        let claim = Self::lock(false)?;
        claim.publish(HostReport::default());
        Ok(claim)
    }

    /// Also fails while the containers of a stopped agent may rely on the network.
    pub(super) fn take_temporarily() -> io::Result<Self> {
        let claim = Self::lock(true)?;
        if Survey::take()?.is_installed && !HostReport::read().is_some_and(|it| it.is_temporary) {
            return Err(io::Error::other("a stopped agent of this host has it"));
        }
        claim.publish(HostReport::default());
        Ok(claim)
    }

    fn lock(is_temporary: bool) -> io::Result<Self> {
        let path = path()?;
        let file = private::options().write(true).create(true).open(&path)?;
        match file.try_lock() {
            Ok(()) => Ok(Self { path, file, is_temporary }),
            Err(TryLockError::WouldBlock) => {
                Err(io::Error::other("another agent of this host has it"))
            }
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    pub(super) fn publish(&self, report: HostReport) {
        let (pid, is_temporary) = (std::process::id(), self.is_temporary);
        let text = serde_json::to_vec(&HostReport { pid, is_temporary, ..report });
        let text = text.expect("it has only texts and numbers");
        // The leader gets the same problems.
        let _ = self.file.write_all_at(&text, 0).and(self.file.set_len(text.len() as u64));
    }

    /// Follows the removal of the network. A file that stays harms nobody.
    pub(super) fn release(&self) {
        let _ = fs::remove_file(&self.path);
    }
}

fn path() -> io::Result<PathBuf> {
    let namespace = fs::metadata("/proc/thread-self/ns/net")?.ino();
    Ok(format!("/run/meros-network-{namespace}.lock").into())
}
