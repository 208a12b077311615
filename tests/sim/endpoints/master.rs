//! A master's hub, with its source: the core's changes while it leads, and otherwise the leader's table.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

use meros_master::services::{
    Arrivals, Deriver, HeartbeatOrder, HubState, Leading, Order, SOURCE_HEARTBEAT, SOURCE_TIMEOUT,
    Sender,
};
use meros_proto::services::{Filter, Update, WatchRequest};
use meros_services::Table;
use rand::RngExt;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::News;
use super::stream::Streams;
use crate::clock::Time;
use crate::invariants::endpoints::{Moment, check_suspects, watch};
use crate::kernel::Kernel;
use crate::network::Node;
use crate::processes::leadership::Leadership;
use crate::processes::master::MasterProcess;
use crate::processes::member::RaftStatus;

/// The hub only compares instants, so any will do.
static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

pub(crate) struct MasterTable {
    pub(super) life: u32,
    hub: HubState,
    arrivals: Arrivals,
    subscribers: BTreeSet<u64>,
    feed: Option<Feed>,
    /// The age of the table.
    moment: Moment,
}

/// The source of a leader.
struct Feed {
    term: u64,
    deriver: Deriver,
    /// It waits for a snapshot, and misses the changes before it.
    is_behind: bool,
    sent: Time,
    /// The turns that this term has had, and the one of each address's last heartbeat.
    turns: u32,
    heard: BTreeMap<String, u32>,
    _leading: DropGuard,
}

impl MasterTable {
    pub(super) fn new(life: u32) -> Self {
        let arrivals = Arrivals::default();
        let hub = HubState::new(*ORIGIN, arrivals.clone());
        let (subscribers, moment) = (BTreeSet::new(), Moment::default());
        Self { life, hub, arrivals, subscribers, feed: None, moment }
    }

    pub(crate) fn table(&self) -> &Table {
        self.hub.table()
    }

    pub(super) fn turn(
        &mut self,
        kernel: &mut Kernel,
        process: &mut MasterProcess,
        streams: &mut Streams,
    ) {
        let (node, mut orders) = (process.node, Vec::new());
        self.feed.take_if(|feed| process.leads.as_ref().is_none_or(|it| it.term != feed.term));
        let leader = match (&mut process.leads, process.member.raft_status()) {
            (Some(leads), _) => {
                self.derive(kernel, leads, &mut orders);
                None
            }
            (None, Some(RaftStatus::Following(leader))) => Some(leader),
            (None, _) => None,
        };
        self.relay(kernel, (node, leader), streams, &mut orders);
        self.take_requests(kernel, node, streams, &mut orders);
        self.hub.handle(*ORIGIN + Duration::from_nanos(kernel.now().0), orders);
        let own = streams.by_subscriber.values_mut().filter(|it| it.master == node);
        own.for_each(|stream| stream.stamp(self.moment));
        if let Some(feed) = &mut self.feed {
            feed.turns += 1;
            if feed.turns.is_multiple_of(8) {
                let silence = |address: &str| feed.turns - feed.heard.get(address).unwrap_or(&0);
                check_suspects(kernel, self.hub.table(), silence);
            }
        }
    }

