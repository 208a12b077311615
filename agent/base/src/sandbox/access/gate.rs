//! A folder that only the agent and admitted users can pass, with sandboxes or volumes in it.
//!
//! Invariant: an admitted user has a denying entry on each directory behind the gate, except on
//! those of its own tasks.
//!
//! On a file system without access control lists, all users can pass a gate once one was admitted,
//! and each directory behind it is open only to its owner.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use meros_runtime::private;

use super::PASSABLE;
use super::acl::Acl;
use crate::sandbox::paths::directories;

/// Held while lists are read and written back.
static CHANGING: Mutex<()> = Mutex::new(());

/// Makes a directory and its gate, unless they exist.
pub fn make_behind_gate(directory: &Path) -> io::Result<()> {
    let gate = gate_of(directory);
    match DirBuilder::new().mode(0o700).create(gate) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            private::make_folder_with_mode(gate_of(gate), PASSABLE)?;
            DirBuilder::new().recursive(true).mode(0o700).create(gate)?;
        }
        // If it doesn't exist, the next step fails.
        _ => {}
    }
    match DirBuilder::new().mode(0o700).create(directory) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && directory.is_dir() => {
            return Ok(());
        }
        made => made?,
    }
    let _changing = lock();
    let admitted = Acl::read(gate)?;
    if admitted.is_some() || fs::metadata(gate)?.mode() & 0o001 == 0 {
        fs::set_permissions(directory, Permissions::from_mode(0o755))?;
    }
    match admitted.filter(|acl| acl.users().next().is_some()) {
        Some(admitted) => change(directory, |acl| admitted.users().for_each(|uid| acl.deny(uid))),
        None => Ok(()),
    }
}

/// Lets a user through the gate to `directory`, and to no other directory behind it.
pub(super) fn admit(directory: &Path, uid: u32) -> io::Result<()> {
    let (gate, _changing) = (gate_of(directory), lock());
    let Some(mut admitted) = Acl::read(gate)? else {
        directories(gate).for_each(|other| private::restrict(&other));
        return fs::set_permissions(gate, Permissions::from_mode(PASSABLE));
    };
    if admitted.rights_of(uid).is_none() {
        for other in directories(gate).filter(|other| other != directory) {
            match change(&other, |acl| acl.deny(uid)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
    }
    // Also for a user with an entry: a chmod of the gate may have emptied its mask.
    admitted.allow(uid, 1);
    admitted.write(gate)?;
    change(directory, |acl| acl.stop_denying(uid))
}

/// Lets a user into `directory` who reaches it through a mount.
pub(super) fn stop_denying(directory: &Path, uid: u32) -> io::Result<()> {
    let _changing = lock();
    change(directory, |acl| acl.stop_denying(uid))
}

/// Closes a gate to all but the admitted users.
pub(super) fn close(gate: &Path) -> io::Result<()> {
    let _changing = lock();
    match Acl::read(gate)? {
        Some(_) => change(gate, Acl::close),
        None => {
            if fs::metadata(gate)?.mode() & 0o777 != PASSABLE {
                private::restrict(gate);
            }
            Ok(())
        }
    }
}

/// Makes a mounted disk its own gate: the folder above it is the operator's.
///
/// It stays as it is if the operator has closed that folder or made the disk writable for all, or
/// if an agent without root doesn't own it.
pub(super) fn close_disk(disk: &Path, users: &[u32]) -> io::Result<()> {
    let own = fs::metadata(disk)?;
    let may_change = [0, own.uid()].contains(&rustix::process::geteuid().as_raw());
    if !may_change || fs::metadata(gate_of(disk))?.mode() & 0o001 == 0 || own.mode() & 0o002 != 0 {
        return Ok(());
    }
    let changing = lock();
    let readers = users.iter().filter(|uid| **uid != own.uid());
    change(disk, |acl| readers.for_each(|uid| acl.allow(*uid, 5)))?;
    drop(changing);
    if own.mode() & 0o007 == 0 { Ok(()) } else { close(disk) }
}

fn gate_of(directory: &Path) -> &Path {
    directory.parent().unwrap_or(directory)
}

fn change(directory: &Path, edit: impl FnOnce(&mut Acl)) -> io::Result<()> {
    let Some(before) = Acl::read(directory)? else { return Ok(()) };
    let mut after = before.clone();
    edit(&mut after);
    if after == before { Ok(()) } else { after.write(directory) }
}

fn lock() -> MutexGuard<'static, ()> {
    CHANGING.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::CommandExt;
    use std::process::Command;

    use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};

    use super::*;

    const ALICE: u32 = 61_001;
    const BOB: u32 = 61_002;

    /// The names of the directories in which a user can read `data`.
    fn readable(gate: &Path, uid: u32) -> String {
        let script = "for it in a b c; do cat \"$0/$it/data\"; done";
        let mut read = Command::new("sh");
        let output = read.args(["-c", script]).arg(gate).uid(uid).gid(100).output();
        String::from_utf8_lossy(&output.expect("a shell").stdout).into_owned()
    }

    #[test]
    fn a_user_reaches_only_its_own_directory_with_and_without_access_control_lists() {
        for file_system in ["tmpfs", "ramfs"] {
            let top = tempfile::tempdir().expect("a temporary directory");
            if mount("test", top.path(), file_system, MountFlags::empty(), c"mode=755").is_err() {
                return eprintln!("skipped: needs root");
            }
            let gate = top.path().join("above/gate");
            // Each is made before one admission, and after another.
            for (name, user) in [("a", None), ("b", Some(BOB)), ("c", Some(ALICE))] {
                let directory = gate.join(name);
                make_behind_gate(&directory).expect("writable");
                fs::write(directory.join("data"), name).expect("writable");
                std::os::unix::fs::chown(&directory, user, Some(100)).expect("we are root");
                user.inspect(|uid| admit(&directory, *uid).expect("we are root"));
            }
            let found = [ALICE, BOB, 65_534].map(|uid| readable(&gate, uid));
            unmount(top.path(), UnmountFlags::DETACH).expect("it is mounted");
            assert_eq!(found, ["c", "b", ""], "{file_system}");
        }
    }
}
