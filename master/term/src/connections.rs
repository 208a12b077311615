//! Delivers the core's effects to scheduler streams, agent links and waiting calls, each identified
//! by a number that is assigned here.
//!
//! Delivery never blocks. A queue that is full is closed, logged and counted; its client gets an
//! error, and the task that serves it informs the core.

use std::collections::HashMap;
use std::hash::Hash;
use std::mem;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use meros_master_core::{
    AgentMessage, Answer, Effect, Level, LinkRef, Notice, ReplyTo, SchedulerEvent, StreamRef,
    WatcherRef,
};
use meros_runtime::byte_limit::ByteLimit;
use meros_runtime::spawn::spawn;
use meros_runtime::sync::lock;
use meros_web::Changes;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::metrics::{Counter, Counters};
use crate::watchers::{Watch, Watchers};

/// Events that may wait for a scheduler.
const STREAM_EVENTS_MAX: usize = 1 << 17;

/// Bytes of executor messages that may wait for a scheduler.
const STREAM_MESSAGE_BYTES_MAX: usize = 256 << 20;

/// Messages that may wait for an agent.
const LINK_MESSAGES_MAX: usize = 1 << 14;

/// When all agents are disconnected, this many go first, and the others follow after this time. So
/// the next leader has agents to offer before most of them reconnect.
const DISCONNECTED_FIRST: usize = 16;
const DISCONNECT_DELAY: Duration = Duration::from_millis(100);

/// All connections of a leading master.
pub struct Connections {
    last_number: AtomicU64,
    streams: QueueMap<StreamRef, SchedulerEvent>,
    /// Boxed, because a channel allocates its first few dozen places and there are many links.
    links: QueueMap<LinkRef, Box<AgentMessage>>,
    /// Limits the memory of executor messages that wait for a scheduler.
    message_limits: Mutex<HashMap<StreamRef, ByteLimit>>,
    calls: Mutex<HashMap<ReplyTo, oneshot::Sender<Answer>>>,
    pub watchers: Watchers,
    pub changes: Changes,
    /// Cancelled by [`Self::close_all`].
    pub closed: CancellationToken,
    /// Set to the reason when the core wants the role to stop.
    stop_reason: watch::Sender<Option<String>>,
    counters: Arc<Counters>,
}

impl Connections {
    pub fn new(counters: Arc<Counters>) -> Self {
        Self {
            last_number: AtomicU64::new(0),
            streams: QueueMap::new(STREAM_EVENTS_MAX),
            links: QueueMap::new(LINK_MESSAGES_MAX),
            message_limits: Mutex::default(),
            calls: Mutex::default(),
            watchers: Watchers::default(),
            changes: Changes::default(),
            closed: CancellationToken::new(),
            stop_reason: watch::Sender::default(),
            counters,
        }
    }

    pub fn open_stream(&self) -> (StreamRef, OutgoingQueue<SchedulerEvent>) {
        let stream = StreamRef(self.number());
        lock(&self.message_limits).insert(stream, ByteLimit::new(STREAM_MESSAGE_BYTES_MAX));
        (stream, self.streams.open(stream))
    }

    /// Whether the stream is open.
    pub fn has_stream(&self, stream: StreamRef) -> bool {
        lock(&self.streams.queues).contains_key(&stream)
    }

    pub fn open_link(&self) -> (LinkRef, OutgoingQueue<Box<AgentMessage>>) {
        let link = LinkRef(self.number());
        (link, self.links.open(link))
    }

    /// Registers a call whose answer the core will send.
    pub fn register_call(&self) -> (ReplyTo, oneshot::Receiver<Answer>) {
        let (to, (sender, receiver)) = (ReplyTo(self.number()), oneshot::channel());
        lock(&self.calls).insert(to, sender);
        (to, receiver)
    }

    /// For a call that never reached the core.
    pub fn remove_call(&self, to: ReplyTo) {
        lock(&self.calls).remove(&to);
    }

    /// Registers a watcher. The token is cancelled when the watcher must disconnect.
    pub fn add_watcher(&self) -> (WatcherRef, oneshot::Receiver<Watch>, CancellationToken) {
        let watcher = WatcherRef(self.number());
        let (watch, cut_off) = self.watchers.add(watcher);
        (watcher, watch, cut_off)
    }

    /// Names a watcher of the master itself.
    pub fn own_watcher(&self) -> WatcherRef {
        WatcherRef(self.number())
    }

    pub fn remove_watcher(&self, watcher: WatcherRef) {
        self.watchers.remove(watcher);
    }

    /// Called when the scheduler has disconnected.
    pub fn remove_stream(&self, stream: StreamRef) {
        self.streams.close(stream);
        lock(&self.message_limits).remove(&stream);
    }

