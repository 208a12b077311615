//! The handle of a master's blobs, and the steps by which an upload becomes one.

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, Weak};
use std::time::Instant;

use bytes::Bytes;
use futures_util::Stream;
use meros_access::{Guard, not_authorized};
use meros_master_term::log::raft::{Node, Registry};
use meros_master_term::objects::{ObjectError, Objects, Transaction};
use meros_objects::kinds::blob::Blob;
use meros_objects::kinds::image::Image;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::{Key, Object, Spec};
use meros_plugin_api::authz::{self, Action};
use meros_proto::caller::Caller;
use meros_runtime::client::role::RoleClient;
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::sync::lock;
use serde_json::json;
use tokio::sync::{Notify, OwnedMutexGuard};

use crate::files::Files;
use crate::partial::{Body, Locked, Partial, body_of};
use crate::uploads::Uploads;
use crate::{BlobError, Digest};

pub struct Parts {
    pub objects: Objects,
    pub masters: Node<Registry>,
    /// This master's, as the others know it.
    pub address: String,
    pub guard: Guard,
    pub work_dir: PathBuf,
}

/// Every master has one, whether it leads or not.
pub struct Blobs {
    pub(crate) objects: Objects,
    pub(crate) masters: Node<Registry>,
    pub(crate) address: String,
    pub(crate) client: RoleClient,
    guard: Guard,
    pub(crate) files: Files,
    pub(crate) uploads: Uploads,
    /// The objects whose files are stored and that may yet be committed, and since when. Nothing deletes those files.
    pub(crate) awaited: Mutex<BTreeMap<Key, Instant>>,
    /// A blob comes from other masters only once at a time.
    transfers: Mutex<HashMap<Digest, Weak<tokio::sync::Mutex<()>>>>,
    /// A file is missing.
    pub(crate) is_behind: Notify,
}

impl Blobs {
    pub fn new(Parts { objects, masters, address, guard, work_dir }: Parts) -> Arc<Self> {
        Arc::new(Self {
            client: RoleClient::new(masters.identities()),
            objects,
            masters,
            address,
            guard,
            files: Files::new(&work_dir),
            uploads: Uploads::default(),
            awaited: Mutex::default(),
            transfers: Mutex::default(),
            is_behind: Notify::new(),
        })
    }

    /// Checks `ViewObject` or `UpdateObject` on a namespace's images.
    pub fn check(&self, caller: &Caller, action: Action, namespace: &str) -> Result<(), BlobError> {
        meros_objects::check_label_name(namespace).map_err(BlobError::Invalid)?;
        let object =
            authz::Object::Stored { kind: Image::KIND.name, namespace: Some(namespace), name: "" };
        let verb = if action == Action::ViewObject { "view" } else { "change" };
        let what = || format!("{verb} the images of the namespace {namespace}");
        let refusal = || BlobError::Denied(not_authorized(&what(), action));
        self.guard.permits(caller, action, object).then_some(()).ok_or_else(refusal)
    }

    /// Stores a whole blob of about so many `bytes` for a namespace. Without room for it, another master does that.
    pub async fn import(
        self: &Arc<Self>,
        namespace: &str,
        digest: &Digest,
        bytes: u64,
        pieces: impl Stream<Item = Result<Bytes, hyper::Error>> + Send + 'static,
    ) -> Result<(), BlobError> {
        let (files, body) = (self.files.clone(), body_of(pieces));
        let has_room = spawn_blocking(move || files.has_room_for(bytes)).await?;
        match self.random_peer().filter(|_| !has_room) {
            Some(address) => self.upload_to(&address, namespace, digest, body).await,
            None => self.store(namespace, digest, body, Blob::default()).await,
        }
    }

    /// The same with the spec of a manifest.
    pub(crate) async fn store(
        self: &Arc<Self>,
        namespace: &str,
        digest: &Digest,
        body: Body,
        spec: Blob,
    ) -> Result<(), BlobError> {
        let upload = self.begin_upload(namespace).await?;
        let stored = async {
            let partial = self.append(&upload, None, body).await?;
            self.keep(namespace, digest, partial, spec).await
        };
        let stored = stored.await;
        self.end_upload(&upload).await;
        stored
    }

