//! Sends changes of the cluster to all watchers: event streams of the operator API, and the endpoint table.
//!
//! All watchers share one ring buffer, so the core never waits for a slow client. A client that
//! falls behind misses changes, which ends its stream. The first reader that needs a change in an
//! encoding encodes it for all others. A watcher of the master itself can have a longer queue of its own.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;
use meros_master_core::{Change, Snapshot, WatcherRef};
use meros_proto::wire::Encoding;
use meros_runtime::sync::lock;
use tokio::sync::{broadcast, mpsc, oneshot};
use tokio_util::sync::CancellationToken;

/// How many changes a watcher may be behind.
const LAG_MAX: usize = 1 << 15;

/// The maximum number of watchers. One more disconnects the oldest (Mesos: 1000 subscribers).
const WATCHERS_MAX: usize = 1_000;

#[derive(Default)]
pub struct Watchers(Mutex<WatcherState>);

#[derive(Default)]
struct WatcherState {
    /// Watchers that wait for their snapshot.
    awaiting_snapshot: HashMap<WatcherRef, oneshot::Sender<Watch>>,
    /// In order of registration. Cancelled to disconnect a watcher.
    cut_off: BTreeMap<WatcherRef, CancellationToken>,
    /// `None` if nobody watches.
    changes: Option<broadcast::Sender<Arc<ChangeEvent>>>,
    /// The queues of watchers that wait for their snapshot, and of those that have it.
    waiting_queues: HashMap<WatcherRef, ChangeQueue>,
    queues: Vec<ChangeQueue>,
    /// The master itself watches, from then on.
    has_own: bool,
    is_closed: bool,
}

type ChangeQueue = mpsc::Sender<Arc<ChangeEvent>>;

/// What a watcher receives.
pub struct Watch {
    /// The state when it subscribed.
    pub snapshot: Arc<Snapshot>,
    /// Every later change.
    pub changes: broadcast::Receiver<Arc<ChangeEvent>>,
}

/// A change with its encoded events, each encoded at most once.
#[derive(Debug)]
pub struct ChangeEvent {
    pub change: Change,
    json: OnceLock<Bytes>,
    protobuf: OnceLock<Bytes>,
}

impl ChangeEvent {
    pub fn new(change: Change) -> Self {
        Self { change, json: OnceLock::new(), protobuf: OnceLock::new() }
    }

    /// The event as a RecordIO record, unfiltered. Only the first caller has to `encode` it.
    pub fn record(&self, encoding: Encoding, encode: impl FnOnce() -> Bytes) -> Bytes {
        let made = match encoding {
            Encoding::Json => &self.json,
            Encoding::Protobuf => &self.protobuf,
        };
        made.get_or_init(encode).clone()
    }
}

impl Watchers {
    /// Registers a watcher. The token is cancelled when it has to disconnect to make room for
    /// another.
    pub fn add(&self, watcher: WatcherRef) -> (oneshot::Receiver<Watch>, CancellationToken) {
        let (sender, watch) = oneshot::channel();
        let token = CancellationToken::new();
        let mut all = lock(&self.0);
        if all.is_closed {
            return (watch, token);
        }
        all.awaiting_snapshot.insert(watcher, sender);
        all.cut_off.insert(watcher, token.clone());
        if all.cut_off.len() > WATCHERS_MAX
            && let Some((oldest, cut_off)) = all.cut_off.pop_first()
        {
            all.awaiting_snapshot.remove(&oldest);
            cut_off.cancel();
        }
        (watch, token)
    }

    /// Registers a watcher of the master itself, which is neither counted nor disconnected.
    pub fn add_own(&self, watcher: WatcherRef) -> oneshot::Receiver<Watch> {
        let (sender, watch) = oneshot::channel();
        let mut all = lock(&self.0);
        if !all.is_closed {
            all.has_own = true;
            all.awaiting_snapshot.insert(watcher, sender);
        }
        watch
    }

    /// The same for one that must miss nothing: `queue` gets each change after the snapshot, and is dropped when it is full.
    pub fn add_queued(&self, watcher: WatcherRef, queue: ChangeQueue) -> oneshot::Receiver<Watch> {
        lock(&self.0).waiting_queues.insert(watcher, queue);
        self.add_own(watcher)
    }

