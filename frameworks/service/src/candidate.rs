//! What a process keeps in its work directory for elections: its id, and the masters it knows.
//!
//! Host names aren't unique, so each process has a random id. It stores the id in a folder that it
//! locks. The next process that gets the lock knows that this one has ended, and takes over at once.
//! Ids aren't reused, so hosts that were cloned with their disks don't replace each other endlessly.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use meros_runtime::private;
use meros_runtime::work_dir::{WorkDir, WorkDirError};
use meros_runtime::{host_name, whole_file};
use meros_sdk::driver::{Address, DiscoveredMasters};
use tracing::warn;

use crate::config::ServiceConfig;

const ID: &str = "id";
/// The value of `--master` in the first line, then a discovered master in each.
const MASTERS: &str = "masters";

/// This process in elections.
pub(crate) struct CandidateFiles {
    /// A UUID; followed by `@IP:PORT` if other processes should use that instead of the host name.
    pub(crate) id: String,
    /// The id of the last process that had the folder.
    pub(crate) predecessor: Option<String>,
    /// `None`: the work directory can't be written.
    folder: Option<WorkDir>,
}

impl CandidateFiles {
    /// Locks a folder, stores a new id, and passes the stored masters to `discovered`. Blocks.
    pub(crate) fn open(config: &ServiceConfig, port: u16, discovered: &DiscoveredMasters) -> Self {
        let folder = lock_folder(&config.work_dir)
            .inspect_err(|error| {
                warn!(%error, "after a crash this process will wait for --leader-timeout");
            })
            .ok();
        let read = |name| fs::read_to_string(folder.as_ref()?.file(name)).ok();
        let masters = read(MASTERS).unwrap_or_default();
        let mut lines = masters.lines();
        // Another --master may mean another cluster.
        if lines.next() == Some(&config.masters.join(",")) {
            discovered.set(lines.filter_map(|line| Address::parse(line).ok()).collect());
        }
        let mut id = uuid::Uuid::new_v4().to_string();
        if let Some(ip) = routed_ip(config) {
            id = format!("{id}@{}", SocketAddr::new(ip, port));
        }
        let files = Self { id, predecessor: read(ID), folder };
        files.write(ID, &files.id);
        files
    }

    /// Stores the discovered masters for the next start. Blocks.
    pub(crate) fn store_masters(&self, config: &ServiceConfig, masters: &[Address]) {
        let mut lines = vec![config.masters.join(",")];
        lines.extend(masters.iter().map(|master| master.url("")));
        self.write(MASTERS, &lines.join("\n"));
    }

    fn write(&self, name: &str, text: &str) {
        let Some(file) = self.folder.as_ref().map(|folder| folder.file(name)) else { return };
        if let Err(error) = whole_file::replace(&file, text.as_bytes(), 0o600) {
            warn!(%error, file = %file.display(), "could not write a file for the next start");
        }
    }
}

/// The address in a candidate's id.
pub(crate) fn address_in(id: &str) -> Option<&str> {
    id.split_once('@').map(|(_, address)| address)
}

/// Locks the first free folder: several processes of a host may share a work directory.
fn lock_folder(work_dir: &Path) -> Result<WorkDir, WorkDirError> {
    let mut number = 1;
    loop {
        match WorkDir::take(&work_dir.join(format!("process-{number}"))) {
            Err(WorkDirError::InUse(_)) => number += 1,
            result => return result.inspect(|folder| private::restrict(folder.path())),
        }
    }
}

/// The address from which this host reaches the masters, if this process would otherwise be known only
/// by the host's own name, which others may not resolve.
fn routed_ip(config: &ServiceConfig) -> Option<IpAddr> {
    if !config.listen.ip().is_unspecified() || config.hostname != host_name::own() {
        return None;
    }
    let bare = |master: &String| Some(Address::parse(master).ok()?.to_string());
    let masters: Vec<String> = config.masters.iter().filter_map(bare).collect();
    let ip = host_name::reachable_address(config.listen.ip(), &masters);
    (!ip.is_loopback() && (ip.is_ipv4() || config.listen.is_ipv6())).then_some(ip)
}
