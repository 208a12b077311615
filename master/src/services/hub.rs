//! The task that owns a master's endpoint table, and the handle to it.

use std::sync::Arc;
use std::time::Duration;

use meros_proto::services::{Update, WatchRequest};
use meros_services::liveness::Report;
use meros_services::{Entry, Table};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::heartbeats::{Arrivals, HeartbeatOrder, Heartbeats};
use super::subscribers::{HEARTBEAT_TURNS, Subscriber, SubscriberId, Subscribers};

/// How often a source shows that it is alive.
pub(super) const SOURCE_HEARTBEAT: Duration = Duration::from_secs(2);
/// Without a source for this long, subscribers are sent elsewhere. It outlasts an election.
pub(super) const SOURCE_TIMEOUT: Duration = Duration::from_secs(7);
/// Each subscriber has its turn every 4 s.
const HEARTBEAT_TURN: Duration = Duration::from_millis(4_000 / HEARTBEAT_TURNS as u64);
/// The longest that agents' heartbeats wait for the hub.
const TURN_MAX: Duration = Duration::from_millis(250);
/// The pause after a batch, for each message in it: 200 ms with 10,000 subscribers. Changes that
/// arrive meanwhile are coalesced.
const PAUSE_PER_MESSAGE: Duration = Duration::from_micros(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);
const ORDERS_MAX: usize = 4_096;

#[derive(Clone)]
pub(crate) struct Hub {
    orders: mpsc::Sender<Order>,
    /// Cancelled by the first reader. Until then a leader derives nothing.
    pub(super) wanted: CancellationToken,
    pub(super) arrivals: Arrivals,
}

pub(super) enum Order {
    Apply(Update),
    Subscribe(SubscriberId, Subscriber),
    Request(SubscriberId, WatchRequest),
    Unsubscribe(SubscriberId),
    List(oneshot::Sender<Vec<Arc<Entry>>>),
    Heartbeats(HeartbeatOrder),
    Reports(oneshot::Sender<Vec<Report>>),
    Awaited(oneshot::Sender<usize>),
}

struct State {
    table: Table,
    subscribers: Subscribers,
    heartbeats: Heartbeats,
    /// Orders of readers that wait for a source.
    waiting: Vec<(Instant, Order)>,
    last_update: Option<Instant>,
    last_heartbeat: Instant,
}

impl Hub {
    /// The hub serves until the future is dropped, which ends all streams.
    pub(crate) fn new() -> (Self, impl Future<Output = ()>) {
        let (orders, inbox) = mpsc::channel(ORDERS_MAX);
        let arrivals = Arrivals::default();
        (
            Self { orders, wanted: CancellationToken::new(), arrivals: arrivals.clone() },
            run(inbox, arrivals),
        )
    }

    /// All endpoints; `None` while this master has no current table.
    pub(crate) async fn list(&self) -> Option<Vec<Arc<Entry>>> {
        self.wanted.cancel();
        let (reply, entries) = oneshot::channel();
        self.send(Order::List(reply)).await;
        entries.await.ok()
    }

    /// The latest heartbeats of all agents; none unless this master leads.
    pub(crate) async fn reports(&self) -> Vec<Report> {
        let (reply, reports) = oneshot::channel();
        self.send(Order::Reports(reply)).await;
        reports.await.unwrap_or_default()
    }

    /// How many agents' first reports are still to come.
    pub(crate) async fn awaited_reports(&self) -> usize {
        let (reply, count) = oneshot::channel();
        self.send(Order::Awaited(reply)).await;
        count.await.unwrap_or_default()
    }

    pub(super) async fn send(&self, order: Order) {
        // Fails only while the role stops.
        let _ = self.orders.send(order).await;
    }
}

async fn run(mut inbox: mpsc::Receiver<Order>, arrivals: Arrivals) {
    let mut state = Box::new(State {
        table: Table::default(),
        subscribers: Subscribers::default(),
        heartbeats: Heartbeats::new(arrivals),
        waiting: Vec::new(),
        last_update: None,
        last_heartbeat: Instant::now(),
    });
    loop {
        let mut orders = Vec::new();
        if timeout(HEARTBEAT_TURN.min(TURN_MAX), inbox.recv_many(&mut orders, ORDERS_MAX)).await
            == Ok(0)
        {
            return;
        }
        // A whole table takes seconds to index.
        let handling = tokio::task::spawn_blocking(move || (state.handle(orders), state));
        let Ok((messages, handled)) = handling.await else { return };
        state = handled;
        if messages > 1 {
            sleep((PAUSE_PER_MESSAGE * messages).min(PAUSE_MAX)).await;
        }
    }
}

impl State {
    /// Returns how many subscribers were sent changes.
    fn handle(&mut self, orders: Vec<Order>) -> u32 {
        let now = Instant::now();
        let mut applied = Vec::new();
        self.heartbeats.begin_turn(now);
        for order in orders {
            match order {
                Order::Apply(update) => {
                    self.last_update = Some(now);
                    applied.push(self.heartbeats.apply(update, &mut self.table));
                }
                Order::Heartbeats(order) => self.heartbeats.handle(order, &self.table),
                Order::Reports(reply) => _ = reply.send(self.heartbeats.reports()),
                Order::Awaited(reply) => _ = reply.send(self.heartbeats.awaited()),
                Order::Unsubscribe(id) => {
                    self.heartbeats.unsubscribed(id);
                    self.waiting.push((now, order));
                }
                order => self.waiting.push((now, order)),
            }
        }
        applied.extend(self.heartbeats.end_turn(&mut self.table));
        // Changes first: what follows reads the table with them.
        let messages = self.subscribers.publish(applied);
        if self.last_update.is_none_or(|last| now - last > SOURCE_TIMEOUT) {
            (self.subscribers, self.last_heartbeat) = (Subscribers::default(), now);
            self.waiting.retain(|(since, _)| now - *since < SOURCE_HEARTBEAT);
            return 0;
        }
        for (_, order) in std::mem::take(&mut self.waiting) {
            match order {
                Order::Subscribe(id, subscriber) => self.subscribers.add(id, subscriber),
                Order::Request(id, request) => self.subscribers.request(id, request, &self.table),
                Order::Unsubscribe(id) => self.subscribers.remove(id),
                Order::List(reply) => _ = reply.send(self.table.entries().cloned().collect()),
                Order::Apply(_) | Order::Heartbeats(_) | Order::Reports(_) | Order::Awaited(_) => {}
            }
        }
        for _ in 0..HEARTBEAT_TURNS {
            if now - self.last_heartbeat >= HEARTBEAT_TURN {
                self.last_heartbeat += HEARTBEAT_TURN;
                self.subscribers.heartbeat();
            }
        }
        u32::try_from(messages).unwrap_or(u32::MAX)
    }
}
