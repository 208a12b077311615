//! Runs the roles with the package's units, which it installs for a program that came without the package.
//!
//! At a shutdown, `tasks-of-meros.service` ends the tasks with a second `meros agent`, which reads only the
//! agent's files of variables. So the agent's settings must be in those files, and not flags in its
//! `ExecStart`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use meros_cli::Failure;
use rustix::process::Pid;

use super::host::{self, Mark, at};
use super::role::Role;

const PACKAGED: &str = "/usr/lib/systemd/system/meros-master.service";
const LOCAL: &str = "/usr/local/lib/systemd/system";
const TASKS: &str = "tasks-of-meros.service";

macro_rules! units {
    ($($name:literal),*) => { [$(($name, include_str!(concat!("../packaging/systemd/", $name)))),*] };
}

const UNITS: [(&str, &str); 8] = units![
    "meros-address.service",
    "meros-master.service",
    "meros-agent.service",
    "meros-marathon.service",
    "meros-batch.service",
    "meros-gateway.service",
    "tasks-of-meros.service",
    "tasks.slice"
];

/// Whether systemd runs this host.
pub(super) fn is_running() -> bool {
    Path::new("/run/systemd/system").exists()
}

/// Whether the units are those of the Debian package.
pub(super) fn is_packaged() -> bool {
    Path::new(PACKAGED).exists()
}

/// Fails if a service couldn't run this program.
pub(super) fn check_program() -> Result<(), Failure> {
    if is_packaged() { Ok(()) } else { program().map(drop) }
}

fn program() -> Result<String, Failure> {
    let path = std::env::current_exe().map_err(at("/proc/self/exe"))?;
    let is_hidden = ["/home", "/root", "/tmp", "/var/tmp"].iter().any(|it| path.starts_with(it));
    let is_open = |it: &Path| fs::metadata(it).is_ok_and(|it| it.permissions().mode() & 1 != 0);
    let is_plain = |it: &&str| it.chars().all(|it| it.is_alphanumeric() || "/._-+".contains(it));
    match path.to_str().filter(is_plain) {
        Some(text) if !is_hidden && path.ancestors().all(is_open) => Ok(text.to_owned()),
        _ => Err(Failure::new(format!("services can't run {}", path.display())).hint(format!(
            "run `sudo install {} /usr/local/bin/meros`, and use that",
            path.display()
        ))),
    }
}

/// Makes sure that the units of `roles` exist and read their settings, and that no other role starts at boot.
pub(super) fn prepare(roles: &[Role]) -> Result<(), Failure> {
    if is_packaged() {
        remove_own_units()?;
        systemctl(&["disable", "meros.target"])?;
    } else {
        let program = program()?;
        for (path, text) in own_units() {
            fs::create_dir_all(path.with_file_name("")).map_err(at(&path))?;
            host::write(&path, &text.replace("/usr/bin/meros", &program), 0o644)?;
        }
    }
    for file in roles.iter().map(|role| host::operators_file(*role)).filter(|it| !it.exists()) {
        host::write(&file, "", 0o600)?;
    }
    systemctl(&["daemon-reload"])?;
    for role in roles {
        let (unit, file) = (unit(*role), host::own_file(*role).display().to_string());
        if !property(&unit, "EnvironmentFiles")?.contains(&file) {
            return Err(Failure::new(format!("{unit} doesn't read {file}")).hint(format!(
                "`systemctl cat {unit}` shows what replaces the unit of this release"
            )));
        }
    }
    Ok(())
}

/// Has the role run with its present settings, also after a reboot.
pub(super) fn start(role: Role) -> Result<(), Failure> {
    let (unit, mark) = (unit(role), Mark::Restart(role));
    systemctl(&["enable", &unit])?;
    // It fails for a unit that hasn't run yet.
    let _ = systemctl(&["reset-failed", &unit]);
    let is_fine = !mark.is_set() && is_active(role)?;
    systemctl(&[if is_fine { "start" } else { "restart" }, &unit])?;
    mark.clear()
}

/// Has the gateway start its successor.
pub(super) fn reload_gateway() -> Result<(), Failure> {
    systemctl(&["reload", &unit(Role::Gateway)]).map(drop)
}

