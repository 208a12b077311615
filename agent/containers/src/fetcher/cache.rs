//! What is asked for often is kept on the agent: `--fetcher_cache_size` bytes of it, those that were used
//! last. It is never asked whether something has changed: a new version wants a new URI, as in Mesos.
//!
//! Requests for a thing that is being fetched already wait for it.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use meros_runtime::sync::lock;
use tokio::sync::OnceCell;

/// Files of one agent, in a directory that is its own.
#[derive(Debug)]
pub(super) struct Cache {
    directory: PathBuf,
    bytes_max: u64,
    /// Held or promised, also to files that are not listed any more.
    bytes: Arc<AtomicU64>,
    entries: Mutex<Entries>,
}

/// The user with whose rights it was fetched, and the URI.
pub(super) type Key = (Option<u32>, String);

#[derive(Debug, Default)]
struct Entries {
    all: HashMap<Key, Entry>,
    /// Counts uses, so that the least recently used one is known.
    uses: u64,
}

#[derive(Debug)]
struct Entry {
    file: Arc<OnceCell<Result<Arc<Room>, Miss>>>,
    last_used: u64,
}

/// Why the cache can't serve a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Miss {
    /// It can't be kept: it is to be fetched past the cache.
    Unkept(String),
    /// It can't be had.
    Failed(String),
}

/// A place in the cache, with or without a file in it. It is given up with the last who holds it.
#[derive(Debug)]
pub(super) struct Room {
    path: PathBuf,
    bytes: u64,
    all_bytes: Arc<AtomicU64>,
}

impl Cache {
    /// An empty cache: what an earlier agent kept is gone.
    ///
    /// # Errors
    /// What the system says.
    pub(super) fn open(directory: PathBuf, bytes_max: u64) -> io::Result<Self> {
        match fs::remove_dir_all(&directory) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => fs::create_dir_all(&directory)?,
        }
        meros_runtime::private::restrict(&directory);
        let (bytes, entries) = (Arc::default(), Mutex::default());
        Ok(Self { directory, bytes_max, bytes, entries })
    }

    /// What is kept under `key`, or what `fetch` puts there.
    ///
    /// # Errors
    /// Those of `fetch`. Who waited for another's attempt that failed is to make one of his own past the
    /// cache, at the same time as all others who waited; the next who asks knows nothing of it.
    pub(super) async fn get<F>(
        &self,
        key: Key,
        fetch: impl FnOnce() -> F,
    ) -> Result<Arc<Room>, Miss>
    where
        F: Future<Output = Result<Room, Miss>>,
    {
        let file = {
            let mut entries = self.entries();
            entries.uses += 1;
            let last_used = entries.uses;
            let entry = entries.all.entry(key.clone());
            let entry = entry.or_insert_with(|| Entry { file: Arc::default(), last_used });
            entry.last_used = last_used;
            Arc::clone(&entry.file)
        };
        let mut is_own = false;
        let own = &mut is_own;
        let fetch = || async move {
            *own = true;
            fetch().await.map(Arc::new)
        };
        let got = file.get_or_init(fetch).await.clone();
        got.map_err(|miss| {
            let mut entries = self.entries();
            if entries.all.get(&key).is_some_and(|entry| Arc::ptr_eq(&entry.file, &file)) {
                entries.all.remove(&key);
            }
            match miss {
                Miss::Failed(why) if !is_own => Miss::Unkept(format!("another got: {why}")),
                miss => miss,
            }
        })
    }

    /// The used bytes and the capacity.
    pub(super) fn size(&self) -> (u64, u64) {
        (self.bytes.load(Ordering::Relaxed), self.bytes_max)
    }

    /// Room for so many bytes. What was used longest ago, and is not in use now, makes way for it.
    pub(super) fn reserve(&self, bytes: u64) -> Option<Room> {
        let mut entries = self.entries();
        let idle = entries.all.values().filter(|entry| entry.is_idle());
        let idle: u64 = idle.filter_map(|entry| Some(entry.room()?.bytes)).sum();
        let in_use = self.bytes.load(Ordering::Relaxed).saturating_sub(idle);
        if in_use.saturating_add(bytes) > self.bytes_max {
            return None;
        }
        while self.bytes.load(Ordering::Relaxed).saturating_add(bytes) > self.bytes_max {
            let idle = entries.all.iter().filter(|(_, entry)| entry.is_idle());
            let oldest = idle.min_by_key(|(_, entry)| entry.last_used).map(|(key, _)| key.clone());
            entries.all.remove(&oldest?);
        }
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        let path = self.directory.join(uuid::Uuid::new_v4().to_string());
        Some(Room { path, bytes, all_bytes: Arc::clone(&self.bytes) })
    }

    fn entries(&self) -> MutexGuard<'_, Entries> {
        // A panic elsewhere leaves the map whole: each change is one insert or remove.
        lock(&self.entries)
    }
}

