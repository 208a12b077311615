//! The host that is upgraded: its installed program, and the processes of its roles.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use meros_agent::launcher::build;
use meros_api::upgrades::{CURRENT, DOWN, Installation, OUTDATED, RoleProcess};
use meros_cli::Failure;
use rustix::process::Pid;

use super::{package, program};
use crate::setup::host::{self, Mark, at};
use crate::setup::role::{DATA, Role};
use crate::setup::services::Services;
use crate::setup::{supervisor, systemd};

pub(super) struct Target {
    pub(super) services: Services,
    /// The file that the roles are started from. Only root's processes and files name it.
    pub(super) program: PathBuf,
}

/// Keeps other commands from the host, and shows it as busy.
pub(super) struct Lock {
    _busy: File,
    _setup: File,
}

impl Target {
    pub(super) fn find() -> Result<Self, Failure> {
        let first = host::roles().first().copied().filter(|_| Mark::Ready.is_set());
        let first = first.ok_or_else(|| {
            Failure::new("`meros init` or `join` hasn't set this host up")
                .hint("restart its roles by hand: masters, agents, frameworks, gateways")
        })?;
        let services = Services::present()?.ok_or_else(|| {
            Failure::new("neither systemd nor --foreground runs this host's roles")
        })?;
        let program = match services {
            Services::Other(supervisor) => supervisor::program_of(supervisor)?,
            _ => systemd::program_of(first)?,
        };
        Ok(Self { services, program })
    }

    /// Whether the program belongs to the Debian package.
    pub(super) fn is_packaged(&self) -> bool {
        systemd::is_packaged() && self.program == Path::new("/usr/bin/meros")
    }

    pub(super) fn process_of(&self, role: Role) -> Result<Option<Pid>, Failure> {
        match self.services {
            Services::Other(supervisor) => supervisor::process_of(supervisor, role),
            _ => systemd::process_of(role),
        }
    }

    /// `CURRENT`, `OUTDATED` or `DOWN`.
    pub(super) fn state_of(&self, role: Role) -> Result<&'static str, Failure> {
        let Some(process) = self.process_of(role)? else { return Ok(DOWN) };
        let link = PathBuf::from(format!("/proc/{}/exe", process.as_raw_nonzero()));
        match build::of(&link) {
            Ok(running) if build::of(&self.program).is_ok_and(|it| it == running) => Ok(CURRENT),
            Ok(_) => Ok(OUTDATED),
            Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => {
                Err(at(link)(error))
            }
            Err(_) => Ok(DOWN),
        }
    }

    /// Whether the role runs the installed program, and hasn't failed to work with it.
    pub(super) fn is_done(&self, role: Role) -> Result<bool, Failure> {
        Ok(self.state_of(role)? == CURRENT && !failure_file(role).exists())
    }

    pub(super) async fn describe(&self) -> Result<Installation, Failure> {
        // This comes first, so that the rest is never older than the end of a step.
        let busy = host::try_lock(&busy_file())?.is_none();
        let describe = |role: Role| {
            Ok(RoleProcess {
                role: role.name().to_owned(),
                state: self.state_of(role)?.to_owned(),
                failure: fs::read_to_string(failure_file(role)).ok(),
            })
        };
        Ok(Installation {
            program: program::identify(&self.program).await.ok(),
            package: package::latest(self),
            roles: host::roles().into_iter().map(describe).collect::<Result<_, Failure>>()?,
            busy,
        })
    }
}

impl Lock {
    /// `setup` is the lock of `init` and `join`, which a look at the host must not take from them.
    pub(super) fn new(setup: File) -> Result<Self, Failure> {
        let path = busy_file();
        drop(host::try_lock(&path)?);
        let busy = File::open(&path).and_then(|file| file.lock().map(|()| file));
        Ok(Self { _busy: busy.map_err(at(&path))?, _setup: setup })
    }
}

/// Exists from the beginning of a role's restart until one has succeeded, and says what went wrong.
pub(super) fn failure_file(role: Role) -> PathBuf {
    host::file(&format!("{}.failure", role.name()))
}

fn busy_file() -> PathBuf {
    Path::new(DATA).join("upgrade.lock")
}
