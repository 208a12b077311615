//! The streams over which custom executors hear their events.
//!
//! The core names a stream by its number. Pushing never waits: an executor that doesn't read is cut off
//! once its queue is full, and may subscribe again. A task for each stream turns events into bytes.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use meros_agent_base::host::Host;
use meros_agent_base::mailbox::Mailbox;
use meros_agent_core::Input;
use meros_agent_core::executors::talk::ToExecutor;
use meros_proto::recordio;
use meros_proto::v1::executor::Event;
use meros_proto::v1::executor::event::Type;
use meros_proto::wire::{self, Encoding};
use meros_runtime::byte_limit::ByteLimit;
use meros_runtime::spawn::spawn;
use meros_runtime::sync::lock;
use tokio::sync::mpsc;
use tokio::time::{Instant, interval_at};
use tracing::warn;

use super::events;

/// Events that may wait for an executor.
const QUEUE: usize = 1 << 14;
/// Bytes of its scheduler's messages that may wait for it: two of the largest.
const MESSAGES: usize = 128 << 20;
/// Encoded events that may wait for the connection.
const ENCODED_AHEAD: usize = 2;
/// Between two signs of life, and before the first (Mesos: 30 minutes).
const HEARTBEAT: Duration = Duration::from_secs(30 * 60);

/// All streams that are open. Clones name the same ones.
#[derive(Debug, Clone, Default)]
pub(crate) struct Streams(Arc<Board>);

#[derive(Debug, Default)]
struct Board {
    last: AtomicU64,
    queues: Mutex<HashMap<u64, Queue>>,
}

#[derive(Debug)]
struct Queue {
    events: mpsc::Sender<ToExecutor>,
    room: ByteLimit,
}

impl Queue {
    /// Whether the event found its place.
    fn push(&self, event: ToExecutor) -> bool {
        let event = match event {
            ToExecutor::Message(data) => self.room.hold(data).map(ToExecutor::Message),
            other => Some(other),
        };
        event.is_some_and(|event| self.events.try_send(event).is_ok())
    }
}

impl Streams {
    /// Opens a stream; its number, and the bytes that are to go to the executor. Once they aren't read
    /// any more, or the core closes it, the core gets an input.
    pub(crate) fn open(
        &self,
        host: Arc<Host>,
        inbox: Mailbox,
        encoding: Encoding,
    ) -> (u64, mpsc::Receiver<Bytes>) {
        let stream = self.0.last.fetch_add(1, Ordering::Relaxed) + 1;
        let (queue, events) = mpsc::channel(QUEUE);
        self.queues().insert(stream, Queue { events: queue, room: ByteLimit::new(MESSAGES) });
        let (body, bytes) = mpsc::channel(ENCODED_AHEAD);
        let streams = self.clone();
        spawn(async move {
            carry(&host, events, &body, encoding).await;
            streams.close(stream);
            // Fails only when the agent stops.
            let _ = inbox.send(Input::ExecutorStreamClosed { stream }).await;
        });
        (stream, bytes)
    }

    /// Sends an event; nothing happens when the stream is gone.
    pub(crate) fn push(&self, stream: u64, event: ToExecutor) {
        let mut queues = self.queues();
        let Some(queue) = queues.get(&stream) else { return };
        if !queue.push(event) {
            // An executor that has just hung up is no cause for a warning.
            if !queue.events.is_closed() {
                warn!(stream, "closed an executor's stream: it does not read");
            }
            queues.remove(&stream);
        }
    }

    /// Ends a stream after what was sent.
    pub(crate) fn close(&self, stream: u64) {
        self.queues().remove(&stream);
    }

    /// Ends all: the agent stops.
    pub(crate) fn close_all(&self) {
        self.queues().clear();
    }

    fn queues(&self) -> MutexGuard<'_, HashMap<u64, Queue>> {
        // A panic elsewhere leaves the map whole: each change is one insert or remove.
        lock(&self.0.queues)
    }
}

/// Writes events until there are no more, or they aren't read any more.
async fn carry(
    host: &Host,
    mut events: mpsc::Receiver<ToExecutor>,
    body: &mpsc::Sender<Bytes>,
    encoding: Encoding,
) {
    let mut heartbeats = interval_at(Instant::now() + HEARTBEAT, HEARTBEAT);
    loop {
        let event: Event = tokio::select! {
            event = events.recv() => match event.map(|event| events::event(host, event)) {
                Some(Ok(event)) => event,
                Some(Err(error)) => {
                    warn!(error = &error as &dyn std::error::Error, "an event could not be written");
                    continue;
                }
                None => return,
            },
            _ = heartbeats.tick() => events::of(Type::Heartbeat),
            () = body.closed() => return,
        };
        let record = recordio::encode_record(&wire::encode(encoding, &event));
        if body.send(record).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_host::host;

    #[tokio::test(start_paused = true)]
    async fn an_executor_hears_a_heartbeat_every_half_hour() {
        let begun = Instant::now();
        let (_queue, events) = mpsc::channel(1);
        let (body, mut bytes) = mpsc::channel(1);
        tokio::spawn(async move { carry(&host(), events, &body, Encoding::Json).await });
        for count in 1..=3 {
            let record = bytes.recv().await.expect("the stream is open");
            assert_eq!(&*record, b"20\n{\"type\":\"HEARTBEAT\"}");
            assert_eq!(begun.elapsed().as_secs(), count * 30 * 60);
        }
    }
}
