//! The repository of a backup. Only its key decides which one that is.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use meros_master_term::Term;
use meros_master_term::objects::ObjectError;
use meros_objects::kinds::backup_destination::Destination;
use meros_objects::{Key, Object, Table};
use meros_plugin_api::authn::Realm;
use meros_plugin_api::authz::{self, Action};
use meros_restic::{Backup, Repository, Restic};
use meros_runtime::sync::lock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::Backups;

/// The only file in the snapshots of the cluster.
pub(super) const CLUSTER_FILE: &str = "cluster.backup";
/// So many runs of a namespace go on at once, and as many of its restores and listings.
const BACKUP_TURNS_MAX: usize = 4;

/// Limits the processes that each namespace causes.
#[derive(Default)]
pub(crate) struct Turns(Mutex<HashMap<String, Arc<Semaphore>>>);

impl Turns {
    pub(super) async fn take(&self, namespace: &str) -> OwnedSemaphorePermit {
        let new = || Arc::new(Semaphore::new(BACKUP_TURNS_MAX));
        let turns = Arc::clone(lock(&self.0).entry(namespace.to_owned()).or_insert_with(new));
        turns.acquire_owned().await.expect("it is never closed")
    }
}

/// The destination of the backup `key`, if that may use it.
pub fn destination_of(
    table: &Table,
    Key { namespace, .. }: &Key,
    Backup { destination: name, .. }: &Backup,
) -> Result<(Arc<Object>, Destination), ObjectError> {
    let key = Key::of::<Destination>("", name);
    let found = table.get(&key).and_then(|it| Some((Arc::clone(it), it.spec::<Destination>()?)));
    if namespace.is_empty() {
        return found.ok_or(ObjectError::Missing(key));
    }
    found.filter(|it| it.1.namespaces.contains(namespace)).ok_or_else(|| {
        ObjectError::Conflict(format!(
            "there is no {key} for the namespace {namespace}: the cluster's admin allows one with \
             `meros backup destination set`"
        ))
    })
}

/// No namespace has an underscore.
pub(super) fn folder_of(Key { namespace, name, .. }: &Key) -> String {
    format!("{}/{name}", if namespace.is_empty() { "_cluster" } else { namespace })
}

pub(super) async fn of(backups: &Backups, key: &Key) -> Result<(Backup, Repository), ObjectError> {
    let term = &backups.term;
    // ACLs that were written before there were backups may let anybody define a destination.
    let is_open =
        term.guard.authenticate(Realm::MasterReadWrite, None, None).is_ok_and(|anybody| {
            term.guard.permits(
                &anybody,
                Action::GetEndpoint,
                authz::Object::Path("/masters/backup"),
            )
        });
    if !(term.guard.is_cluster() || is_open && term.identity.address.ip().is_loopback()) {
        let why = "scheduled backups need masters and agents with --access cluster";
        return Err(ObjectError::Conflict(why.to_owned()));
    }
    let (backup, (object, mut destination)) = term.objects.read(|it| {
        let backup = it.table.get(key).and_then(|it| it.backup());
        let backup = backup.ok_or_else(|| ObjectError::Missing(key.clone()))?;
        destination_of(&it.table, key, &backup).map(|it| (backup, it))
    })?;
    destination.credentials =
        serde_json::from_str(&backups.secrets.read_credentials(&object).await?).ok();
    Ok((backup, Repository { destination, folder: folder_of(key) }))
}

/// For the backups of the cluster, which no agent gets.
pub(super) async fn on_this_host(term: &Term, repository: Repository) -> Result<Restic, String> {
    Restic::new(repository, &term.identity.work_dir.join("restic-cache")).await
}

/// Where a backup of the cluster is laid out or restored on trial. Its runs and verifications take turns.
pub(super) fn scratch_of(term: &Term, name: &str) -> std::path::PathBuf {
    term.identity.work_dir.join("restic-scratch").join(name)
}
