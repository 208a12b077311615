//! Acknowledges status updates once they were handled.
//!
//! The agent repeats an update until it is acknowledged, even if the framework has crashed. So the
//! framework must store an update's consequences before it acknowledges it.

use std::collections::{HashSet, VecDeque};
use std::future::Future;

use bytes::Bytes;
use meros_proto::v1;
use tracing::debug;

use crate::driver::{Ack, Calls, SendError, Update};

/// The number of recent updates to remember.
const REMEMBERED: usize = 4_096;

/// Calls a handler for each update and acknowledges those that it handled.
#[derive(Debug)]
pub struct Updates {
    calls: Calls,
    /// Recently handled updates. If one is repeated, its acknowledgement was lost.
    order: VecDeque<Bytes>,
    handled: HashSet<Bytes>,
    /// Those that didn't fit into the driver's queue. A task's next update waits for its last, so each has one at most,
    /// and its repetitions.
    unsent: VecDeque<Ack>,
}

impl Updates {
    /// Sends acknowledgements through `calls`.
    pub fn new(calls: Calls) -> Self {
        Self { calls, order: VecDeque::new(), handled: HashSet::new(), unsent: VecDeque::new() }
    }

    /// Passes `update` to `handler` and acknowledges it if that returned `Ok`. An update that was
    /// handled before is only acknowledged again. One without a UUID is never acknowledged.
    ///
    /// # Errors
    /// Those of the handler. The update isn't acknowledged and will be repeated.
    pub async fn settle<E, F: Future<Output = Result<(), E>>>(
        &mut self,
        update: Update,
        handler: impl FnOnce(v1::TaskStatus) -> F,
    ) -> Result<(), E> {
        let Some(ack) = update.ack else { return handler(update.status).await };
        if let Some(uuid) = update.status.uuid.clone()
            && !self.handled.contains(&uuid)
        {
            handler(update.status).await?;
            self.remember(uuid);
        }
        self.unsent.push_back(ack);
        self.send_waiting();
        Ok(())
    }

    /// Returns whether acknowledgements still wait for room in the driver's queue. Call it again soon then, or their
    /// agents repeat the updates after 10 seconds.
    pub fn send_waiting(&mut self) -> bool {
        while let Some(ack) = self.unsent.front() {
            match self.calls.acknowledge(ack.duplicate()) {
                Ok(()) => {}
                Err(SendError::Full) => return true,
                Err(error) => {
                    debug!(%error, "could not send an acknowledgement; the master will repeat the update");
                }
            }
            self.unsent.pop_front();
        }
        false
    }

    fn remember(&mut self, uuid: Bytes) {
        if self.order.len() == REMEMBERED
            && let Some(oldest) = self.order.pop_front()
        {
            self.handled.remove(&oldest);
        }
        self.order.push_back(uuid.clone());
        self.handled.insert(uuid);
    }
}
