//! Counts each instance's open requests, also after its removal, so that it isn't signalled before they have ended.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU32};

use meros_link::gateway::{FinishingInstance, Instance};
use tokio::sync::Notify;

/// The counters of all instances, by key.
#[derive(Default)]
pub(super) struct OpenRequests {
    current: HashMap<String, Arc<Counter>>,
    removed: HashMap<String, Arc<Counter>>,
    /// A removed instance has finished its last request.
    pub(super) finished: Arc<Notify>,
}

/// One for all ports and addresses of an instance.
pub(super) struct Counter {
    agent_id: String,
    count: AtomicU32,
    is_removed: AtomicBool,
    finished: Arc<Notify>,
}

/// Counts a request as open.
pub(super) struct OpenRequest(Arc<Counter>);

impl OpenRequests {
    /// Returns the counter of a new or changed instance.
    pub(super) fn put(&mut self, instance: &Instance) -> Arc<Counter> {
        let counter = self.current.entry(instance.key.clone()).or_insert_with(|| {
            self.removed.remove(&instance.key).unwrap_or_else(|| {
                Arc::new(Counter {
                    agent_id: instance.agent_id.clone(),
                    count: 0.into(),
                    is_removed: false.into(),
                    finished: Arc::clone(&self.finished),
                })
            })
        });
        counter.is_removed.store(false, SeqCst);
        Arc::clone(counter)
    }

    /// No request may choose the instance after this.
    pub(super) fn remove(&mut self, key: &str) {
        let Some((key, counter)) = self.current.remove_entry(key) else { return };
        counter.is_removed.store(true, SeqCst);
        if counter.is_busy() {
            self.removed.insert(key, counter);
        }
    }

    pub(super) fn finishing(&mut self) -> Vec<FinishingInstance> {
        self.removed.retain(|_, counter| counter.is_busy());
        let message = |(key, counter): (&String, &Arc<Counter>)| FinishingInstance {
            key: key.clone(),
            agent_id: counter.agent_id.clone(),
        };
        self.removed.iter().map(message).collect()
    }
}

impl Counter {
    pub(super) fn open(self: &Arc<Self>) -> OpenRequest {
        self.count.fetch_add(1, SeqCst);
        OpenRequest(Arc::clone(self))
    }

    fn is_busy(&self) -> bool {
        self.count.load(SeqCst) > 0
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        if self.0.count.fetch_sub(1, SeqCst) == 1 && self.0.is_removed.load(SeqCst) {
            self.0.finished.notify_one();
        }
    }
}
