//! The task that owns a master's endpoint table, and the handle to it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use meros_proto::services::{Filter, WatchRequest};
use meros_runtime::spawn::spawn_blocking;
use meros_services::Entry;
use meros_services::liveness::{Brake, Report};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::heartbeats::Arrivals;
use super::hub_state::{HubState, Order};
use super::subscribers::{Delivery, Subscriber, SubscriberId};

/// The longest that agents' heartbeats wait for the hub. It is shorter than the turns of its own heartbeats.
const TURN_MAX: Duration = Duration::from_millis(250);
/// The pause after a batch, for each message in it: 200 ms with 10,000 subscribers. Changes that
/// arrive meanwhile are coalesced.
const PAUSE_PER_MESSAGE: Duration = Duration::from_micros(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);
const ORDERS_MAX: usize = 4_096;
/// Updates that may wait for a subscriber in this process.
const OWN_QUEUE_MAX: usize = 1_024;

#[derive(Clone)]
pub struct Hub {
    orders: mpsc::Sender<Order>,
    /// Cancelled by the first reader. Until then a leader derives nothing.
    pub(super) wanted: CancellationToken,
    pub(super) arrivals: Arrivals,
    /// Changes when this master, as the leader, has derived a whole table.
    pub(super) derived: watch::Sender<()>,
    last_id: Arc<AtomicU64>,
}

impl Hub {
    /// The hub serves until the future is dropped, which ends all streams.
    pub fn new() -> (Self, impl Future<Output = ()>) {
        let (orders, inbox) = mpsc::channel(ORDERS_MAX);
        let arrivals = Arrivals::default();
        let (wanted, derived, last_id) = Default::default();
        (
            Self { orders, wanted, arrivals: arrivals.clone(), derived, last_id },
            run(inbox, arrivals),
        )
    }

    /// All endpoints; `None` while this master has no current table.
    pub async fn list(&self) -> Option<Vec<Arc<Entry>>> {
        self.wanted.cancel();
        let (reply, entries) = oneshot::channel();
        self.send(Order::List(reply)).await;
        entries.await.ok()
    }

    /// The latest heartbeats of all agents; none unless this master leads.
    pub async fn reports(&self) -> Vec<Report> {
        let (reply, reports) = oneshot::channel();
        self.send(Order::Reports(reply)).await;
        reports.await.unwrap_or_default()
    }

    /// Set while so many agents are silent that no host is presumed dead.
    pub async fn brake(&self) -> Option<Brake> {
        let (reply, brake) = oneshot::channel();
        self.send(Order::Brake(reply)).await;
        brake.await.unwrap_or_default()
    }

    /// How many agents' first reports are still to come.
    pub async fn awaited_reports(&self) -> usize {
        let (reply, count) = oneshot::channel();
        self.send(Order::Awaited(reply)).await;
        count.await.unwrap_or_default()
    }

    /// Waits until the table is a new leader's own. The copy that it had as a standby may lack the latest tasks,
    /// without naming their agents as awaited.
    pub fn next_derivation(&self) -> impl Future<Output = ()> + use<> {
        let (wanted, mut derived) = (self.wanted.clone(), self.derived.subscribe());
        async move {
            wanted.cancel();
            // Fails only while the role stops.
            let _ = derived.changed().await;
        }
    }

    /// All endpoints, and then their changes, until the receiver falls behind or is dropped.
    pub async fn subscribe(&self) -> mpsc::Receiver<Delivery> {
        let (id, (queue, deliveries)) = (self.next_id(), mpsc::channel(OWN_QUEUE_MAX));
        let filter = Some(Filter { all: true, ..Filter::default() });
        self.send(Order::Subscribe(id, Subscriber { queue, exceeded: CancellationToken::new() }))
            .await;
        self.send(Order::Request(id, WatchRequest { filter, ..WatchRequest::default() })).await;
        deliveries
    }

    pub(super) fn next_id(&self) -> SubscriberId {
        self.last_id.fetch_add(1, Ordering::Relaxed)
    }

    pub(super) async fn send(&self, order: Order) {
        // Fails only while the role stops.
        let _ = self.orders.send(order).await;
    }
}

async fn run(mut inbox: mpsc::Receiver<Order>, arrivals: Arrivals) {
    let mut state = Box::new(HubState::new(Instant::now(), arrivals));
    loop {
        let mut orders = Vec::new();
        if timeout(TURN_MAX, inbox.recv_many(&mut orders, ORDERS_MAX)).await == Ok(0) {
            return;
        }
        // A whole table takes seconds to index.
        let handling = spawn_blocking(move || (state.handle(Instant::now(), orders), state));
        let Ok((messages, handled)) = handling.await else { return };
        state = handled;
        if messages > 1 {
            sleep((PAUSE_PER_MESSAGE * messages).min(PAUSE_MAX)).await;
        }
    }
}
