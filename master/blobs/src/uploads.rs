//! Uploads that are under way at this master. Each is a partial file, so it goes on after a restart.

use std::collections::BTreeMap;
use std::fs;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use meros_namespaces::Limit;
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::sync::lock;
use uuid::Uuid;

use crate::partial::{Body, Locked, Partial};
use crate::store::check_open;
use crate::{BlobError, Blobs};

/// The most open uploads of one namespace at one master.
const UPLOADS_MAX: usize = 64;
/// At that limit, an upload that is idle for so long gives way. Docker never ends those of an interrupted push.
const ABANDONED_AFTER: Duration = Duration::from_secs(10);

/// By namespace and id.
#[derive(Default)]
pub(crate) struct Uploads(Mutex<BTreeMap<(String, Uuid), Arc<Upload>>>);

pub(crate) struct Upload {
    pub(crate) namespace: String,
    pub(crate) id: Uuid,
    partial: Arc<tokio::sync::Mutex<Partial>>,
    /// For the quota, which can't wait for the lock.
    bytes: AtomicU64,
    last_used: Mutex<Instant>,
}

impl Uploads {
    fn of(&self, namespace: &str) -> Vec<Arc<Upload>> {
        let own = (namespace.to_owned(), Uuid::nil())..=(namespace.to_owned(), Uuid::max());
        lock(&self.0).range(own).map(|it| Arc::clone(it.1)).collect()
    }

    /// Forgets those whose files have been deleted for their age.
    pub(crate) fn forget_idle(&self, age: Duration) {
        lock(&self.0).retain(|_, upload| !upload.is_idle_for(age));
    }
}

impl Upload {
    /// Waits for a write that is under way.
    pub(crate) async fn lock(&self) -> Result<Locked, BlobError> {
        let partial = Arc::clone(&self.partial).lock_owned().await;
        if partial.is_closed { Err(BlobError::UnknownUpload) } else { Ok(partial) }
    }

    fn is_idle_for(&self, span: Duration) -> bool {
        lock(&self.last_used).elapsed() >= span && self.partial.try_lock().is_ok()
    }
}

impl Blobs {
    pub(crate) async fn begin_upload(&self, namespace: &str) -> Result<Arc<Upload>, BlobError> {
        self.objects.catch_up().await?;
        self.objects.read(|it| check_open(&it.table, namespace))?;
        let open = self.uploads.of(namespace);
        if open.len() >= UPLOADS_MAX {
            let abandoned = open.iter().filter(|it| it.is_idle_for(ABANDONED_AFTER));
            let full =
                || BlobError::TooMany(format!("the namespace has {UPLOADS_MAX} open uploads"));
            self.end_upload(abandoned.min_by_key(|it| *lock(&it.last_used)).ok_or_else(full)?)
                .await;
        }
        self.open_upload(namespace, Uuid::new_v4()).await
    }

    pub(crate) async fn find_upload(
        &self,
        namespace: &str,
        id: &str,
    ) -> Result<Arc<Upload>, BlobError> {
        let id = Uuid::parse_str(id).map_err(|_| BlobError::UnknownUpload)?;
        let open = lock(&self.uploads.0).get(&(namespace.to_owned(), id)).cloned();
        match open {
            Some(upload) => Ok(upload),
            None if self.files.partial_path(&file_name(namespace, id)).is_file() => {
                self.open_upload(namespace, id).await
            }
            None => Err(BlobError::UnknownUpload),
        }
    }

    /// `offset`: where the client says that the body belongs.
    pub(crate) async fn append(
        &self,
        upload: &Upload,
        offset: Option<u64>,
        body: Body,
    ) -> Result<Locked, BlobError> {
        let (partial, namespace) = (upload.lock().await?, &upload.namespace);
        if offset.is_some_and(|it| it != partial.bytes) {
            return Err(BlobError::WrongOffset(partial.bytes));
        }
        let quota = self
            .objects
            .read(|it| Some((it.table.rules(namespace)?, it.table.blob_bytes(namespace))));
        let check = |bytes: u64| {
            upload.bytes.store(bytes, Ordering::Relaxed);
            *lock(&upload.last_used) = Instant::now();
            let Some((rules, stored)) = &quota else { return Ok(()) };
            let open = self.uploads.of(namespace);
            let arriving: u64 = open.iter().map(|it| it.bytes.load(Ordering::Relaxed)).sum();
            let judged = rules.judge_count(Limit::ImageBytes, *stored, stored + arriving);
            judged.map_err(|why| {
                BlobError::Denied(format!("{why}; `meros image prune` may make room, and with --older-than 0s also removes what a failed push has left"))
            })
        };
        let received = Partial::receive(partial, body, check).await;
        if matches!(
            received,
            Err(BlobError::Denied(_) | BlobError::TooLarge(_) | BlobError::Disk(_))
        ) {
            self.end_upload(upload).await;
        }
        received
    }

    /// Deletes its file, unless that has become a blob.
    pub(crate) async fn end_upload(&self, upload: &Upload) {
        upload.partial.lock().await.is_closed = true;
        let path = self.files.partial_path(&file_name(&upload.namespace, upload.id));
        // What can't be deleted now goes with the old partial files.
        let _ = spawn_blocking(move || fs::remove_file(path)).await;
        lock(&self.uploads.0).remove(&(upload.namespace.clone(), upload.id));
    }

    async fn open_upload(&self, namespace: &str, id: Uuid) -> Result<Arc<Upload>, BlobError> {
        // Two requests must not open one file.
        let _turn = self.transfer_turn(&crate::Digest::of(id.as_bytes())).await;
        let key = (namespace.to_owned(), id);
        if let Some(upload) = lock(&self.uploads.0).get(&key) {
            return Ok(Arc::clone(upload));
        }
        let (files, path) =
            (self.files.clone(), self.files.partial_path(&file_name(namespace, id)));
        let partial = spawn_blocking(move || Partial::open(&files, &path)).await??;
        let upload = Arc::new(Upload {
            namespace: namespace.to_owned(),
            id,
            bytes: partial.bytes.into(),
            partial: Arc::new(partial.into()),
            last_used: Instant::now().into(),
        });
        lock(&self.uploads.0).insert(key, Arc::clone(&upload));
        Ok(upload)
    }
}

fn file_name(namespace: &str, id: Uuid) -> String {
    format!("{namespace}.{id}")
}
