//! The files that say what this host runs.
//!
//! ```text
//! /etc/meros/ROLE.env            the operator's settings, which are only read
//! /etc/meros/cluster/ROLE.env    those of `init` and `join`, on top. The host has the roles that have this file
//! /etc/meros/cluster/NAME.token  API tokens of the frameworks and the administrator
//! /etc/meros/cluster/MARK        see `Mark`
//! ```

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use meros_agent::Inventory;
use meros_agent::containerizer::CniFlags;
use meros_cli::Failure;
use meros_runtime::tls::identity::Identity;
use meros_runtime::{text_file, whole_file};
use rustix::fs::Mode;

use super::env_file;
use super::role::{DATA, Role, Settings};
use crate::exposure::note;

pub(super) const ETC: &str = "/etc/meros";
pub(super) const FOLDER: &str = "/etc/meros/cluster";
/// The same while it is created or removed, so that either takes one step.
const UNFINISHED: &str = "/etc/meros/cluster.unfinished";

const HEADER: &str =
    "# Written by `meros init` or `meros join`. Run that again with other options to change it.\n";

/// A file that records how far a command came.
#[derive(Debug, Clone, Copy)]
pub(super) enum Mark {
    /// The role may run with older settings than its files have, or has ended for good.
    Restart(Role),
    /// The last start of the role by `--foreground` failed.
    Refused(Role),
    /// All roles have worked once.
    Ready,
    /// The cluster has removed this host, and only its files are left.
    Left,
    /// The host has a new address, and the certificates, tokens and context that name it may still be the old ones.
    Moved,
    /// Another host has been running with this one's identity. No role starts here.
    Copy,
}

impl Mark {
    fn path(self) -> PathBuf {
        match self {
            Self::Restart(role) => file(&format!("{}.restart", role.name())),
            Self::Refused(role) => file(&format!("{}.refused", role.name())),
            Self::Ready => file("ready"),
            Self::Left => file("left"),
            Self::Moved => file("moved"),
            Self::Copy => file("copy"),
        }
    }

    pub(super) fn is_set(self) -> bool {
        self.path().exists()
    }

    pub(super) fn set(self) -> Result<(), Failure> {
        if self.is_set() { Ok(()) } else { write(&self.path(), "", 0o644) }
    }

    pub(super) fn clear(self) -> Result<(), Failure> {
        remove_file(&self.path())
    }
}

/// Keeps other commands from changing the host for as long as the result lives.
pub(super) fn take(command: &str) -> Result<File, Failure> {
    try_take(command)?.ok_or_else(|| {
        Failure::new("another `meros init`, `join`, `leave` or `upgrade` is at work on this host")
    })
}

/// The same, but `None` if another command is at work.
pub(super) fn try_take(command: &str) -> Result<Option<File>, Failure> {
    if !rustix::process::geteuid().is_root() {
        return Err(Failure::new(format!("`meros {command}` needs root"))
            .hint("use sudo; `meros dev` runs a cluster for trying things without it"));
    }
    rustix::process::umask(Mode::from_raw_mode(0o022));
    fs::create_dir_all(DATA).map_err(at(DATA))?;
    try_lock(&Path::new(DATA).join("setup.lock"))
}

/// `None` if another process has the lock.
pub(super) fn try_lock(path: &Path) -> Result<Option<File>, Failure> {
    let file = File::options().create(true).truncate(false).write(true).mode(0o600).open(path);
    let file = file.map_err(at(path))?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(at(path)(error)),
    }
}

pub(super) fn file(name: &str) -> PathBuf {
    Path::new(FOLDER).join(name)
}

pub(super) fn token_file(holder: &str) -> PathBuf {
    file(&format!("{holder}.token"))
}

pub(super) fn operators_file(role: Role) -> PathBuf {
    Path::new(ETC).join(env_name(role))
}

pub(super) fn own_file(role: Role) -> PathBuf {
    file(&env_name(role))
}

fn env_name(role: Role) -> String {
    format!("{}.env", role.name())
}

/// None before the first `init` or `join`.
pub(super) fn roles() -> Vec<Role> {
    Role::ALL.into_iter().filter(|role| own_file(*role).exists()).collect()
}

pub(super) fn operators_settings(role: Role) -> Result<Settings, Failure> {
    let ids = match role {
        Role::Agent => read_settings(&Path::new(ETC).join("agent-ids.env"))?,
        _ => Settings::default(),
    };
    Ok(ids.under(&read_settings(&operators_file(role))?))
}

pub(super) fn own_settings(role: Role) -> Result<Settings, Failure> {
    read_settings(&own_file(role))
}

pub(super) fn all_own_settings() -> Result<BTreeMap<Role, Settings>, Failure> {
    roles().into_iter().map(|role| Ok((role, own_settings(role)?))).collect()
}

/// What the role's process gets.
pub(super) fn settings(role: Role) -> Result<Settings, Failure> {
    Ok(operators_settings(role)?.under(&own_settings(role)?))
}

