//! Keeps one task for each receiver.

use std::collections::BTreeMap;
use std::sync::Arc;

use meros_master_term::objects::Objects;
use meros_objects::kinds::alert_receiver::is_receiver;
use meros_objects::kinds::pause::Pause;
use meros_objects::{Event, Key, Object};
use meros_runtime::spawn::spawn;
use tokio::sync::broadcast;
use tokio_util::task::AbortOnDropHandle;

struct Running {
    /// As it was when the task began.
    receiver: Arc<Object>,
    _task: AbortOnDropHandle<()>,
}

/// Runs `serve` for each receiver while there is no pause, and again when a user has changed it. Never returns.
pub(crate) async fn for_each<F>(objects: &Objects, serve: impl Fn(Arc<Object>) -> F)
where
    F: Future<Output = ()> + Send + 'static,
{
    let mut all = BTreeMap::<Key, Running>::new();
    loop {
        let (receivers, events) = objects.subscribe(|it| {
            let is_active = it.table.pause().is_none();
            Vec::from_iter(it.table.receivers().take_while(|_| is_active).cloned())
        });
        let mut before = std::mem::take(&mut all);
        for receiver in receivers {
            let kept = before.remove(&receiver.key).filter(|it| is_same(&it.receiver, &receiver));
            let running = kept.unwrap_or_else(|| {
                let task = AbortOnDropHandle::new(spawn(serve(Arc::clone(&receiver))));
                Running { receiver, _task: task }
            });
            all.insert(running.receiver.key.clone(), running);
        }
        drop(before);
        until_changed(&all, events).await;
    }
}

/// Whether only the leader has changed it since.
pub(crate) fn is_same(old: &Object, new: &Object) -> bool {
    old.created == new.created
        && old.spec == new.spec
        && old.credentials_id() == new.credentials_id()
}

async fn until_changed(all: &BTreeMap<Key, Running>, mut events: broadcast::Receiver<Event>) {
    let matters = |key: &Key| is_receiver(&key.kind) || *key == Pause::key();
    loop {
        match events.recv().await {
            Ok(Event::Put(new))
                if all.get(&new.key).is_some_and(|it| is_same(&it.receiver, &new)) => {}
            Ok(Event::Put(new)) if !matters(&new.key) => {}
            Ok(Event::Remove(key)) if !matters(&key) => {}
            // Also missed events may have changed one.
            _ => return,
        }
    }
}