    /// Called when the agent has disconnected.
    pub fn remove_link(&self, link: LinkRef) {
        self.links.close(link);
    }

    /// Sends a message that doesn't come from the core.
    pub fn push_to_agent(&self, link: LinkRef, message: AgentMessage) {
        if self.links.push(link, Box::new(message)) == PushResult::Overflown {
            self.counters.add(Counter::LinksOverflown);
            warn!(link = link.0, "dropped an agent's link: too many messages wait for it");
        }
    }

    /// Waits until the core wants the role to stop, and returns the reason.
    pub async fn stop_requested(&self) -> String {
        let mut stop_reason = self.stop_reason.subscribe();
        let reason = stop_reason.wait_for(Option::is_some).await;
        let reason = reason.expect("the sender is ours").clone();
        reason.expect("it was waited for")
    }

    /// Closes all streams and links and drops waiting calls, because the role stops. Agents get no
    /// more messages, though most of them are disconnected a little later.
    pub(crate) fn close_all(&self) {
        self.streams.take_all();
        let mut links = self.links.take_all().into_values();
        links.by_ref().take(DISCONNECTED_FIRST).for_each(drop);
        if links.len() > 0 {
            spawn(async move {
                tokio::time::sleep(DISCONNECT_DELAY).await;
                drop(links);
            });
        }
        lock(&self.calls).clear();
        self.watchers.close_all();
        self.closed.cancel();
    }

    /// Delivers an effect. Never blocks.
    pub fn perform(&self, effect: Effect) {
        if follows_a_change(&effect) {
            self.changes.notify();
        }
        match effect {
            Effect::Reply { to, answer } => {
                if let Some(call) = lock(&self.calls).remove(&to) {
                    // The caller may have disconnected.
                    let _ = call.send(answer);
                }
            }
            Effect::Event { stream, event } => self.push_event(stream, event),
            Effect::CloseStream { stream } => self.streams.close(stream),
            Effect::ToAgent { link, message } => self.push_to_agent(link, message),
            Effect::CloseLink { link } => self.links.close(link),
            Effect::Watching { watcher, snapshot } => self.watchers.start(watcher, snapshot),
            Effect::Changed(change) => self.watchers.publish(change),
            Effect::Notice(notice) => Self::report(&notice),
            Effect::Abort { reason } => {
                self.stop_reason.send_replace(Some(reason));
            }
        }
    }

    fn push_event(&self, stream: StreamRef, event: SchedulerEvent) {
        let pushed = match self.reserve_memory(stream, event) {
            Some(event) => self.streams.push(stream, event),
            None => self.streams.overflow(stream),
        };
        if pushed == PushResult::Overflown {
            self.counters.add(Counter::StreamsOverflown);
            warn!(stream = stream.0, "closed a scheduler's stream: it reads too slowly");
        }
    }

    /// Accounts for the memory of an executor message. Returns `None` if the scheduler's limit is
    /// exceeded.
    fn reserve_memory(&self, stream: StreamRef, event: SchedulerEvent) -> Option<SchedulerEvent> {
        let SchedulerEvent::Message { agent, executor, data } = event else { return Some(event) };
        let data = match lock(&self.message_limits).get(&stream) {
            Some(limit) => limit.hold(data)?,
            // The stream was closed.
            None => data,
        };
        Some(SchedulerEvent::Message { agent, executor, data })
    }

    fn report(notice: &Notice) {
        match notice.level() {
            Level::Info => info!("{notice}"),
            Level::Warn => warn!("{notice}"),
        }
    }

    fn number(&self) -> u64 {
        self.last_number.fetch_add(1, Ordering::Relaxed) + 1
    }
}

/// The receiving end of a stream's or link's queue.
pub struct OutgoingQueue<T> {
    /// Ends when the queue is closed or overflowed.
    pub queue: mpsc::Receiver<T>,
    /// Cancelled when the queue overflowed. The client gets the queued messages, then an error.
    pub overflown: CancellationToken,
}

#[derive(Debug, PartialEq, Eq)]
enum PushResult {
    Queued,
    /// The queue doesn't exist any more.
    Gone,
    /// The queue was full and is now closed.
    Overflown,
}

/// The sending end of a queue, and the token that reports its overflow.
type Queue<T> = (mpsc::Sender<T>, CancellationToken);

struct QueueMap<K, T> {
    capacity: usize,
    queues: Mutex<HashMap<K, Queue<T>>>,
}

impl<K: Eq + Hash, T> QueueMap<K, T> {
    fn new(capacity: usize) -> Self {
        Self { capacity, queues: Mutex::default() }
    }

    fn open(&self, key: K) -> OutgoingQueue<T> {
        let (sender, queue) = mpsc::channel(self.capacity);
        let overflown = CancellationToken::new();
        lock(&self.queues).insert(key, (sender, overflown.clone()));
        OutgoingQueue { queue, overflown }
    }

