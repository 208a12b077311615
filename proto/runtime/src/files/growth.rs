//! Waits until a task's output grows, for clients that follow it.
//!
//! A user has 128 inotify instances, which tasks need too. So all [`Watch`]es of a process share one, and a thread
//! that reads it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use tokio::sync::watch;

use crate::task_output::STREAMS;

pub const WAIT_MAX: Duration = Duration::from_secs(15);

/// Each takes one of the user's inotify watches.
const WATCHED_MAX: usize = 4_096;
/// After each batch of events, so that the kernel merges those of a task that writes all the time.
const GATHER: Duration = Duration::from_millis(20);

static WATCHED: Mutex<Watched> = Mutex::new(Watched { instance: None, senders: BTreeMap::new() });

struct Watched {
    instance: Option<Arc<OwnedFd>>,
    /// By watch descriptor.
    senders: BTreeMap<i32, watch::Sender<()>>,
}

/// Reports writes to a file, or to `stdout` and `stderr` in a directory.
#[derive(Debug)]
pub struct Watch {
    descriptor: i32,
    /// `None` while it is dropped.
    changes: Option<watch::Receiver<()>>,
}

impl Watch {
    /// # Errors
    /// Too many files are watched, here or by the whole user.
    pub fn of(file: &File) -> io::Result<Self> {
        let mut watched = lock();
        if watched.senders.len() >= WATCHED_MAX {
            return Err(io::Error::other(format!("{WATCHED_MAX} outputs are followed already")));
        }
        let instance = match &watched.instance {
            Some(instance) => instance,
            None => watched.instance.insert(start()?),
        };
        // By descriptor, because the task can replace any part of the path.
        let path = format!("/proc/self/fd/{}", file.as_raw_fd());
        let descriptor = inotify::add_watch(instance, path, WatchFlags::MODIFY)?;
        let changes = Some(watched.senders.entry(descriptor).or_default().subscribe());
        Ok(Self { descriptor, changes })
    }

    /// Returns once there was a write since the last call. Cancel-safe.
    pub async fn changed(&mut self) {
        if let Some(changes) = &mut self.changes {
            // The sender outlives its receivers.
            let _ = changes.changed().await;
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let Watched { instance, senders } = &mut *lock();
        self.changes = None;
        if senders.get(&self.descriptor).is_some_and(watch::Sender::is_closed) {
            senders.remove(&self.descriptor);
            // It fails if the file is gone.
            let _ = instance.as_ref().map(|it| inotify::remove_watch(it, self.descriptor));
        }
    }
}

/// Returns when `file` no longer has `size` bytes, or after [`WAIT_MAX`]. Returns at once if it can't
/// be watched, so clients must pause after an empty response.
pub async fn wait(file: &File, size: u64) {
    if let Ok(mut watch) = Watch::of(file)
        && file.metadata().is_ok_and(|it| it.len() == size)
    {
        // In each case the caller reads what is there.
        let _ = tokio::time::timeout(WAIT_MAX, watch.changed()).await;
    }
}

fn start() -> io::Result<Arc<OwnedFd>> {
    let instance = Arc::new(inotify::init(CreateFlags::CLOEXEC)?);
    let shared = Arc::clone(&instance);
    std::thread::Builder::new().name("growth".to_owned()).spawn(move || dispatch(&shared))?;
    Ok(instance)
}

fn dispatch(instance: &OwnedFd) {
    let mut buffer = vec![MaybeUninit::uninit(); 64 << 10];
    let mut events = inotify::Reader::new(instance, &mut buffer);
    let is_output = |name: &[u8]| STREAMS.iter().any(|it| it.as_bytes() == name);
    loop {
        match events.next() {
            Ok(event) if event.events().contains(ReadFlags::QUEUE_OVERFLOW) => {
                lock().senders.values().for_each(|sender| sender.send_replace(()));
            }
            Ok(event) if event.file_name().is_none_or(|name| is_output(name.to_bytes())) => {
                lock().senders.get(&event.wd()).inspect(|sender| sender.send_replace(()));
            }
            // Another file, or a signal.
            _ => {}
        }
        if events.is_buffer_empty() {
            std::thread::sleep(GATHER);
        }
    }
}

fn lock() -> MutexGuard<'static, Watched> {
    WATCHED.lock().unwrap_or_else(PoisonError::into_inner)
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

    #[tokio::test]
    async fn a_directory_is_watched_for_output_until_its_last_watch_is_dropped() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let sandbox = File::open(dir.path()).expect("it exists");
        let [first, mut second] = [(); 2].map(|()| Watch::of(&sandbox).expect("room"));
        drop(first);
        std::fs::write(dir.path().join("data"), "x").expect("room");
        assert!(tokio::time::timeout(GATHER * 3, second.changed()).await.is_err());
        std::fs::write(dir.path().join("stderr"), "x").expect("room");
        assert!(tokio::time::timeout(WAIT_MAX * 4, second.changed()).await.is_ok());
        let descriptor = second.descriptor;
        drop(second);
        assert!(!lock().senders.contains_key(&descriptor));
    }
}
