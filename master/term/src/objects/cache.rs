//! All objects of this master's replica, in memory.

use std::sync::{Arc, PoisonError, RwLock};

use meros_objects::kinds::cluster_version::VersionOfCluster;
use meros_objects::{Event, Object, Table};
use meros_proto::cluster_version::ClusterVersion;
use tokio::sync::{broadcast, watch};
use tonic::Status;
use tracing::error;

use super::rows::{self, PREFIX, REVISION};
use super::space::Space;
use crate::store::ReservedRows;

/// A subscriber that has missed more events than this is dropped.
const MISSED_EVENTS_MAX: usize = 4_096;

/// Objects as of a revision.
#[derive(Default)]
pub struct Contents {
    pub table: Table,
    pub space: Space,
    /// The version of the last change; 0 before the first.
    pub revision: u64,
}

pub(super) struct Cache {
    contents: RwLock<Contents>,
    revision: watch::Sender<u64>,
    events: broadcast::Sender<Event>,
    /// The registry's, which the table shows as an object.
    cluster_version: watch::Receiver<Option<u32>>,
}

impl Cache {
    pub(super) fn new(cluster_version: watch::Receiver<Option<u32>>) -> Self {
        Self {
            cluster_version,
            contents: RwLock::default(),
            revision: watch::Sender::new(0),
            events: broadcast::Sender::new(MISSED_EVENTS_MAX),
        }
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&Contents) -> T) -> T {
        read(&self.contents.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// As [`Cache::read`], with all events that follow.
    pub(super) fn subscribe<T>(
        &self,
        read: impl FnOnce(&Contents) -> T,
    ) -> (T, broadcast::Receiver<Event>) {
        self.read(|contents| (read(contents), self.events.subscribe()))
    }

    /// Waits until the cache includes `revision`.
    pub(super) async fn reached(&self, revision: u64) {
        let reached = self.revision.subscribe().wait_for(|it| *it >= revision).await.is_ok();
        assert!(reached, "the sender is in self");
    }

    /// Reads all objects. Returns the store's revision.
    pub(super) async fn load(&self, store: &ReservedRows) -> Result<u64, Status> {
        let (found, seen) = store.list(PREFIX).await?;
        let revision = found.iter().find(|row| row.key == REVISION).map_or(0, |row| row.version);
        let objects = found.iter().filter(|row| row.key != REVISION);
        let objects = objects.filter_map(|row| decode(&row.key, &row.value, row.version));
        let objects = objects.chain(self.version_object());
        self.apply([Event::All(objects.collect())], revision);
        self.refresh_cluster_version();
        Ok(seen)
    }

    fn version_object(&self) -> Option<Arc<Object>> {
        let version = ClusterVersion((*self.cluster_version.borrow())?);
        Some(Arc::new(VersionOfCluster::object(version)))
    }

    /// Puts the registry's current version into the table.
    pub(super) fn refresh_cluster_version(&self) {
        let current = self.cluster_version.borrow().map(ClusterVersion).unwrap_or_default();
        if self.read(|contents| contents.table.cluster_version()) >= current {
            return;
        }
        let mut contents = self.contents.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(object) = self.version_object() {
            self.publish(&mut contents, Event::Put(object));
        }
    }

    /// Keeps the cluster's version in the table current, until this master stops.
    pub(super) async fn follow_cluster_version(&self) {
        let mut version = self.cluster_version.clone();
        while version.changed().await.is_ok() {
            self.refresh_cluster_version();
        }
    }

    /// Applies the changes after the store's revision `seen`, as they come. Never returns.
    pub(super) async fn follow(&self, store: &ReservedRows, mut seen: u64) {
        let mut changed = store.changed();
        loop {
            changed.mark_unchanged();
            let result = match self.read_changes(store, seen).await {
                // Another master's database has replaced this one's, and lacks the history.
                Err(_) => self.load(store).await,
                reached => reached,
            };
            match result {
                Ok(reached) => seen = reached,
                Err(status) => error!(error = status.message(), "cannot read the cluster objects"),
            }
            changed.changed().await.expect("the sender is in the store");
        }
    }

    async fn read_changes(&self, store: &ReservedRows, mut seen: u64) -> Result<u64, Status> {
        loop {
            let (transactions, reached) = store.changes(PREFIX, seen).await?;
            if transactions.is_empty() {
                return Ok(reached);
            }
            for transaction in transactions {
                let events = transaction.changes.iter().filter_map(|row| {
                    let key = rows::object_key(&row.key)?;
                    let value = row.value.as_ref();
                    let object = value.and_then(|it| decode(&row.key, it, transaction.revision));
                    Some(object.map_or(Event::Remove(key), Event::Put))
                });
                self.apply(Vec::from_iter(events), transaction.revision);
            }
            seen = reached;
        }
    }

    fn apply(&self, events: impl IntoIterator<Item = Event>, revision: u64) {
        let mut contents = self.contents.write().unwrap_or_else(PoisonError::into_inner);
        for event in events {
            self.publish(&mut contents, event);
        }
        contents.revision = revision;
        self.revision.send_replace(revision);
    }

    fn publish(&self, contents: &mut Contents, event: Event) {
        contents.space.apply(&contents.table, &event);
        contents.table.apply(&event);
        // It fails without subscribers.
        let _ = self.events.send(event);
    }
}

fn decode(key: &str, value: &[u8], version: u64) -> Option<Arc<Object>> {
    let object = rows::decode(value, version);
    object.inspect_err(|error| error!(key, %error, "cannot read an object")).ok().map(Arc::new)
}