impl Entry {
    fn room(&self) -> Option<&Arc<Room>> {
        self.file.get()?.as_ref().ok()
    }

    /// Whether it is complete and not being read.
    fn is_idle(&self) -> bool {
        let is_unread = |room: &Arc<Room>| Arc::strong_count(room) == 1;
        Arc::strong_count(&self.file) == 1 && self.room().is_some_and(is_unread)
    }
}

impl Room {
    /// Makes its file.
    ///
    /// # Errors
    /// What the system says.
    pub(super) fn create(&self) -> io::Result<File> {
        File::create(&self.path)
    }

    /// How long its file is to be.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Opens its file for reading.
    ///
    /// # Errors
    /// What the system says.
    pub(super) fn open(&self) -> io::Result<File> {
        File::open(&self.path)
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        // There may be none yet, and what is left goes when the next agent starts.
        let _ = fs::remove_file(&self.path);
        self.all_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    fn key(name: &str) -> Key {
        (None, name.to_owned())
    }

    async fn put(cache: &Cache, name: &str, bytes: u64) -> Result<Arc<Room>, Miss> {
        let fetch = async || {
            let room = cache.reserve(bytes).ok_or_else(|| Miss::Unkept("no room".to_owned()))?;
            let written = room.create().and_then(|mut file| file.write_all(name.as_bytes()));
            written.map(|()| room).map_err(|error| Miss::Unkept(error.to_string()))
        };
        cache.get(key(name), fetch).await
    }

    async fn has(cache: &Cache, name: &str) -> bool {
        let missing = async || Err(Miss::Failed("it is not there".to_owned()));
        cache.get(key(name), missing).await.is_ok()
    }

    #[tokio::test]
    async fn what_was_used_longest_ago_makes_way_unless_it_is_in_use() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let cache = Cache::open(dir.path().join("cache"), 10).expect("writable");
        drop(put(&cache, "a", 4).await.expect("there is room"));
        let held = put(&cache, "b", 4).await.expect("there is room");
        assert!(has(&cache, "a").await);
        drop(put(&cache, "c", 4).await.expect("a makes way, since b is held"));
        assert!(!has(&cache, "a").await && has(&cache, "b").await && has(&cache, "c").await);
        put(&cache, "d", 7).await.expect_err("b and d are too much");
        assert!(has(&cache, "c").await, "it needn't make way for nothing");
        drop(held);
        drop(put(&cache, "e", 10).await.expect("all make way"));
        put(&cache, "f", 11).await.expect_err("it is more than all");
        assert_eq!(fs::read_dir(dir.path().join("cache")).expect("readable").count(), 1);
    }

    #[tokio::test]
    async fn many_who_want_the_same_have_it_fetched_once() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let cache = Cache::open(dir.path().join("cache"), 10).expect("writable");
        let fetched = AtomicU64::new(0);
        let get = || {
            cache.get(key("a"), async || {
                fetched.fetch_add(1, Ordering::Relaxed);
                tokio::task::yield_now().await;
                cache.reserve(1).ok_or_else(|| Miss::Unkept("no room".to_owned()))
            })
        };
        let (first, second, third) = tokio::join!(get(), get(), get());
        let (first, second) = (first.expect("there is room"), second.expect("it is there"));
        assert!(Arc::ptr_eq(&first, &second) && third.is_ok());
        assert_eq!(fetched.into_inner(), 1);
    }

    #[tokio::test]
    async fn who_waited_for_a_fetch_that_failed_tries_past_the_cache() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let cache = Cache::open(dir.path().join("cache"), 10).expect("writable");
        let attempts = AtomicU64::new(0);
        let get = || {
            cache.get(key("a"), async || {
                attempts.fetch_add(1, Ordering::Relaxed);
                tokio::task::yield_now().await;
                Err(Miss::Failed("404".to_owned()))
            })
        };
        let (first, second, third) = tokio::join!(get(), get(), get());
        assert_eq!(first.expect_err("it failed"), Miss::Failed("404".to_owned()));
        for other in [second, third] {
            assert!(matches!(other, Err(Miss::Unkept(_))), "{other:?}");
        }
        get().await.expect_err("it is tried again");
        assert_eq!(attempts.into_inner(), 2);
    }
}
