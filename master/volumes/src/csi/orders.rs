//! Gives each due expansion and deletion to one agent. Nothing of this is stored: if two agents get the same
//! order, both make the same idempotent call.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::{Stream, stream};
use meros_link::volumes::{self as link, CsiOrders};
use meros_master_term::objects::Objects;
use meros_objects::kinds::volume::csi::{Need, Node};
use meros_objects::{Event, Key, Object};
use meros_runtime::clock::Clock;
use meros_runtime::sync::lock;
use tokio::sync::watch;

use super::rules::{volume_of, with_deletions};

/// Then an unfinished order may go to another agent, and the trash is searched for volumes whose time is over.
const TURN: Duration = Duration::from_secs(300);

#[derive(Clone, Default)]
pub(crate) struct Orders(Arc<Mutex<Book>>);

#[derive(Default)]
struct Book {
    due: BTreeMap<Key, Order>,
    /// By disk.
    agents: BTreeMap<String, (Vec<Node>, watch::Sender<CsiOrders>)>,
}

struct Order {
    volume: link::Volume,
    need: Need,
    /// The disk of the agent that must carry it out, because it has the volume.
    claimant: Option<String>,
    /// That of the agent that has got it.
    given_to: Option<String>,
}

/// Hands an agent's orders to others when its stream ends.
struct Presence {
    orders: Orders,
    disk: String,
    own: watch::Receiver<CsiOrders>,
}

impl Orders {
    /// The orders of an agent with these drivers, until it calls again.
    pub(crate) fn serve(
        &self,
        disk: String,
        entries: &[String],
    ) -> impl Stream<Item = CsiOrders> + use<> {
        let (sender, mut own) = watch::channel(CsiOrders::default());
        own.mark_changed();
        let mut book = lock(&self.0);
        let nodes = entries.iter().filter_map(|it| Node::parse(it)).collect();
        book.agents.insert(disk.clone(), (nodes, sender));
        book.review(|it| it.given_to.as_ref().is_none_or(|it| *it == disk));
        stream::unfold(Presence { orders: self.clone(), disk, own }, async |mut it| {
            it.own.changed().await.ok()?;
            let orders = it.own.borrow_and_update().clone();
            Some((orders, it))
        })
    }

    pub(super) fn is_given_to(&self, key: &Key, disk: &str) -> bool {
        lock(&self.0).due.get(key).is_some_and(|it| it.given_to.as_deref() == Some(disk))
    }

    pub(crate) async fn follow(&self, objects: &Objects) {
        let mut turns = tokio::time::interval(TURN);
        loop {
            let (all, mut events) =
                objects.subscribe(|it| Vec::from_iter(with_deletions(&it.table, None).cloned()));
            lock(&self.0).load(&all);
            loop {
                tokio::select! {
                    _ = turns.tick() => break,
                    event = events.recv() => match event {
                        Ok(event) if lock(&self.0).apply(&event) => {}
                        _ => break,
                    },
                }
            }
        }
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        let mut book = lock(&self.orders.0);
        // Otherwise a later stream has replaced it.
        if self.own.has_changed().is_ok() {
            book.agents.remove(&self.disk);
            book.review(|it| it.given_to.as_ref() == Some(&self.disk));
        }
    }
}

impl Book {
    fn load(&mut self, all: &[Arc<Object>]) {
        self.due.clear();
        self.agents.values().for_each(|it| drop(it.1.send_replace(CsiOrders::default())));
        all.iter().for_each(|it| self.set(&it.key, Order::of(it)));
    }

    /// Returns false if it has to be loaded again.
    fn apply(&mut self, event: &Event) -> bool {
        match event {
            Event::All(_) => return false,
            Event::Put(object) => match (Order::of(object), self.due.get(&object.key)) {
                (Some(new), Some(old)) if new.claimant == old.claimant => {}
                (new, _) => self.set(&object.key, new),
            },
            Event::Remove(key) => self.set(key, None),
        }
        true
    }

    /// Chooses agents anew for some orders.
    fn review(&mut self, is_open: impl Fn(&Order) -> bool) {
        let open = self.due.iter().filter(|it| is_open(it.1)).map(|it| it.0.clone());
        for key in Vec::from_iter(open) {
            let order = self.withdraw(&key);
            self.set(&key, order);
        }
    }

    fn set(&mut self, key: &Key, order: Option<Order>) {
        self.withdraw(key);
        let Some(mut order) = order else { return };
        let chosen = match &order.claimant {
            Some(disk) => self.agents.get_key_value(disk),
            None => {
                let able =
                    Vec::from_iter(self.agents.iter().filter(|it| order.need.is_met_by(&it.1.0)));
                let chance = uuid::Uuid::new_v4().as_u128() as usize;
                chance.checked_rem(able.len()).map(|at| able[at])
            }
        };
        if let Some((_, (_, orders))) = chosen {
            orders.send_modify(|it| it.volumes.push(order.volume.clone()));
        }
        order.given_to = chosen.map(|it| it.0.clone());
        self.due.insert(key.clone(), order);
    }

    fn withdraw(&mut self, key: &Key) -> Option<Order> {
        let order = self.due.remove(key)?;
        if let Some((_, orders)) = order.given_to.as_ref().and_then(|it| self.agents.get(it)) {
            orders.send_modify(|all| all.volumes.retain(|it| it.id != order.volume.id));
        }
        Some(order)
    }
}

impl Order {
    fn of(object: &Object) -> Option<Self> {
        object.status.get("csi")?;
        if object.discarded().is_some_and(|(_, entry)| entry.is_kept(Clock::start().now().wall)) {
            return None;
        }
        let ((key, spec), status) = (volume_of(object)?, object.volume_status());
        let (state, mut claimant) = (status.csi?, None);
        if key == object.key {
            let resize = state.due_resize(&status.claims)?;
            let next = status.claims.iter().min_by_key(|it| resize.grown.contains(&it.number));
            claimant = next.map(|it| it.disk.clone());
        }
        let need = Need::of(&spec.csi()?, &state);
        let (Key { namespace, name, .. }, spec) = (key, serde_json::json!(spec).to_string());
        let volume = link::Volume { id: status.id, namespace, name, spec };
        Some(Self { volume, need, claimant, given_to: None })
    }
}
