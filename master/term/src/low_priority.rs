//! Threads that give way to all others, for rendering.

use std::thread;

use tokio::sync::oneshot;
use tracing::debug;

/// Their nice value relative to the others.
const NICENESS: i32 = 10;

/// Runs long work on a low-priority thread of its own. `None`: the operating system refused a
/// thread.
pub async fn run_at_low_priority<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let (done, result) = oneshot::channel();
    // Boxed, so that the code that starts a thread is compiled once.
    let working: Box<dyn FnOnce() + Send> = Box::new(move || {
        lower_priority();
        // The client may have disconnected.
        let _ = done.send(work());
    });
    thread::Builder::new().name("master-aside".to_owned()).spawn(working).ok()?;
    result.await.ok()
}

/// On Linux each thread has its own priority.
pub fn lower_priority() {
    let this = rustix::thread::gettid();
    if let Err(error) = rustix::process::setpriority_process(Some(this), NICENESS) {
        debug!(%error, "could not lower the priority of rendering");
    }
}
