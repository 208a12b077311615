//! Notifies watchers of a namespace that there are new revisions. They read these from the
//! database, so a slow watcher delays no other.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use meros_runtime::sync::lock;
use tokio::sync::watch;

/// The latest revision of each watched namespace. `None` if this master doesn't lead, since it
/// might get changes late or never.
#[derive(Debug, Default)]
pub(super) struct RevisionNotifier(Mutex<Option<WatchedNamespaces>>);

type WatchedNamespaces = BTreeMap<Arc<str>, watch::Sender<u64>>;

impl RevisionNotifier {
    pub(super) fn start(&self) {
        *lock(&self.0) = Some(WatchedNamespaces::new());
    }

    /// Subscribes to a namespace, as long as this master leads.
    pub(super) fn subscribe(&self, namespace: &str) -> Option<watch::Receiver<u64>> {
        let mut watched = lock(&self.0);
        let watched = watched.as_mut()?;
        if let Some(sender) = watched.get(namespace) {
            return Some(sender.subscribe());
        }
        watched.retain(|_, sender| sender.receiver_count() > 0);
        let (sender, receiver) = watch::channel(0);
        watched.insert(namespace.into(), sender);
        Some(receiver)
    }

    pub(super) fn notify(&self, namespace: &str, revision: u64) {
        if let Some(sender) = lock(&self.0).as_ref().and_then(|watched| watched.get(namespace)) {
            sender.send_replace(revision);
        }
    }

    /// Ends all watches.
    pub(super) fn stop(&self) {
        *lock(&self.0) = None;
    }
}
