//! Passes changes of namespaces to the core.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use meros_master_core::{Input, NamespaceChanges};
use meros_master_term::objects::Objects;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::{Event, Spec, Table};
use meros_runtime::inbox::Inbox;
use tokio::sync::Mutex;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};

pub(crate) struct NamespaceFeed {
    objects: Objects,
    inbox: Inbox<Input>,
    /// The objects' revision as of which the core's inbox has all changes.
    revision: AtomicU64,
    backlog: Mutex<Backlog>,
}

impl NamespaceFeed {
    pub(crate) fn new(objects: Objects, inbox: Inbox<Input>) -> Arc<Self> {
        let (known, events) = objects.subscribe(|it| BTreeSet::from_iter(names_in(&it.table)));
        let backlog = Mutex::new(Backlog::new(known, events));
        Arc::new(Self { objects, inbox, revision: AtomicU64::new(0), backlog })
    }

    /// Returns once the core will know all namespaces that this master has, before any later input.
    pub(crate) async fn flush(&self) {
        if self.objects.read(|it| it.revision) == self.revision.load(Ordering::Acquire) {
            return;
        }
        let mut backlog = self.backlog.lock().await;
        let (revision, changes) = self.objects.read(|it| (it.revision, backlog.changes(&it.table)));
        // It fails only if the core has ended. A caller that is dropped here leaves the changes to the next.
        if !changes.is_empty() && self.inbox.send(Input::Namespaces(changes)).await.is_err() {
            return;
        }
        backlog.names.clear();
        self.revision.store(revision, Ordering::Release);
    }

    /// Flushes after each change of an object, so that the backlog misses none.
    pub(crate) async fn run(self: Arc<Self>) {
        let ((), mut events) = self.objects.subscribe(|_| ());
        self.flush().await;
        while !matches!(events.recv().await, Err(RecvError::Closed)) {
            self.flush().await;
        }
    }
}

/// The namespaces whose changes the core lacks.
struct Backlog {
    events: Receiver<Event>,
    names: BTreeSet<String>,
    /// All that the core may know, or is about to.
    known: BTreeSet<String>,
}

impl Backlog {
    fn new(known: BTreeSet<String>, events: Receiver<Event>) -> Self {
        Self { events, names: known.clone(), known }
    }

    /// Takes the events that have led to `table`. It looks at all namespaces only if it has missed some.
    fn changes(&mut self, table: &Table) -> NamespaceChanges {
        loop {
            let key = match self.events.try_recv() {
                Ok(Event::Put(object)) => object.key.clone(),
                Ok(Event::Remove(key)) => key,
                Ok(Event::All(_)) | Err(TryRecvError::Lagged(_)) => {
                    self.names.extend(self.known.iter().cloned().chain(names_in(table)));
                    continue;
                }
                Err(TryRecvError::Empty | TryRecvError::Closed) => break,
            };
            self.names.extend((key.kind == Namespace::KIND.name).then_some(key.name));
        }
        let changes = Vec::from_iter(self.names.iter().map(|it| (it.clone(), table.rules(it))));
        for (name, rules) in &changes {
            match rules {
                Some(_) => self.known.insert(name.clone()),
                None => self.known.remove(name),
            };
        }
        changes
    }
}

fn names_in(table: &Table) -> impl Iterator<Item = String> {
    table.list(Namespace::KIND.name, None).map(|it| it.key.name.clone())
}

#[cfg(test)]
mod tests {
    use meros_objects::{Key, Object};

    use super::*;

    #[test]
    fn only_changed_namespaces_are_passed_on_unless_events_were_missed() {
        let key = |name| Key::of::<Namespace>("", name);
        let put = |name| Event::Put(Arc::new(Object { key: key(name), ..Object::default() }));
        let (mut table, (sender, events)) = (Table::default(), tokio::sync::broadcast::channel(2));
        table.apply(&put("a"));
        let mut backlog = Backlog::new(names_in(&table).collect(), events);
        for (events, expected) in [
            (vec![], "+a"),
            (vec![put("b"), put("c")], "+b+c"),
            (vec![Event::Remove(key("b")), Event::Remove(Key::default())], "-b"),
            (vec![Event::Remove(key("a")), put("d"), put("e")], "-a+c+d+e"),
        ] {
            for event in events {
                table.apply(&event);
                sender.send(event).expect("the backlog listens");
            }
            let changes = backlog.changes(&table);
            assert_eq!(
                backlog.changes(&table).len(),
                changes.len(),
                "they stay until they are sent"
            );
            let sign = |exists| if exists { "+" } else { "-" };
            let found = changes.iter().flat_map(|it| [sign(it.1.is_some()), &it.0]);
            assert_eq!(String::from_iter(found), expected);
            backlog.names.clear();
        }
    }
}