    /// Returns when a majority has the blob, and its object is committed.
    pub(crate) async fn keep(
        self: &Arc<Self>,
        namespace: &str,
        digest: &Digest,
        partial: Locked,
        spec: Blob,
    ) -> Result<(), BlobError> {
        partial.verify(digest)?;
        let (key, spec) = (key_of(namespace, digest), Blob { bytes: partial.bytes, ..spec });
        // A refused blob would stay on all disks, and count toward no quota.
        self.objects.change(|it| blob_object(it, &key, &spec).map(drop)).await?;
        self.await_object(key.clone());
        self.place(partial).await?;
        self.spread(&key, digest, spec.bytes).await?;
        self.objects.change(|it| blob_object(it, &key, &spec).map(|new| it.put(new))).await?;
        lock(&self.awaited).remove(&key);
        Ok(())
    }

    /// Keeps the file of a blob whose object is about to be committed.
    pub(crate) fn await_object(&self, key: Key) {
        lock(&self.awaited).insert(key, Instant::now());
    }

    /// The same for another master's upload. No event would end the wait for an object that exists.
    pub(crate) fn await_new_object(&self, key: Key) {
        let mut awaited = lock(&self.awaited);
        if self.objects.read(|it| it.table.get(&key).is_none()) {
            awaited.insert(key, Instant::now());
        }
    }

    /// Stores what another master sends.
    pub(crate) async fn take_copy(&self, digest: &Digest, body: Body) -> Result<(), BlobError> {
        let (files, path) = (self.files.clone(), self.files.temporary()?);
        let open = move || Partial::open(&files, &path).map(|partial| (partial, path));
        let (partial, _path) = spawn_blocking(open).await??;
        let partial = Arc::new(tokio::sync::Mutex::new(partial)).lock_owned().await;
        let partial = Partial::receive(partial, body, |_| Ok(())).await?;
        partial.verify(digest)?;
        self.place(partial).await
    }

    pub(crate) async fn transfer_turn(&self, digest: &Digest) -> OwnedMutexGuard<()> {
        let turn = {
            let mut all = lock(&self.transfers);
            all.retain(|_, turn| turn.strong_count() > 0);
            let turn = all.get(digest).and_then(Weak::upgrade).unwrap_or_default();
            all.insert(digest.clone(), Arc::downgrade(&turn));
            turn
        };
        turn.lock_owned().await
    }

    /// An object, also if it was committed just now. What this master knows is found without a majority.
    pub(crate) async fn find(&self, key: &Key) -> Result<Option<Arc<Object>>, BlobError> {
        let known = || self.objects.read(|it| it.table.get(key).cloned());
        if known().is_none() {
            self.objects.catch_up().await?;
        }
        Ok(known())
    }

    async fn place(&self, mut partial: Locked) -> Result<(), BlobError> {
        let files = self.files.clone();
        Ok(spawn_blocking(move || partial.place(&files)).await??)
    }
}

pub(crate) fn key_of(namespace: &str, digest: &Digest) -> Key {
    Key::of::<Blob>(namespace, digest.digits())
}

/// Refuses new blobs and tags in a namespace that doesn't exist.
pub(crate) fn check_open(table: &meros_objects::Table, namespace: &str) -> Result<(), ObjectError> {
    let missing = || ObjectError::Missing(Key::of::<Namespace>("", namespace));
    table.has_namespace(namespace).then_some(()).ok_or_else(missing)
}

/// It has no status, so it no longer counts as unused.
fn blob_object(
    transaction: &Transaction<'_>,
    key: &Key,
    spec: &Blob,
) -> Result<Object, ObjectError> {
    let table = transaction.table;
    check_open(table, &key.namespace)?;
    if let Some(part) =
        spec.parts.iter().find(|it| table.spec::<Blob>(&key.namespace, it).is_none())
    {
        return Err(ObjectError::Invalid(format!("it names sha256:{part}, which wasn't pushed")));
    }
    // A manifest stays one, also if its bytes are uploaded as a layer.
    let old = table.spec::<Blob>(&key.namespace, &key.name).filter(|_| spec.media_type.is_none());
    let new =
        Object { key: key.clone(), spec: json!(old.as_ref().unwrap_or(spec)), ..Object::default() };
    transaction.check_room(&new).map(|()| new)
}
