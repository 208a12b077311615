//! Closes the gates that releases before 0.3.0 left open, after admitting the users of running tasks.

use std::cell::LazyCell;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use tracing::warn;

use super::gate;
use super::task::{is_behind_gate, owners};
use crate::sandbox::paths::{self, NESTED, directories};

/// Closes the gates of all sandboxes. Blocks for as long as it takes to visit each.
pub fn close_sandboxes(work_dir: &Path) {
    let places = LazyCell::new(places_in_use);
    for gate in paths::run_folders(work_dir).chain([work_dir.join(NESTED)]) {
        close(&gate, |sandbox| {
            let inside = places.iter().filter(|(place, _)| place.starts_with(sandbox));
            let owner = fs::symlink_metadata(sandbox).map(|it| it.uid());
            let nested = directories(sandbox).find(|it| it.ends_with(NESTED)).map(|it| owners(&it));
            inside.map(|(_, uid)| *uid).chain(owner).chain(nested.unwrap_or_default()).collect()
        });
    }
}

/// Closes the gates of volumes. Each comes with whether it is shared.
pub fn close_volumes(work_dir: &Path, volumes: &[(PathBuf, bool)]) {
    let places = LazyCell::new(places_in_use);
    let users = |volume: &Path| {
        let is_shared = volumes.iter().any(|(it, is_shared)| *is_shared && it == volume);
        let owners = owners(volume);
        let is_user = |(place, uid): &&(PathBuf, u32)| {
            place.starts_with(volume)
                || place.starts_with(work_dir) && (is_shared || owners.contains(uid))
        };
        places.iter().filter(is_user).map(|(_, uid)| *uid).collect()
    };
    let (gated, disks): (Vec<_>, Vec<_>) =
        volumes.iter().map(|(it, _)| it).partition(|it| is_behind_gate(it));
    let gates = gated.into_iter().filter_map(|volume| Some(volume.parent()?.to_owned()));
    for gate in gates.chain(directories(&work_dir.join("volumes/roles"))) {
        close(&gate, users);
    }
    for disk in disks.into_iter().filter(|disk| is_open(disk)) {
        report(disk, gate::close_disk(disk, &[users(disk), owners(disk)].concat()));
    }
}

fn close(gate: &Path, users: impl Fn(&Path) -> Vec<u32>) {
    if !is_open(gate) {
        return;
    }
    if rustix::process::geteuid().is_root() {
        for directory in directories(gate) {
            let mut others = users(&directory).into_iter().filter(|uid| *uid != 0);
            report(gate, others.try_for_each(|uid| gate::admit(&directory, uid)));
        }
    }
    report(gate, gate::close(gate));
}

/// One that others can pass but not list was opened on purpose.
fn is_open(gate: &Path) -> bool {
    fs::metadata(gate).is_ok_and(|it| it.mode() & 0o044 != 0)
}

fn report(gate: &Path, result: io::Result<()>) {
    if let Some(error) = result.err().filter(|error| error.kind() != io::ErrorKind::NotFound) {
        warn!(%error, folder = %gate.display(), "could not close a folder to other users");
    }
}

/// The working directories and sandboxes of the processes on the host's file system, with their users.
fn places_in_use() -> Vec<(PathBuf, u32)> {
    let identity = |path: &Path| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
    let root = identity(Path::new("/"));
    let mut places = Vec::new();
    for process in directories(Path::new("/proc")).filter(|it| identity(&it.join("root")) == root) {
        let status = fs::read_to_string(process.join("status")).unwrap_or_default();
        let uids = status.lines().find_map(|line| line.strip_prefix("Uid:"));
        let uid = uids.and_then(|uids| uids.split_whitespace().last()?.parse().ok());
        let Some(uid @ 1..) = uid else { continue };
        let variables = fs::read(process.join("environ")).unwrap_or_default();
        let sandbox =
            variables.split(|byte| *byte == 0).find_map(|it| it.strip_prefix(b"MESOS_SANDBOX="));
        places.extend(sandbox.map(|it| (OsStr::from_bytes(it).into(), uid)));
        places.extend(fs::read_link(process.join("cwd")).map(|it| (it, uid)));
    }
    places.sort_unstable();
    places.dedup();
    places
}