/// The role's main process, if it has one.
pub(super) fn process_of(role: Role) -> Result<Option<Pid>, Failure> {
    Ok(property(&unit(role), "MainPID")?.parse().ok().and_then(Pid::from_raw))
}

/// The file that the role's unit starts.
pub(super) fn program_of(role: Role) -> Result<PathBuf, Failure> {
    let command = property(&unit(role), "ExecStart")?;
    let path = command.split(' ').find_map(|it| it.strip_prefix("path="));
    path.map(PathBuf::from).ok_or_else(|| Failure::new(format!("{} starts nothing", unit(role))))
}

/// The end of the role's log, if it has refused to start.
pub(super) fn refusal(role: Role) -> Option<String> {
    let unit = unit(role);
    // Those from 200 on are systemd's own.
    let code: u8 = property(&unit, "ExecMainStatus").ok()?.parse().ok()?;
    let has_refused = [crate::EXIT_USAGE, crate::EXIT_NOT_STARTED].contains(&code) || code >= 200;
    has_refused.then(|| {
        let log = Command::new("journalctl")
            .args(["--unit", &unit, "--lines=8", "--output=cat"])
            .output();
        log.map(|it| String::from_utf8_lossy(&it.stdout).trim().to_owned()).unwrap_or_default()
    })
}

pub(super) fn is_active(role: Role) -> Result<bool, Failure> {
    Ok(property(&unit(role), "ActiveState")? == "active")
}

/// Whether the role has ended without an error.
pub(super) fn has_ended(role: Role) -> Result<bool, Failure> {
    Ok(property(&unit(role), "ActiveState")? == "inactive")
}

/// Has the agent end its tasks and unregister.
pub(super) fn dismiss_agent() {
    // It fails if the agent has ended already.
    let _ = systemctl(&["kill", "--kill-who=main", "--signal=USR1", &unit(Role::Agent)]);
}

/// Stops the role, also for later boots.
pub(super) fn stop(role: Role) -> Result<(), Failure> {
    let unit = unit(role);
    if property(&unit, "LoadState")? == "not-found" {
        return Ok(());
    }
    systemctl(&["disable", "--now", &unit])?;
    if role == Role::Agent { systemctl(&["stop", TASKS]).map(drop) } else { Ok(()) }
}

/// Undoes [`prepare`].
pub(super) fn clean_up() -> Result<(), Failure> {
    if is_packaged() {
        systemctl(&["disable", "meros.target"])?;
    }
    remove_own_units()?;
    systemctl(&["daemon-reload"]).map(drop)
}

pub(super) fn unit(role: Role) -> String {
    format!("meros-{}.service", role.name())
}

fn own_units() -> impl Iterator<Item = (PathBuf, &'static str)> {
    let drop_ins = [Role::Master, Role::Marathon, Role::Batch, Role::Gateway].map(|role| {
        (
            format!("{}.d/unprivileged.conf", unit(role)),
            include_str!("../packaging/systemd/unprivileged.conf"),
        )
    });
    let units = UNITS.into_iter().map(|(name, text)| (name.to_owned(), text));
    // The restrictions first, so that no role can start without them.
    drop_ins.into_iter().chain(units).map(|(name, text)| (Path::new(LOCAL).join(name), text))
}

fn remove_own_units() -> Result<(), Failure> {
    for (path, _) in own_units() {
        host::remove_file(&path)?;
        if let Some(folder) = path.parent().filter(|it| *it != Path::new(LOCAL)) {
            // The operator may have drop-ins there.
            let _ = fs::remove_dir(folder);
        }
    }
    Ok(())
}

fn property(unit: &str, name: &str) -> Result<String, Failure> {
    systemctl(&["show", "--value", "--property", name, unit])
}

fn systemctl(arguments: &[&str]) -> Result<String, Failure> {
    let done = Command::new("systemctl").args(arguments).output().map_err(at("systemctl"))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    match done.status.success() {
        true => Ok(text(&done.stdout)),
        false => {
            Err(Failure::new(format!("systemctl {}: {}", arguments.join(" "), text(&done.stderr))))
        }
    }
}
