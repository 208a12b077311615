//! Tells a scheduler of outside events.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::Notify;

/// Has [`Handler::woken`](super::Handler::woken) called, from any task or thread. Several uses may lead to one call.
#[derive(Debug, Clone, Default)]
pub struct Waker(Arc<(Notify, AtomicBool)>);

impl Waker {
    /// Never waits. Put what has happened into a channel first, which the handler then empties.
    pub fn wake(&self) {
        self.0.1.store(true, Ordering::Release);
        self.0.0.notify_one();
    }

    pub(super) async fn used(&self) {
        self.0.0.notified().await;
    }

    /// Whether it was used since the last call.
    pub(crate) fn take_use(&self) -> bool {
        self.0.1.swap(false, Ordering::AcqRel)
    }
}
