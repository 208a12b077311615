//! The program of `meros proxy -- COMMAND`. The proxy outlives it, so that a framework can tear itself down.

use std::os::unix::process::ExitStatusExt;

use meros_cli_shared::failure::Failure;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::signal::unix::{self, SignalKind, signal};

/// As in shells.
const EXIT_NOT_STARTED: u8 = 127;

pub(super) struct Program {
    child: Child,
    terminations: unix::Signal,
}

/// `None` without a command.
pub(super) fn start(
    command: &[String],
    variables: &[(&str, String)],
) -> Result<Option<Program>, Failure> {
    let [name, arguments @ ..] = command else { return Ok(None) };
    let failed = |error| Failure::new(format!("start {name}: {error}")).exit_code(EXIT_NOT_STARTED);
    // The terminal sends this one to the program too. Its handler stays when the stream is dropped.
    drop(signal(SignalKind::interrupt()).map_err(failed)?);
    let terminations = signal(SignalKind::terminate()).map_err(failed)?;
    let child = Command::new(name).args(arguments).envs(variables.iter().cloned()).spawn();
    Ok(Some(Program { child: child.map_err(failed)?, terminations }))
}

impl Program {
    /// Ends this process with the program's exit code, and adds nothing to its output.
    pub(super) async fn wait(mut self) -> Result<(), Failure> {
        loop {
            tokio::select! {
                status = self.child.wait() => {
                    let status = status.map_err(|error| Failure::new(format!("wait for the program: {error}")))?;
                    std::process::exit(status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or_default()));
                }
                _ = self.terminations.recv() => {
                    if let Some(pid) = self.child.id().and_then(|it| Pid::from_raw(it.cast_signed())) {
                        // It may have ended meanwhile.
                        let _ = kill_process(pid, Signal::TERM);
                    }
                }
            }
        }
    }
}