    fn push(&self, key: K, item: T) -> PushResult {
        let mut queues = lock(&self.queues);
        let Some((queue, overflown)) = queues.get(&key) else { return PushResult::Gone };
        match queue.try_send(item) {
            Ok(()) => PushResult::Queued,
            Err(mpsc::error::TrySendError::Closed(_)) => {
                queues.remove(&key);
                PushResult::Gone
            }
            Err(mpsc::error::TrySendError::Full(_)) => {
                overflown.cancel();
                queues.remove(&key);
                PushResult::Overflown
            }
        }
    }

    /// Closes a queue as if it were full.
    fn overflow(&self, key: K) -> PushResult {
        let Some((_, overflown)) = lock(&self.queues).remove(&key) else { return PushResult::Gone };
        overflown.cancel();
        PushResult::Overflown
    }

    fn close(&self, key: K) {
        lock(&self.queues).remove(&key);
    }

    /// Removes all queues. Each one ends when its returned sender is dropped.
    fn take_all(&self) -> HashMap<K, Queue<T>> {
        mem::take(&mut *lock(&self.queues))
    }
}

/// Whether an effect may stem from something that pages show. Reading a page must not count.
fn follows_a_change(effect: &Effect) -> bool {
    match effect {
        Effect::Reply { answer, .. } => matches!(answer, Answer::Accepted | Answer::Done),
        Effect::Event { event: SchedulerEvent::Heartbeat, .. }
        | Effect::ToAgent { message: AgentMessage::Ping { .. }, .. } => false,
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use meros_proto::ids::{AgentId, ExecutorId};
    use tokio::sync::mpsc::error::TryRecvError;

    use super::*;

    #[tokio::test]
    async fn a_full_queue_is_closed_after_its_items() {
        let queues = QueueMap::new(2);
        let mut outgoing = queues.open(1);
        let pushed: Vec<_> = (0..4).map(|item| queues.push(1, item)).collect();
        assert_eq!(
            pushed,
            [PushResult::Queued, PushResult::Queued, PushResult::Overflown, PushResult::Gone]
        );
        assert!(outgoing.overflown.is_cancelled());
        assert_eq!(outgoing.queue.recv().await, Some(0));
        assert_eq!(outgoing.queue.recv().await, Some(1));
        assert_eq!(outgoing.queue.recv().await, None);
    }

    #[tokio::test]
    async fn too_many_unread_message_bytes_close_a_stream() {
        let connections = Connections::new(Arc::new(Counters::default()));
        let message = |megabytes: usize| SchedulerEvent::Message {
            agent: AgentId::parse("a").expect("an id"),
            executor: ExecutorId::parse("e").expect("an id"),
            data: vec![0; megabytes << 20].into(),
        };
        let (stream, mut outgoing) = connections.open_stream();
        for _ in 0..3 {
            connections.push_event(stream, message(150));
            assert!(outgoing.queue.recv().await.is_some(), "reading frees the queue");
        }
        connections.push_event(stream, message(150));
        connections.push_event(stream, message(150));
        assert!(outgoing.overflown.is_cancelled());
        assert!(outgoing.queue.recv().await.is_some());
        assert!(outgoing.queue.recv().await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_few_agents_are_disconnected_before_the_others() {
        let connections = Connections::new(Arc::new(Counters::default()));
        let mut links: Vec<_> =
            (0..DISCONNECTED_FIRST + 10).map(|_| connections.open_link()).collect();
        connections.close_all();
        let mut ended = || {
            let next = links.iter_mut().map(|(_, outgoing)| outgoing.queue.try_recv());
            next.filter(|next| matches!(next, Err(TryRecvError::Disconnected))).count()
        };
        assert_eq!(ended(), DISCONNECTED_FIRST);
        let refused = || AgentMessage::Refused { reason: String::new(), fatal: false };
        (0..=DISCONNECTED_FIRST as u64 + 10)
            .for_each(|link| connections.push_to_agent(LinkRef(link), refused()));
        tokio::time::sleep(DISCONNECT_DELAY * 2).await;
        assert_eq!(
            ended(),
            DISCONNECTED_FIRST + 10,
            "nothing more was sent to those that were still there"
        );
    }

    #[tokio::test]
    async fn a_closed_queue_ends_without_an_overflow_and_accepts_nothing() {
        let queues = QueueMap::new(2);
        let mut outgoing = queues.open(1);
        assert_eq!(queues.push(1, "last"), PushResult::Queued);
        queues.close(1);
        assert_eq!(queues.push(1, "late"), PushResult::Gone);
        assert_eq!(outgoing.queue.recv().await, Some("last"));
        assert_eq!(outgoing.queue.recv().await, None);
        assert!(!outgoing.overflown.is_cancelled());
    }
}
