//! Lets a build remove its job and secrets when its command is told to end.

use std::future::pending;
use std::io::{IsTerminal, stderr};
use std::sync::Mutex;

use meros_cli_shared::failure::Failure;
use meros_runtime::spawn::spawn;
use meros_runtime::sync::lock;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinHandle;

/// A signal's handler can't be removed. So after a build, this task ends the process in the signal's place.
static ENDING: Mutex<Option<JoinHandle<()>>> = Mutex::new(None);

/// `work` deals with Ctrl-C itself.
pub(super) async fn unless_ended<T>(
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    lock(&ENDING).take().inspect(JoinHandle::abort);
    let result = tokio::select! {
        result = work => result,
        code = ended() => Err(Failure::new("the build was stopped").exit_code(code)),
    };
    *lock(&ENDING) = Some(spawn(async {
        let code = tokio::select! {
            code = ended() => code,
            () = received(SignalKind::interrupt()) => 130,
        };
        std::process::exit(code.into())
    }));
    result
}

/// Returns the exit code. Without a terminal, the command may run under `nohup`.
async fn ended() -> u8 {
    tokio::select! {
        () = received(SignalKind::terminate()) => 143,
        () = received(SignalKind::hangup()), if stderr().is_terminal() => 129,
    }
}

async fn received(kind: SignalKind) {
    match signal(kind) {
        Ok(mut signals) => drop(signals.recv().await),
        Err(_) => pending().await,
    }
}
