//! Waits for the end of a process without holding a thread: the agent's side of [`pidfd`](meros_launcher::pidfd).

use std::{
    io,
    os::fd::{AsFd, BorrowedFd, OwnedFd},
};

use tokio::io::unix::AsyncFd;

/// A process that is watched.
#[derive(Debug)]
pub struct EndWatch(AsyncFd<OwnedFd>);

impl EndWatch {
    /// Call it in an async runtime.
    pub fn new(process: OwnedFd) -> io::Result<Self> {
        register(process).map(Self)
    }

    /// Waits for the end. Cancel-safe, and may be called again.
    ///
    /// # Errors
    /// When the runtime is ending.
    pub async fn ended(&self) -> io::Result<()> {
        self.0.readable().await.map(|mut ready| ready.retain_ready())
    }
}

impl AsFd for EndWatch {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.get_ref().as_fd()
    }
}

/// Makes a descriptor usable in async code.
#[expect(unsafe_code, reason = "tokio can't know that a descriptor stays open")]
pub fn register(descriptor: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: an `OwnedFd` keeps its number until it is dropped, and the result owns it.
    Ok(unsafe { AsyncFd::register(descriptor) }?)
}
