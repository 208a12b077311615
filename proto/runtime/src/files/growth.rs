//! Waits until a file grows, for clients that follow a task's output.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::time::Duration;

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use tokio::net::unix::pipe::Receiver;
use tokio::sync::Semaphore;

pub const WAIT_MAX: Duration = Duration::from_secs(15);

/// Each takes one of the user's 128 inotify instances, which tasks need too.
static WAITERS: Semaphore = Semaphore::const_new(32);

/// Returns when `file` no longer has `size` bytes, or after [`WAIT_MAX`]. Returns at once if it can't
/// be watched, so clients must pause after an empty response.
pub async fn wait(file: &File, size: u64) {
    if let Ok(_permit) = WAITERS.try_acquire() {
        // In each case the caller reads what is there.
        let _ = tokio::time::timeout(WAIT_MAX, modified(file, size)).await;
    }
}

async fn modified(file: &File, size: u64) -> io::Result<()> {
    if file.metadata()?.len() != size {
        return Ok(());
    }
    let events = Receiver::from_owned_fd_unchecked(inotify::init(
        CreateFlags::CLOEXEC | CreateFlags::NONBLOCK,
    )?)?;
    // By descriptor, because the task can replace any part of the path.
    inotify::add_watch(&events, format!("/proc/self/fd/{}", file.as_raw_fd()), WatchFlags::MODIFY)?;
    if file.metadata()?.len() == size {
        events.readable().await?;
    }
    // Closing an instance blocks for milliseconds.
    tokio::task::spawn_blocking(move || drop(events));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_write_ends_the_wait() {
        let file = tempfile::tempfile().expect("a file");
        let mut waiting = Box::pin(wait(&file, 0));
        assert!(tokio::time::timeout(Duration::from_millis(50), &mut waiting).await.is_err());
        io::Write::write_all(&mut &file, b"x").expect("room");
        assert!(tokio::time::timeout(WAIT_MAX / 2, waiting).await.is_ok());
    }
}
