//! Turns signals into cancellation tokens: the first SIGTERM or Ctrl-C stops the process gracefully, a later second
//! one at once. SIGUSR1 makes an agent leave its cluster permanently.

use std::io;
use std::time::Duration;

use meros_cli::errln;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The exit code of a process that SIGINT ended, as shells report it.
const EXIT_INTERRUPTED: i32 = 130;

/// Signals within this time count as one: the SIGINT of a terminal's Ctrl-C and the SIGTERM of a supervisor often
/// arrive together.
const ONE_SIGNAL: Duration = Duration::from_secs(1);

/// A token that the first SIGTERM or SIGINT cancels.
///
/// # Errors
/// The signal handler can't be installed.
pub(crate) fn shutdown() -> io::Result<CancellationToken> {
    let token = CancellationToken::new();
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let cancelled = token.clone();
    tokio::spawn(async move {
        let mut first = None;
        loop {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
            if first.get_or_insert_with(Instant::now).elapsed() > ONE_SIGNAL {
                errln!("stopping at once");
                std::process::exit(EXIT_INTERRUPTED);
            }
            cancelled.cancel();
        }
    });
    Ok(token)
}

/// A token that the first SIGUSR1 cancels.
///
/// # Errors
/// The signal handler can't be installed.
pub(crate) fn leave() -> io::Result<CancellationToken> {
    let token = CancellationToken::new();
    let mut user1 = signal(SignalKind::user_defined1())?;
    let cancelled = token.clone();
    tokio::spawn(async move {
        user1.recv().await;
        cancelled.cancel();
        // The handler must stay, since without it a second SIGUSR1 would end the process.
        while user1.recv().await.is_some() {}
    });
    Ok(token)
}