/// The agent's directories of CNI and its work directory. The defaults, if its settings can't be read.
pub(crate) fn agents_cni_settings() -> (CniFlags, PathBuf) {
    let settings = settings(Role::Agent).unwrap_or_default();
    let flags = CniFlags {
        network_cni_config_dir: settings.get("NETWORK_CNI_CONFIG_DIR").map(PathBuf::from),
        network_cni_plugins_dir: settings.get("NETWORK_CNI_PLUGINS_DIR").map(str::to_owned),
        ..CniFlags::default()
    };
    (flags, settings.work_dir(Role::Agent))
}

fn read_settings(path: &Path) -> Result<Settings, Failure> {
    match text_file::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Settings::default()),
        text => Ok(env_file::parse(&text.map_err(at(path))?)),
    }
}

/// Stores the settings of all roles, and marks those for a restart whose settings have changed.
pub(super) fn store(all: &BTreeMap<Role, Settings>) -> Result<(), Failure> {
    if !roles().is_empty() {
        // The first role says which address the host has, so it changes last.
        return all
            .iter()
            .rev()
            .try_for_each(|(role, new)| change(*role, |own| own.clone_from(new)));
    }
    forget()?;
    let folder = Path::new(UNFINISHED);
    fs::create_dir_all(folder).map_err(at(folder))?;
    for (role, settings) in all {
        write_settings(&folder.join(env_name(*role)), settings)?;
        write(
            &folder.join(Mark::Restart(*role).path().file_name().unwrap_or_default()),
            "",
            0o644,
        )?;
    }
    fs::rename(folder, FOLDER).and_then(|()| whole_file::sync_folder(folder)).map_err(at(FOLDER))
}

pub(super) fn change(role: Role, edit: impl FnOnce(&mut Settings)) -> Result<(), Failure> {
    let before = own_settings(role)?;
    let mut after = before.clone();
    edit(&mut after);
    if after == before {
        return Ok(());
    }
    Mark::Restart(role).set()?;
    write_settings(&own_file(role), &after)
}

/// Removes a setting that the master needs only once. The running one can stay.
pub(super) fn drop_from_master(name: &str) -> Result<(), Failure> {
    let mut own = own_settings(Role::Master)?;
    if own.get(name).is_none() {
        return Ok(());
    }
    own.remove(name);
    write_settings(&own_file(Role::Master), &own)
}

fn write_settings(path: &Path, settings: &Settings) -> Result<(), Failure> {
    write(path, &format!("{HEADER}{}", env_file::render(settings)), 0o600)
}

/// Removes all that `init` and `join` have stored.
pub(super) fn forget() -> Result<(), Failure> {
    let remove = || unless_missing(fs::remove_dir_all(UNFINISHED));
    let all = remove().and_then(|()| unless_missing(fs::rename(FOLDER, UNFINISHED)));
    all.and_then(|()| remove())
        .and_then(|()| unless_missing(whole_file::sync_folder(Path::new(FOLDER))))
        .map_err(at(FOLDER))
}

/// Whether a process holds the role's work directory.
pub(super) fn is_in_use(role: Role) -> Result<bool, Failure> {
    let lock = settings(role)?.work_dir(role).join("lock");
    Ok(lock.exists() && try_lock(&lock)?.is_none())
}

/// Whether a role has run in this directory.
pub(super) fn has_state(work_dir: &Path) -> bool {
    let mut names = fs::read_dir(work_dir).into_iter().flatten().flatten().map(|it| it.file_name());
    names.any(|name| name != "lock" && name != "lost+found" && !note::is_note(&name))
}

pub(super) fn identity_file(role: Role) -> Result<PathBuf, Failure> {
    Ok(settings(role)?.work_dir(role).join("identity.pem"))
}

pub(super) fn identity(role: Role) -> Result<Option<Identity>, Failure> {
    Identity::load(&identity_file(role)?).map_err(|error| Failure::new(error.to_string()))
}

/// Whether this host's master has left the authority of another role's `identity`, and no longer trusts it.
pub(super) fn is_shut_out(identity: &Identity) -> bool {
    let Ok(Some(master)) = self::identity(Role::Master) else { return false };
    let is_earlier = master.authorities().skip(1).any(|it| it == identity.digest());
    is_earlier && master.authority().former.as_ref() != Some(&identity.authority().certificate)
}

/// What the agent has, whether it runs or not.
pub(super) fn inventory() -> Result<Inventory, Failure> {
    let work_dir = settings(Role::Agent)?.work_dir(Role::Agent);
    let scratch = tempfile::tempdir().map_err(at(std::env::temp_dir()))?;
    Inventory::read(&work_dir, scratch.path()).map_err(at(&work_dir))
}

pub(super) fn write(path: &Path, text: &str, mode: u32) -> Result<(), Failure> {
    whole_file::replace(path, text.as_bytes(), mode).map_err(at(path))
}

pub(super) fn remove_file(path: &Path) -> Result<(), Failure> {
    unless_missing(fs::remove_file(path)).map_err(at(path))
}

fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    result
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// Names the file of an error.
pub(super) fn at<E: Display>(path: impl AsRef<Path>) -> impl FnOnce(E) -> Failure {
    move |error| Failure::new(format!("{}: {error}", path.as_ref().display()))
}