    pub fn count(&self) -> usize {
        lock(&self.0).cut_off.len()
    }

    pub fn remove(&self, watcher: WatcherRef) {
        let mut all = lock(&self.0);
        all.awaiting_snapshot.remove(&watcher);
        all.cut_off.remove(&watcher);
        if all.cut_off.is_empty() && !all.has_own {
            all.changes = None;
        }
    }

    /// Sends a watcher its snapshot. It receives every change from now on.
    pub fn start(&self, watcher: WatcherRef, snapshot: Arc<Snapshot>) {
        let mut all = lock(&self.0);
        let Some(waiting) = all.awaiting_snapshot.remove(&watcher) else { return };
        let queue = all.waiting_queues.remove(&watcher);
        all.queues.extend(queue);
        let changes = all.changes.get_or_insert_with(|| broadcast::Sender::new(LAG_MAX));
        let changes = changes.subscribe();
        // The client may have disconnected.
        let _ = waiting.send(Watch { snapshot, changes });
    }

    /// Sends a change to all watchers.
    pub fn publish(&self, change: Change) {
        let WatcherState { changes: Some(changes), queues, .. } = &mut *lock(&self.0) else {
            return;
        };
        let event = Arc::new(ChangeEvent::new(change));
        queues.retain(|queue| queue.try_send(Arc::clone(&event)).is_ok());
        // Fails only if there are no receivers.
        let _ = changes.send(event);
    }

    /// Ends all streams, because the role stops.
    pub(crate) fn close_all(&self) {
        *lock(&self.0) = WatcherState { is_closed: true, ..WatcherState::default() };
    }
}

#[cfg(test)]
mod tests {
    use meros_master_core::{Counters, UnmetDemand};
    use meros_proto::time::Timestamp;
    use tokio::sync::mpsc::error::TryRecvError;

    use super::*;

    fn empty_cluster() -> Arc<Snapshot> {
        Arc::new(Snapshot {
            master: "master".parse().unwrap(),
            started: Timestamp::default(),
            taken: Timestamp::default(),
            frameworks: Vec::new(),
            completed_frameworks: Vec::new(),
            agents: Vec::new(),
            recovered_agents: Vec::new(),
            unreachable_agents: Vec::new(),
            remaining_tasks: BTreeMap::new(),
            roles: Vec::new(),
            inverse_offers: BTreeMap::new(),
            operations: Vec::new(),
            unmet_demand: UnmetDemand::default(),
            frameworks_with_demand: Default::default(),
            counters: Counters::default(),
        })
    }

    #[test]
    fn a_queue_gets_each_change_after_its_snapshot_and_ends_when_it_is_full() {
        let watchers = Watchers::default();
        let remove = |name: &str| watchers.publish(Change::AgentRemoved(name.parse().unwrap()));
        let _other = watchers.add(WatcherRef(1));
        watchers.start(WatcherRef(1), empty_cluster());
        let room = 2 * LAG_MAX;
        let (queue, mut changes) = mpsc::channel(room);
        let _watch = watchers.add_queued(WatcherRef(2), queue);
        remove("before");
        watchers.start(WatcherRef(2), empty_cluster());
        (0..=room).for_each(|number| remove(&number.to_string()));

        for number in 0..room {
            let event = changes.try_recv().unwrap();
            let Change::AgentRemoved(agent) = &event.change else { panic!("{event:?}") };
            assert_eq!(agent.as_str(), number.to_string());
        }
        remove("after a gap");
        assert_eq!(changes.try_recv().err(), Some(TryRecvError::Disconnected));
    }

    #[test]
    fn one_watcher_too_many_disconnects_the_oldest() {
        let watchers = Watchers::default();
        let count = WATCHERS_MAX as u64 + 1;
        let all: Vec<_> = (1..=count).map(|number| watchers.add(WatcherRef(number))).collect();
        let cut_off: Vec<_> = all.iter().map(|(_, token)| token.is_cancelled()).collect();
        assert!(cut_off[0] && !cut_off[1..].contains(&true));
        watchers.remove(WatcherRef(2));
        let (_, token) = watchers.add(WatcherRef(count + 1));
        assert!(!token.is_cancelled() && !all[2].1.is_cancelled(), "one had left");
    }
}