    fn derive(&mut self, kernel: &mut Kernel, leads: &mut Leadership, orders: &mut Vec<Order>) {
        let feed = self.feed.get_or_insert_with(|| {
            let ended = CancellationToken::new();
            let (pages, suspects) = (<_>::default(), tokio::sync::mpsc::unbounded_channel().0);
            let overdue = tokio::sync::mpsc::channel(1).0;
            let lead =
                HeartbeatOrder::Lead(Leading { ended: ended.clone(), pages, suspects, overdue });
            orders.push(Order::Heartbeats(lead));
            leads.watch(kernel);
            Feed::new(leads.term, ended.drop_guard())
        });
        let moment = Moment { term: feed.term, time: kernel.now() };
        let mut updates = Vec::new();
        for news in leads.news.replace(Vec::new()).unwrap_or_default() {
            watch(kernel).record_news(&news);
            match news {
                News::Snapshot(snapshot) => {
                    let all =
                        Vec::from_iter((0..kernel.masters).map(|it| at(Node(it)).to_string()));
                    feed.deriver.set_masters(at(leads.node), &all);
                    feed.deriver.reset(&snapshot);
                    feed.is_behind = false;
                }
                News::Report(framework, report) => feed.deriver.report(&framework, report),
                News::Change(_) if feed.is_behind => {}
                News::Change(_) if kernel.injects_faults && kernel.chance.random_bool(0.01) => {
                    kernel.counts.add("a feed of endpoints fell behind");
                    feed.is_behind = true;
                    leads.watch(kernel);
                }
                News::Change(change) => feed.deriver.apply(&change),
            }
            if kernel.chance.random_bool(0.3) {
                updates.extend(feed.take_update());
            }
        }
        updates.extend(feed.take_update());
        if updates.is_empty() && !feed.is_behind && moment.time.since(feed.sent) >= SOURCE_HEARTBEAT
        {
            updates.push(Update::default());
        }
        for update in updates {
            watch(kernel).record_derived(moment, &update);
            (self.moment, feed.sent) = (moment, moment.time);
            orders.push(Order::Apply(update));
        }
    }

    fn relay(
        &mut self,
        kernel: &mut Kernel,
        (node, leader): (Node, Option<Node>),
        streams: &mut Streams,
        orders: &mut Vec<Order>,
    ) {
        streams.by_subscriber.retain(|own, stream| *own != node || Some(stream.master) == leader);
        let Some(leader) = leader else { return };
        let Some(stream) = streams.by_subscriber.get(&node) else {
            let filter = Some(Filter { all: true, ..Filter::default() });
            let first = WatchRequest { filter, relays_heartbeats: true, ..WatchRequest::default() };
            return streams.open(kernel, node, leader, first);
        };
        let to_leader = stream.to_master.clone();
        for (moment, update) in streams.receive(kernel, node, SOURCE_TIMEOUT) {
            if update.takes_heartbeats {
                orders.push(Order::Heartbeats(HeartbeatOrder::Follow(to_leader.clone())));
            }
            self.moment = moment;
            orders.push(Order::Apply(update));
        }
    }

    fn take_requests(
        &mut self,
        kernel: &Kernel,
        node: Node,
        streams: &mut Streams,
        orders: &mut Vec<Order>,
    ) {
        let mut open = BTreeSet::new();
        let own = streams.by_subscriber.iter_mut().filter(|(_, it)| it.is_to(node, self.life));
        for (&from, stream) in own.filter(|(from, _)| kernel.process(**from).up) {
            let (id, is_standby) = (stream.id, from.0 < kernel.masters);
            open.insert(id);
            if kernel.network.is_blocked(from, node) {
                continue;
            }
            if let Some(subscriber) = stream.unaccepted.take() {
                orders.push(Order::Subscribe(id, subscriber));
                let relay =
                    HeartbeatOrder::AddRelay { id, host: at(from).ip(), passes_heartbeats: true };
                orders.extend(is_standby.then_some(Order::Heartbeats(relay)));
            }
            while let Ok(request) = stream.requests.try_recv() {
                if let Some(feed) = &mut self.feed {
                    let heard =
                        request.heartbeats.iter().map(|it| (it.address.clone(), feed.turns));
                    feed.heard.extend(heard);
                }
                let sender = Sender { id, is_agent: !is_standby, is_standby };
                orders.extend(sender.orders(request, &self.arrivals));
            }
        }
        orders.extend(self.subscribers.difference(&open).copied().map(Order::Unsubscribe));
        self.subscribers = open;
    }
}

impl Feed {
    fn new(term: u64, leading: DropGuard) -> Self {
        let (deriver, heard) = (Deriver::default(), BTreeMap::new());
        Self { term, deriver, is_behind: true, sent: Time(0), turns: 0, heard, _leading: leading }
    }

    fn take_update(&mut self) -> Option<Update> {
        (!self.is_behind && self.deriver.has_update()).then(|| self.deriver.take_update())
    }
}

/// A master's address.
fn at(node: Node) -> SocketAddr {
    ([10, 0, 1, node.0], 5050).into()
}
