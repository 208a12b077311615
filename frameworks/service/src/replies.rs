//! Matches a core's answers with the requests that wait for them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use meros_runtime::inbox::Refused;
use meros_service_core::ReplyTo;
use tokio::sync::oneshot;

struct Waiting<A> {
    next: u64,
    /// `None` after the core has stopped.
    callers: Option<BTreeMap<ReplyTo, oneshot::Sender<A>>>,
}

/// The handlers' side: waits for answers of type `A`.
pub struct PendingReplies<A>(Arc<Mutex<Waiting<A>>>);

/// The core's side. Dropping it fails all requests, present and future.
pub struct Responder<A>(PendingReplies<A>);

impl<A> PendingReplies<A> {
    /// Makes both sides.
    pub fn new() -> (Self, Responder<A>) {
        let waiting = Arc::new(Mutex::new(Waiting { next: 0, callers: Some(BTreeMap::new()) }));
        (Self(Arc::clone(&waiting)), Responder(Self(waiting)))
    }

    /// Lets `send` pass a request to the core, and waits for its answer.
    ///
    /// # Errors
    /// When the core takes no more inputs, or stops before it answers.
    pub async fn ask(
        &self,
        send: impl FnOnce(ReplyTo) -> Result<(), Refused>,
    ) -> Result<A, Refused> {
        let (caller, answer) = oneshot::channel();
        let to = {
            let mut waiting = self.lock();
            let to = ReplyTo(waiting.next);
            waiting.next += 1;
            waiting.callers.as_mut().ok_or(Refused::Stopped)?.insert(to, caller);
            to
        };
        send(to).inspect_err(|_| drop(self.remove(to)))?;
        answer.await.map_err(|_| Refused::Stopped)
    }

    fn remove(&self, to: ReplyTo) -> Option<oneshot::Sender<A>> {
        self.lock().callers.as_mut()?.remove(&to)
    }

    /// The map is whole even if a thread died while it held the lock: each change is one step.
    fn lock(&self) -> MutexGuard<'_, Waiting<A>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<A> Responder<A> {
    /// Hands `answer` to the request `to`. A caller that went away is no error.
    pub fn answer(&self, to: ReplyTo, answer: A) {
        if let Some(caller) = self.0.remove(to) {
            let _ = caller.send(answer);
        }
    }
}

impl<A> Drop for Responder<A> {
    fn drop(&mut self) {
        self.0.lock().callers = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn requests_fail_instead_of_waiting_for_a_stopped_core() {
        let (replies, responder) = PendingReplies::new();
        let answered = replies.ask(|to| {
            responder.answer(to, 7);
            Ok(())
        });
        assert_eq!(answered.await, Ok(7));
        let interrupted = replies.ask(|_| {
            drop(responder);
            Ok(())
        });
        assert_eq!(interrupted.await, Err(Refused::Stopped));
        assert_eq!(replies.ask(|_| Ok(())).await, Err(Refused::Stopped));
    }
}
