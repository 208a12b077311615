//! The handle through which a master reads and changes objects.

use std::sync::Arc;
use std::time::Duration;

use meros_objects::Event;
use meros_proto::cluster_version::ClusterVersion;
use meros_runtime::clock::Clock;
use tokio::sync::{Mutex, broadcast};
use tokio::time::timeout;

use super::cache::{Cache, Contents};
use super::error::ObjectError;
use super::rows::REVISION;
use super::transaction::Transaction;
use crate::log::raft::{Node, Registry};
use crate::store::ReservedRows;

/// How long a read or a change may take.
const WAIT_MAX: Duration = Duration::from_secs(20);

/// Cheap to clone.
#[derive(Clone)]
pub struct Objects {
    store: ReservedRows,
    registry: Node<Registry>,
    cache: Arc<Cache>,
    /// Changes on one master wait for each other, in order, instead of conflicting.
    turn: Arc<Mutex<()>>,
}

impl Objects {
    /// Loads the objects. The future keeps them current, and never completes.
    pub async fn open(
        store: ReservedRows,
        registry: Node<Registry>,
    ) -> Result<(Self, impl Future<Output = ()>), ObjectError> {
        let version = registry.read_state(Registry::version);
        let version = version.map_err(|error| ObjectError::Unavailable(error.to_string()))?;
        let cache = Arc::new(Cache::new(version));
        let seen = cache.load(&store).await?;
        let objects =
            Self { store: store.clone(), registry, cache: cache.clone(), turn: Arc::default() };
        let following = async move {
            tokio::join!(cache.follow(&store, seen), cache.follow_cluster_version());
        };
        Ok((objects, following))
    }

    pub fn store(&self) -> &ReservedRows {
        &self.store
    }

    /// Reads this master's objects, which may lack the latest changes: see [`Objects::catch_up`].
    pub fn read<T>(&self, read: impl FnOnce(&Contents) -> T) -> T {
        self.cache.read(read)
    }

    /// As [`Objects::read`], with all changes that follow.
    pub fn subscribe<T>(
        &self,
        read: impl FnOnce(&Contents) -> T,
    ) -> (T, broadcast::Receiver<Event>) {
        self.cache.subscribe(read)
    }

    /// Waits until this master has all changes that any master has acknowledged.
    pub async fn catch_up(&self) -> Result<(), ObjectError> {
        in_time(async {
            let latest = self.store.latest(REVISION).await?;
            self.cache.reached(latest.map_or(0, |row| row.version)).await;
            self.cache.refresh_cluster_version();
            Ok(())
        })
        .await
    }

    /// Commits what `decide` puts into a transaction, and returns its result with the revision. It is called
    /// again if another master changed any object in the meantime.
    pub async fn change<T>(
        &self,
        mut decide: impl FnMut(&mut Transaction<'_>) -> Result<T, ObjectError>,
    ) -> Result<(T, u64), ObjectError> {
        in_time(async {
            let _turn = self.turn.lock().await;
            loop {
                self.catch_up().await?;
                let version = self.read(|contents| contents.table.cluster_version());
                let (result, changes, revision) = self.read(|contents| {
                    let mut transaction = Transaction::new(contents, Clock::start().now().wall);
                    (decide(&mut transaction), transaction.finish(), contents.revision)
                });
                let result = result?;
                let Some(changes) = changes else { return Ok((result, revision)) };
                if version == ClusterVersion::default() {
                    // The decision didn't know the version, which gates depend on.
                    self.until_founded().await;
                    continue;
                }
                if let Some(revision) = self.store.commit(changes).await? {
                    self.cache.reached(revision).await;
                    return Ok((result, revision));
                }
            }
        })
        .await
    }

    /// Waits until the cluster exists, or this master stops. A new master answers requests a moment before that.
    pub async fn until_founded(&self) {
        if let Ok(mut version) = self.registry.read_state(Registry::version) {
            let _ = version.wait_for(Option::is_some).await;
        }
    }
}

async fn in_time<T>(work: impl Future<Output = Result<T, ObjectError>>) -> Result<T, ObjectError> {
    let late = |_| Err(ObjectError::Unavailable("the masters' store didn't answer".to_owned()));
    timeout(WAIT_MAX, work).await.unwrap_or_else(late)
}
