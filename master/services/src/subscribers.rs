//! Decides which subscriber gets which change.
//!
//! Subscribers are indexed by name and grouped by filter, so a change costs only as much as it has
//! recipients.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use meros_proto::services::{Endpoint, Filter, Update, WatchRequest};
use meros_services::{Applied, Change, Entry, NAMES_MAX, NameHash, Table};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::awaiting::Awaiting;

pub type SubscriberId = u64;

/// Heartbeats for all at once would hold a change up for as long as it takes to send it.
pub(super) const HEARTBEAT_TURNS: u32 = 8;

pub struct Subscriber {
    /// Dropping it ends the stream.
    pub queue: mpsc::Sender<Delivery>,
    /// Cancelled before that, if the subscriber went beyond a limit.
    pub exceeded: CancellationToken,
}

/// An update whose endpoints are still shared with the table.
#[derive(Default)]
pub struct Delivery {
    update: Update,
    entries: Vec<Arc<Entry>>,
    /// As they were before.
    removed: Vec<Arc<Entry>>,
}

#[derive(Default)]
pub(super) struct Subscribers {
    all: HashMap<SubscriberId, Subscription>,
    by_name: BTreeSet<(NameHash, SubscriberId)>,
    by_filter: HashMap<Filter, BTreeSet<SubscriberId>>,
    awaiting: Awaiting,
    turn: u32,
}

struct Subscription {
    subscriber: Subscriber,
    filter: Option<Filter>,
    names: BTreeSet<NameHash>,
}

impl Delivery {
    /// How many endpoints it adds, changes or removes.
    pub fn endpoints(&self) -> usize {
        self.entries.len() + self.removed.len()
    }

    /// The update, with the endpoints that its recipient `sees`.
    pub fn render(self, sees: impl Fn(&Endpoint) -> bool) -> Update {
        let seen = |entry: Arc<Entry>| Some(entry.endpoint()).filter(&sees);
        Update {
            endpoints: self.entries.into_iter().filter_map(seen).collect(),
            removed: self.removed.into_iter().filter_map(seen).map(|it| it.key).collect(),
            ..self.update
        }
    }
}

impl From<Delivery> for meros_master_routing::Endpoints {
    fn from(Delivery { update, entries, removed }: Delivery) -> Self {
        let Update { reset, awaited_agents, settled_agents, .. } = update;
        Self { reset, awaited_agents, settled_agents, entries, removed }
    }
}

impl Subscribers {
    pub(super) fn add(&mut self, id: SubscriberId, subscriber: Subscriber) {
        self.all.insert(id, Subscription { subscriber, filter: None, names: BTreeSet::new() });
    }

    pub(super) fn remove(&mut self, id: SubscriberId) {
        self.clear_selection(id);
        self.all.remove(&id);
    }

    /// Widens or replaces a subscriber's selection, and sends what it selects now.
    pub(super) fn request(&mut self, id: SubscriberId, request: WatchRequest, table: &Table) {
        let mut delivery = Delivery::default();
        let mut selected = BTreeMap::new();
        if request.filter.is_some() {
            self.clear_selection(id);
        }
        let Some(subscription) = self.all.get_mut(&id) else { return };
        if let Some(filter) = request.filter {
            (delivery.update.reset, delivery.update.takes_heartbeats) = (true, true);
            let held = request.held_agents.filter(|_| !filter.all);
            delivery.update.awaited_agents = self.awaiting.add(id, held, table);
            selected.extend(table.selected(&filter).into_iter().map(|entry| (entry.key(), entry)));
            self.by_filter.entry(filter.clone()).or_default().insert(id);
            subscription.filter = Some(filter);
        }
        for name in request.names.iter().map(|name| NameHash::of(name)) {
            if subscription.names.insert(name) {
                self.by_name.insert((name, id));
                selected.extend(table.named(name).map(|entry| (entry.key(), entry)));
            }
        }
        if subscription.names.len() > NAMES_MAX {
            return self.cut_off(id);
        }
        delivery.update.names = request.names;
        delivery.entries = selected.into_values().cloned().collect();
        self.deliver(id, delivery);
    }

