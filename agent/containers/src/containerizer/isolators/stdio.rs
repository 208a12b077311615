//! Terminals and standard input.
//!
//! A terminal hangs up when its master is closed, and blocks when that isn't read. So a task with a terminal
//! costs one `cat` outside the container, which copies to `stdout` and outlives agent and launcher.

use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use meros_launcher::pidfd;
use meros_launcher::setup::{MountSource, SetupStep};
use meros_plugin_api::container_runtime::TerminalSize;
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags};
use rustix::process::Signal;
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};

use super::isolator::{Container, Isolator, Plan, c_text};
use crate::containerizer::spec::Nesting;
use crate::containerizer::state::State;

const RELAY_PATIENCE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Stdio;

impl Isolator for Stdio {
    fn prepares_exec(&self) -> bool {
        true
    }

    fn prepare(&self, container: &Container<'_>, plan: &mut Plan) -> Result<(), String> {
        let both_ways = OFlags::RDWR.bits();
        if let Nesting::Exec { command, stdio, .. } = &container.spec.nesting {
            plan.setup.stdio.clone_from(stdio);
            plan.restrictions.extend(command.terminal.map(|_| SetupStep::TakeTerminal));
        } else if let Some(size) = container.request.terminal {
            let terminal = start_relay(container, plan, size)
                .map_err(|error| format!("create a terminal: {error}"))?;
            if let (true, Ok(name)) =
                (plan.state.has_image, rustix::termios::ttyname(&terminal, Vec::new()))
            {
                plan.mount(MountSource::Own(name), c"/dev/console");
            }
            let path = plan.pass(terminal);
            plan.setup.stdio.fill(Some((path, both_ways)));
            plan.restrictions.push(SetupStep::TakeTerminal);
        } else if container.request.interactive {
            let pipe = plan.state.stdin.insert(container.directory.join("stdin"));
            let created = fs::create_dir_all(container.directory)
                .and_then(|()| Ok(rustix::fs::mkfifoat(CWD, &*pipe, Mode::from(0o600))?));
            created.map_err(|error| format!("create standard input: {error}"))?;
            // As a writer of its own input, the task sees no end when a client leaves.
            plan.setup.stdio[0] = Some((c_text(pipe)?, both_ways));
        }
        // Programs open them again as `/dev/stdout`.
        if let Some((uid, gid)) = container.user.owner() {
            for (path, _) in plan.setup.stdio.iter().flatten() {
                std::os::unix::fs::chown(&*path.to_string_lossy(), Some(uid), Some(gid))
                    .map_err(|error| format!("hand over its input and output: {error}"))?;
            }
        }
        Ok(())
    }

    fn release(&self, state: &State) {
        if let Some((pid, identity)) = state.terminal_relay
            && let Ok(Some(relay)) = pidfd::open_same(pid, identity)
        {
            // It ends when it has copied the rest. Without an identity, the number may be another process's by now.
            if !pidfd::wait(relay.as_fd(), RELAY_PATIENCE) && identity != 0 {
                pidfd::signal(relay.as_fd(), Signal::KILL);
                pidfd::wait(relay.as_fd(), RELAY_PATIENCE);
            }
            pidfd::fate(relay.as_fd(), pid);
        }
    }
}

fn start_relay(
    container: &Container<'_>,
    plan: &mut Plan,
    size: TerminalSize,
) -> io::Result<OwnedFd> {
    let (master, terminal) = open_terminal(None, size)?;
    let flags = OFlags::WRONLY
        | OFlags::APPEND
        | OFlags::CREATE
        | OFlags::NOFOLLOW
        | OFlags::NONBLOCK
        | OFlags::CLOEXEC;
    let log = |name| rustix::fs::open(container.spec.sandbox.join(name), flags, Mode::from(0o644));
    log("stderr")?;
    let relay = Command::new("cat")
        .env_clear()
        .current_dir("/")
        .process_group(0)
        .stdin(master)
        .stdout(log("stdout")?)
        .stderr(std::process::Stdio::null())
        .spawn()?;
    let pid = relay.id().cast_signed();
    plan.state.terminal_relay = Some((pid, pidfd::identity(pidfd::open(pid)?.as_fd())));
    Ok(terminal)
}

/// Returns the master and the terminal. With a container's `root`, the terminal has a name in there.
pub(crate) fn open_terminal(
    root: Option<&Path>,
    size: TerminalSize,
) -> io::Result<(OwnedFd, OwnedFd)> {
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let master = match root {
        Some(root) => rustix::fs::openat2(
            fs::File::open(root)?,
            "dev/pts/ptmx",
            flags.into(),
            Mode::empty(),
            ResolveFlags::NO_SYMLINKS,
        )?,
        None => rustix::pty::openpt(flags)?,
    };
    unlockpt(&master)?;
    resize_terminal(&master, size)?;
    let terminal = ioctl_tiocgptpeer(&master, flags)?;
    Ok((master, terminal))
}

pub(crate) fn resize_terminal(master: impl AsFd, size: TerminalSize) -> io::Result<()> {
    Ok(tcsetwinsize(
        master,
        Winsize { ws_row: size.rows, ws_col: size.columns, ws_xpixel: 0, ws_ypixel: 0 },
    )?)
}
