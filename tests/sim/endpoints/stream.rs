//! Subscriptions to a master's endpoint table. Messages keep their order, and wait while their direction is blocked.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use meros_master::services::{Delivery, Subscriber};
use meros_proto::services::{Update, WatchRequest};
use rand::RngExt;
use tokio::sync::mpsc::{self, error::TryRecvError};
use tokio_util::sync::CancellationToken;

use crate::clock::Time;
use crate::invariants::endpoints::Moment;
use crate::kernel::Kernel;
use crate::network::Node;

/// Far fewer than at a real master, so that paused subscribers are cut off.
const QUEUE_MAX: usize = 4;
const REQUESTS_MAX: usize = 64;

/// The stream of each subscriber that has one.
#[derive(Default)]
pub(super) struct Streams {
    pub(super) by_subscriber: BTreeMap<Node, Stream>,
    last_id: u64,
}

pub(super) struct Stream {
    pub(super) id: u64,
    pub(super) master: Node,
    /// Those of the subscriber and the master.
    lives: (u32, u32),
    pub(super) to_master: mpsc::Sender<WatchRequest>,
    pub(super) requests: mpsc::Receiver<WatchRequest>,
    /// Until the master has accepted the stream.
    pub(super) unaccepted: Option<Subscriber>,
    deliveries: mpsc::Receiver<Delivery>,
    /// The age of the master's table at each of the `deliveries`.
    moments: VecDeque<Moment>,
    heard: Time,
}

impl Streams {
    pub(super) fn open(&mut self, kernel: &Kernel, from: Node, master: Node, first: WatchRequest) {
        let (to_master, requests) = mpsc::channel(REQUESTS_MAX);
        let (queue, deliveries) = mpsc::channel(QUEUE_MAX);
        to_master.try_send(first).expect("the queue is new");
        self.last_id += 1;
        let stream = Stream {
            id: self.last_id,
            master,
            lives: (kernel.process(from).life, kernel.process(master).life),
            to_master,
            requests,
            unaccepted: Some(Subscriber { queue, exceeded: CancellationToken::new() }),
            deliveries,
            moments: VecDeque::new(),
            heard: kernel.now(),
        };
        self.by_subscriber.insert(from, stream);
    }

    /// The updates that reach a subscriber in this turn. Its stream is removed if that has ended, is cut, or has
    /// been silent for too long.
    pub(super) fn receive(
        &mut self,
        kernel: &mut Kernel,
        at: Node,
        silence_max: Duration,
    ) -> Vec<(Moment, Update)> {
        let Some(stream) = self.by_subscriber.get_mut(&at) else { return Vec::new() };
        let (own, master) = (kernel.process(at), kernel.process(stream.master));
        let mut has_ended = (own.life, master.life) != stream.lives || !master.up;
        let mut updates = Vec::new();
        while !has_ended && !kernel.network.is_blocked(stream.master, at) {
            has_ended = kernel.injects_faults && kernel.chance.random_bool(0.005);
            match stream.deliveries.try_recv() {
                Ok(delivery) => {
                    let moment = stream.moments.pop_front().expect("each has one");
                    updates.push((moment, delivery.render(|_| true)));
                    stream.heard = kernel.now();
                }
                Err(TryRecvError::Disconnected) => has_ended = true,
                Err(TryRecvError::Empty) => break,
            }
        }
        if has_ended || kernel.now().since(stream.heard) > silence_max {
            self.by_subscriber.remove(&at);
        }
        updates
    }
}

impl Stream {
    /// Whether it leads to this life of a master.
    pub(super) fn is_to(&self, master: Node, life: u32) -> bool {
        self.master == master && self.lives.1 == life
    }

    /// Notes the age of the table that the latest deliveries came from.
    pub(super) fn stamp(&mut self, moment: Moment) {
        self.moments.resize(self.deliveries.len(), moment);
    }
}