    /// Sends the net effect of several updates. Returns the number of recipients.
    pub(super) fn publish(&mut self, applied: Vec<Applied>) -> usize {
        let (mut changes, mut settled) = (BTreeMap::<String, Change>::new(), Vec::new());
        let mut awaited = Vec::new();
        for one in applied {
            if !one.awaited_agents.is_empty() {
                let again = BTreeSet::from_iter(&one.awaited_agents);
                settled.retain(|it| !again.contains(it));
            }
            awaited.extend(one.awaited_agents);
            settled.extend(one.settled_agents);
            for change in one.changes {
                let Some(key) = change.entries().next().map(|it| it.key().to_owned()) else {
                    continue;
                };
                changes
                    .entry(key)
                    .and_modify(|net| net.after.clone_from(&change.after))
                    .or_insert(change);
            }
        }
        let mut deliveries = HashMap::<SubscriberId, Delivery>::new();
        for change in changes.values() {
            let after = self.recipients(change.after.as_deref());
            for id in self.recipients(change.before.as_deref()).difference(&after) {
                deliveries.entry(*id).or_default().removed.extend(change.before.clone());
            }
            for id in after {
                deliveries.entry(id).or_default().entries.extend(change.after.clone());
            }
        }
        for agent in &settled {
            for id in self.awaiting.settle(agent) {
                deliveries.entry(id).or_default().update.settled_agents.push(agent.clone());
            }
        }
        // A standby passes the table on, and has to tell its new subscribers what that may lack.
        let copies = self.by_filter.iter().filter(|(filter, _)| filter.all && !awaited.is_empty());
        for id in copies.flat_map(|(_, ids)| ids) {
            deliveries.entry(*id).or_default().update.awaited_agents.clone_from(&awaited);
        }
        let count = deliveries.len();
        deliveries.into_iter().for_each(|(id, delivery)| self.deliver(id, delivery));
        count
    }

    /// Sends a heartbeat to the next of [`HEARTBEAT_TURNS`] parts of the subscribers.
    pub(super) fn heartbeat(&mut self) {
        self.turn = (self.turn + 1) % HEARTBEAT_TURNS;
        let all = self.by_filter.values().flatten().copied();
        let is_due = |id: &SubscriberId| id % u64::from(HEARTBEAT_TURNS) == u64::from(self.turn);
        for id in Vec::from_iter(all.filter(is_due)) {
            self.deliver(id, Delivery::default());
        }
    }

    fn recipients(&self, entry: Option<&Entry>) -> BTreeSet<SubscriberId> {
        let Some(entry) = entry else { return BTreeSet::new() };
        let groups = self.by_filter.iter().filter(|(it, _)| entry.matches(it));
        let of_name = |name: &NameHash| self.by_name.range((*name, 0)..=(*name, SubscriberId::MAX));
        let by_name = entry.names.iter().flat_map(of_name).map(|(_, id)| id);
        groups.flat_map(|(_, ids)| ids).chain(by_name).copied().collect()
    }

    fn deliver(&mut self, id: SubscriberId, delivery: Delivery) {
        if self.all.get(&id).is_some_and(|it| it.subscriber.queue.try_send(delivery).is_err()) {
            self.cut_off(id);
        }
    }

    fn cut_off(&mut self, id: SubscriberId) {
        self.all.get(&id).inspect(|it| it.subscriber.exceeded.cancel());
        self.remove(id);
    }

    fn clear_selection(&mut self, id: SubscriberId) {
        self.awaiting.remove(id);
        let Some(subscription) = self.all.get_mut(&id) else { return };
        for name in std::mem::take(&mut subscription.names) {
            self.by_name.remove(&(name, id));
        }
        if let Some(filter) = subscription.filter.take()
            && let Some(ids) = self.by_filter.get_mut(&filter)
            && ids.remove(&id)
            && ids.is_empty()
        {
            self.by_filter.remove(&filter);
        }
    }
}

#[cfg(test)]
mod tests {
    use meros_proto::services::{AgentIds, Port};

    use super::*;

    fn task(key: &str, name: &str, published_ports: &[u32]) -> Endpoint {
        Endpoint {
            key: key.into(),
            name: name.into(),
            framework_name: "fw".into(),
            host_addresses: vec!["192.0.2.1".into()],
            ports: vec![Port { published_ports: published_ports.into(), ..Port::default() }],
            ..Endpoint::default()
        }
    }

