//! As whom a container's files are read and written. The kernel then decides what is allowed.
//!
//! In the built-in runtime that is the task's user, unless it is root or the container has a
//! remapped user namespace. Otherwise it is the container's root, or the user of its main process
//! if the ACLs forbid the caller to act as root.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;

use meros_launcher::wire::Credentials;
use nix::unistd::{Gid, Uid, setfsgid, setfsuid};
use rustix::process::{Signal, geteuid, set_parent_process_death_signal};
use rustix::thread::{self, CapabilitySet, CapabilitySets};

use super::process::Process;
use crate::containerizer::in_user_namespace;
use crate::containerizer::user::{self, User, UserError};
use crate::fetcher::rights;

const OVER_FILES: CapabilitySet = CapabilitySet::CHOWN
    .union(CapabilitySet::DAC_OVERRIDE)
    .union(CapabilitySet::FOWNER)
    .union(CapabilitySet::FSETID);

/// Finding them blocks.
#[derive(Debug)]
pub enum Rights {
    /// A user of the host, without capabilities.
    User(Credentials),
    /// The container's root.
    Root { user_namespace: Option<File>, capabilities: CapabilitySet },
}

impl Rights {
    /// Root, with those capabilities over files that the container may have.
    pub fn of_root(process: &Process) -> io::Result<Self> {
        let bounding = process.status("CapBnd")?.concat();
        let bounding = u64::from_str_radix(&bounding, 16).map_err(io::Error::other)?;
        Ok(Self::Root {
            user_namespace: process.own_namespace("user")?,
            capabilities: OVER_FILES & CapabilitySet::from_bits_retain(bounding),
        })
    }

    /// Those of the user that the process runs as.
    pub fn of_process(process: &Process) -> io::Result<Self> {
        let credentials = real_ids(process)?;
        let map = process.read("uid_map")?;
        let root = format!("0 {} ", credentials.uid);
        let is_root =
            |line: &str| Vec::from_iter(line.split_whitespace()).join(" ").starts_with(&root);
        match map.lines().any(is_root) {
            true => Self::of_root(process),
            false => Ok(Self::User(credentials)),
        }
    }

    /// Those of a user other than root, whom the host or else the container's image has.
    pub fn of_user(name: &str, process: &Process) -> io::Result<Self> {
        match user::find(name) {
            Ok(User { uid, gid, groups }) => Ok(Self::User(Credentials { uid, gid, groups })),
            Err(error @ UserError::Unknown(_)) => match real_ids(process)? {
                Credentials { uid: 0, .. } => Err(io::Error::other(error)),
                credentials => Ok(Self::User(credentials)),
            },
            Err(error) => Err(io::Error::other(error)),
        }
    }

    /// Does `work` on a thread of its own. It must not start threads or processes.
    pub(super) async fn act(
        self,
        mut work: impl FnMut() -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let (user_namespace, capabilities) = match self {
            Self::User(credentials) => return rights::with(&Some(credentials), work).await,
            Self::Root { user_namespace, capabilities } => (user_namespace, capabilities),
        };
        let as_root = move || {
            if geteuid().is_root() {
                thread::set_thread_groups(&[])?;
            }
            let Some(namespace) = user_namespace else {
                return keep_only(capabilities).and_then(|()| work());
            };
            let mut result = Err(io::ErrorKind::Interrupted.into());
            let mut inside = || result = become_root(capabilities).and_then(|()| work());
            in_user_namespace(namespace.as_fd(), &mut inside).and(result)
        };
        rights::with(&None, as_root).await
    }
}

/// As the host numbers them. Not the effective ones, which a setuid program has.
fn real_ids(process: &Process) -> io::Result<Credentials> {
    let numbers = |key| -> io::Result<Vec<u32>> {
        process.status(key)?.iter().map(|it| it.parse().map_err(io::Error::other)).collect()
    };
    let real = |key| numbers(key)?.first().copied().ok_or_else(|| io::Error::other("no ids"));
    Ok(Credentials { uid: real("Uid")?, gid: real("Gid")?, groups: numbers("Groups")? })
}

/// For the helper process in a user namespace, which may still be the host's root for file systems.
fn become_root(capabilities: CapabilitySet) -> io::Result<()> {
    let (user, group) = (Uid::from_raw(0), Gid::from_raw(0));
    // Both answer what was before, whether they worked or not.
    let change = || (setfsgid(group), setfsuid(user));
    change();
    if change() != (group, user) {
        return Err(io::Error::other("the container's user namespace has no root"));
    }
    // A change of ids clears it.
    set_parent_process_death_signal(Some(Signal::KILL))?;
    keep_only(capabilities)
}

fn keep_only(wanted: CapabilitySet) -> io::Result<()> {
    let kept = wanted & thread::capabilities(None)?.permitted;
    let sets =
        CapabilitySets { effective: kept, permitted: kept, inheritable: CapabilitySet::empty() };
    Ok(thread::set_capabilities(None, sets)?)
}
