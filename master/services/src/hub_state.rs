//! A master's endpoint table with its subscribers. It reads no clock and never waits, so the simulation runs it too.

use std::sync::Arc;
use std::time::Duration;

use meros_proto::services::{Update, WatchRequest};
use meros_services::liveness::{Brake, Report};
use meros_services::{Entry, Table};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::heartbeats::{Arrivals, HeartbeatOrder, Heartbeats};
use super::subscribers::{HEARTBEAT_TURNS, Subscriber, SubscriberId, Subscribers};

/// How often a source shows that it is alive.
pub const SOURCE_HEARTBEAT: Duration = Duration::from_secs(2);
/// Without a source for this long, subscribers are sent elsewhere. It outlasts an election.
pub const SOURCE_TIMEOUT: Duration = Duration::from_secs(7);
/// Each subscriber has its turn every 4 s.
const HEARTBEAT_TURN: Duration = Duration::from_millis(4_000 / HEARTBEAT_TURNS as u64);

pub enum Order {
    Apply(Update),
    Subscribe(SubscriberId, Subscriber),
    Request(SubscriberId, WatchRequest),
    Unsubscribe(SubscriberId),
    List(oneshot::Sender<Vec<Arc<Entry>>>),
    Heartbeats(HeartbeatOrder),
    Reports(oneshot::Sender<Vec<Report>>),
    Brake(oneshot::Sender<Option<Brake>>),
    Awaited(oneshot::Sender<usize>),
}

pub struct HubState {
    table: Table,
    subscribers: Subscribers,
    heartbeats: Heartbeats,
    /// Orders of readers that wait for a source.
    waiting: Vec<(Instant, Order)>,
    last_update: Option<Instant>,
    last_heartbeat: Instant,
}

/// The sender of a stream's requests.
pub struct Sender {
    pub id: SubscriberId,
    pub is_agent: bool,
    pub is_standby: bool,
}

impl HubState {
    pub fn new(now: Instant, arrivals: Arrivals) -> Self {
        Self {
            table: Table::default(),
            subscribers: Subscribers::default(),
            heartbeats: Heartbeats::new(now, arrivals),
            waiting: Vec::new(),
            last_update: None,
            last_heartbeat: now,
        }
    }

    pub fn table(&self) -> &Table {
        &self.table
    }

    /// Returns how many subscribers were sent changes.
    pub fn handle(&mut self, now: Instant, orders: Vec<Order>) -> u32 {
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
                Order::Brake(reply) => _ = reply.send(self.heartbeats.brake()),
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
                Order::Apply(_)
                | Order::Heartbeats(_)
                | Order::Reports(_)
                | Order::Brake(_)
                | Order::Awaited(_) => {}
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

impl Sender {
    /// What a request asks of the hub. Only agents and standbys have heartbeats.
    pub fn orders(&self, mut request: WatchRequest, arrivals: &Arrivals) -> Vec<Order> {
        let mut orders = Vec::new();
        let mut heartbeats = std::mem::take(&mut request.heartbeats);
        let is_heartbeat = request.relays_heartbeats || !heartbeats.is_empty();
        if self.is_standby && request.relays_heartbeats {
            orders.push(Order::Heartbeats(HeartbeatOrder::Relayed(self.id, heartbeats)));
        } else if let Some(own) = heartbeats.pop().filter(|_| self.is_agent) {
            arrivals.put(self.id, own);
        }
        if !is_heartbeat || request.filter.is_some() || !request.names.is_empty() {
            orders.push(Order::Request(self.id, request));
        }
        orders
    }
}