    fn subscribe(
        all: &mut Subscribers,
        id: u64,
        routed: bool,
        names: &[String],
    ) -> mpsc::Receiver<Delivery> {
        let (queue, mut deliveries) = mpsc::channel(2);
        all.add(id, Subscriber { queue, exceeded: CancellationToken::new() });
        let filter = Some(Filter { routed, ..Filter::default() });
        all.request(
            id,
            WatchRequest { filter, names: names.into(), ..WatchRequest::default() },
            &Table::default(),
        );
        assert_eq!(
            deliveries.try_recv().is_ok_and(|first| first.update.reset),
            names.len() <= NAMES_MAX
        );
        deliveries
    }

    fn next(deliveries: &mut mpsc::Receiver<Delivery>) -> Vec<String> {
        let Ok(delivery) = deliveries.try_recv() else { return Vec::new() };
        let added = delivery.entries.iter().map(|it| format!("+{}", it.key()));
        added.chain(delivery.removed.iter().map(|it| format!("-{}", it.key()))).collect()
    }

    #[test]
    fn a_subscriber_gets_the_net_changes_of_what_it_selects() {
        let (mut all, mut table) = (Subscribers::default(), Table::default());
        let mut routed = subscribe(&mut all, 1, true, &[]);
        let mut named = subscribe(&mut all, 2, false, &["db.fw.mesos.".into()]);
        let endpoints = vec![
            task("a", "web", &[80]),
            task("b", "db", &[]),
            task("c", "db", &[81]),
            task("d", "x", &[]),
        ];
        let added = table.apply(Update { endpoints, ..Update::default() });
        let removed = table.apply(Update { removed: vec!["c".into()], ..Update::default() });
        assert_eq!(all.publish(vec![added, removed]), 2);
        assert_eq!([next(&mut routed), next(&mut named)], [["+a"], ["+b"]]);

        let renamed = Update { endpoints: vec![task("b", "other", &[])], ..Update::default() };
        assert_eq!(all.publish(vec![table.apply(renamed)]), 1);
        assert_eq!(next(&mut named), ["-b"]);
    }

    #[test]
    fn a_subscriber_that_names_its_agents_hears_only_of_those() {
        let (mut all, mut table) = (Subscribers::default(), Table::default());
        let agents = |ids: &str| Vec::from_iter(ids.chars().map(String::from));
        table.apply(Update { reset: true, awaited_agents: agents("abc"), ..Update::default() });
        let queues = [(1, None), (2, Some("bx")), (3, Some(""))].map(|(id, held)| {
            let (queue, deliveries) = mpsc::channel(2);
            all.add(id, Subscriber { queue, exceeded: CancellationToken::new() });
            let held_agents = held.map(|ids| AgentIds { ids: agents(ids) });
            let filter = Some(Filter::default());
            all.request(
                id,
                WatchRequest { filter, held_agents, ..WatchRequest::default() },
                &table,
            );
            deliveries
        });
        let settled = table.apply(Update { settled_agents: agents("ab"), ..Update::default() });
        assert_eq!(all.publish(vec![settled]), 2);
        let heard = queues.map(|mut deliveries| {
            let awaited = deliveries.try_recv().unwrap().update.awaited_agents.concat();
            let settled = deliveries.try_recv().map(|it| it.update.settled_agents.concat());
            format!("{awaited}/{}", settled.unwrap_or_default())
        });
        assert_eq!(heard, ["abc/ab", "b/b", "/"]);
    }

    #[test]
    fn a_subscriber_beyond_a_limit_is_removed_from_all_indexes() {
        let mut all = Subscribers::default();
        let slow = subscribe(&mut all, 1, true, &["a.mesos.".into()]);
        let names = Vec::from_iter((0..=NAMES_MAX).map(|number| format!("{number}.mesos.")));
        let greedy = subscribe(&mut all, 2, true, &names);
        (0..3 * HEARTBEAT_TURNS).for_each(|_| all.heartbeat());
        assert!(slow.is_closed() && greedy.is_closed());
        assert!(all.all.is_empty() && all.by_name.is_empty() && all.by_filter.is_empty());
    }
}
