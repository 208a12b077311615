//! Wakes those who wait for one object, and nobody else.

use std::collections::BTreeMap;
use std::sync::Mutex;

use meros_master_term::objects::Objects;
use meros_objects::{Event, Key};
use meros_runtime::sync::lock;
use tokio_util::sync::CancellationToken;

#[derive(Default)]
pub(super) struct Changes(Mutex<BTreeMap<Key, CancellationToken>>);

impl Changes {
    /// Cancelled at the object's next change, or earlier. Take it before reading the object.
    pub(super) fn next(&self, key: &Key) -> CancellationToken {
        lock(&self.0).entry(key.clone()).or_default().clone()
    }

    /// Never returns.
    pub(super) async fn follow(&self, objects: &Objects) {
        let ((), mut events) = objects.subscribe(|_| ());
        // As after missed events.
        let mut changed = None;
        loop {
            match changed {
                Some(key) => lock(&self.0).remove(&key).iter().for_each(CancellationToken::cancel),
                None => {
                    std::mem::take(&mut *lock(&self.0))
                        .values()
                        .for_each(CancellationToken::cancel);
                }
            }
            changed = match events.recv().await {
                Ok(Event::Put(object)) => Some(object.key.clone()),
                Ok(Event::Remove(key)) => Some(key),
                Ok(Event::All(_)) | Err(_) => None,
            };
        }
    }
}
