//! Keeps this master's files equal to the objects: fetches, deletes and verifies.
//!
//! A damaged copy is replaced when it is next read, and at the latest after about a week.

use std::collections::BTreeSet;
use std::fs;
use std::sync::Arc;
use std::time::Duration;

use meros_objects::kinds::blob::Blob;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::{DEFAULT_NAMESPACE, Event, Spec, Table};
use meros_runtime::backoff::Backoff;
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::sync::lock;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::{sleep, timeout};
use tracing::{debug, info};

use crate::store::key_of;
use crate::{Blobs, Digest};

const RETRY_PAUSES: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(60));
const SWEEP_INTERVAL: Duration = Duration::from_hours(1);
/// After this time an idle upload is given up, and so is a file whose object was never committed.
const LEFTOVER_AGE: Duration = Duration::from_hours(12);
/// Each blob is read after so long, so that damage is found while there is a good copy.
const VERIFY_AGE: Duration = Duration::from_hours(7 * 24);
/// So many of them in one sweep.
const VERIFIED_MAX: usize = 256;

impl Blobs {
    /// Never completes.
    pub async fn run(self: Arc<Self>) {
        let sweeping = async {
            loop {
                sleep(SWEEP_INTERVAL).await;
                // A master that is behind doesn't know all objects.
                if self.objects.catch_up().await.is_ok() {
                    let blobs = Arc::clone(&self);
                    let _ = spawn_blocking(move || blobs.sweep()).await;
                }
            }
        };
        tokio::join!(self.follow_objects(), self.fetch_missing(), sweeping);
    }

    /// The blobs of all namespaces for which this master has no file.
    pub(crate) async fn missing(&self) -> BTreeSet<Digest> {
        let named = |table: &Table| -> BTreeSet<Digest> {
            table.list(Blob::KIND.name, None).filter_map(|it| Digest::named(&it.key.name)).collect()
        };
        let (mut all, files) = (self.objects.read(|it| named(&it.table)), self.files.clone());
        if all.is_empty() {
            return all;
        }
        let lacking = move || {
            all.retain(|digest| !files.has(digest));
            all
        };
        spawn_blocking(lacking).await.unwrap_or_default()
    }

    async fn follow_objects(self: &Arc<Self>) {
        let ((), mut events) = self.objects.subscribe(|_| ());
        loop {
            match events.recv().await {
                Ok(Event::Put(object)) if object.key.kind == Blob::KIND.name => {
                    lock(&self.awaited).remove(&object.key);
                    if Digest::named(&object.key.name).is_some_and(|it| !self.files.has(&it)) {
                        self.is_behind.notify_one();
                    }
                }
                Ok(Event::Remove(key)) if key.kind == Blob::KIND.name => {
                    let (blobs, digest) = (Arc::clone(self), Digest::named(&key.name));
                    let _ =
                        spawn_blocking(move || digest.map(|it| blobs.delete_if_unused(&it))).await;
                }
                Ok(Event::Put(_) | Event::Remove(_)) => {}
                // The next sweep deletes what has gone meanwhile.
                Ok(Event::All(_)) | Err(RecvError::Lagged(_)) => self.is_behind.notify_one(),
                Err(RecvError::Closed) => return,
            }
        }
    }

    async fn fetch_missing(&self) {
        let mut pauses = RETRY_PAUSES;
        loop {
            let (mut fetched, mut has_failed) = (0, false);
            for digest in self.missing().await {
                match self.fetch(&digest).await {
                    Ok(()) => fetched += 1,
                    Err(error) => {
                        debug!(%digest, %error, "cannot fetch a blob");
                        has_failed = true;
                    }
                }
            }
            if fetched > 0 {
                info!(blobs = fetched, "fetched what this master lacked of images and files");
            }
            let pause = pauses.pause_if(has_failed).unwrap_or(Duration::MAX);
            let _ = timeout(pause, self.is_behind.notified()).await;
        }
    }

    /// Blocks.
    fn sweep(&self) {
        self.uploads.forget_idle(LEFTOVER_AGE);
        lock(&self.awaited).retain(|_, since| since.elapsed() < LEFTOVER_AGE);
        for (path, _) in self.files.partial().filter(|it| it.1 >= LEFTOVER_AGE) {
            // The next sweep tries again.
            let _ = fs::remove_file(path);
        }
        // After a restore, files without an object may be all that is left of an image.
        let is_paused = self.objects.read(|it| it.table.pause().is_some());
        let mut verified = 0;
        for (digest, age) in self.files.whole().filter(|it| it.1 >= LEFTOVER_AGE) {
            let is_deleted = !is_paused && self.delete_if_unused(&digest);
            if !is_deleted && age >= VERIFY_AGE && verified < VERIFIED_MAX {
                self.files.verify(&digest);
                verified += 1;
            }
        }
        self.is_behind.notify_one();
    }

    /// Returns whether the file has gone. Blocks.
    fn delete_if_unused(&self, digest: &Digest) -> bool {
        // An object stops being awaited only when the table has it, and none begins to while this lock is held.
        let awaited = lock(&self.awaited);
        let is_used = awaited.keys().any(|key| key.name == digest.digits())
            || self.objects.read(|it| is_in_any_namespace(&it.table, digest));
        let aside = (!is_used).then(|| self.files.set_aside(digest));
        drop(awaited);
        aside.is_some()
    }
}

fn is_in_any_namespace(table: &Table, digest: &Digest) -> bool {
    let named = table.list(Namespace::KIND.name, None).map(|it| it.key.name.as_str());
    named.chain([DEFAULT_NAMESPACE]).any(|it| table.get(&key_of(it, digest)).is_some())
}
