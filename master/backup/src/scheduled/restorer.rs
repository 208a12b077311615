//! Carries out the stored restores: an agent writes the snapshot under a new id, and one change makes that the volume's.
//!
//! Invariant: while a master leads, each restore that hasn't ended has a task that will end it. A new leader begins
//! again, with another id.
//!
//! Another restore of the volume ends a running one, and so does the volume's removal. The backup's
//! time limit applies. In a paused cluster, a change of the leader makes the restore fail.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meros_master_term::objects::ObjectError::{self, Conflict};
use meros_master_term::objects::{Objects, Transaction};
use meros_master_volumes::lifecycle::delete_on;
use meros_objects::kinds::backup::Backup;
use meros_objects::kinds::volume::{Status, Volume};
use meros_objects::{Event, Key, Object, Spec, Table};
use meros_proto::cluster_version::Gate;
use meros_proto::spans;
use meros_restic::Work;
use meros_runtime::spawn::spawn;
use meros_volumes::Restore;
use serde_json::json;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use tracing::{info, warn};

use super::restore::once_unused;
use super::schedule::RETRY_PAUSE;
use super::{Backups, agents, repository};

/// How long an agent keeps the data that a restore has replaced.
const REPLACED_KEPT: Duration = Duration::from_hours(24);

/// Works while this master leads. Removing a volume, or restoring it again, ends its restore.
pub(super) async fn run_restores(backups: Arc<Backups>) {
    let mut tasks = BTreeMap::new();
    let follow = |tasks: &mut BTreeMap<Key, (String, _)>, volume: &Object| {
        let (key, request) = (volume.key.clone(), running_request(volume));
        match request {
            Some(request) if tasks.get(&key).is_some_and(|task| task.0 == request) => {}
            Some(request) => {
                let task = spawn(run(Arc::clone(&backups), key.clone(), request.clone()));
                tasks.insert(key, (request, AbortOnDropHandle::new(task)));
            }
            None => drop(tasks.remove(&key)),
        }
    };
    loop {
        let (volumes, mut events) = backups.term.objects.subscribe(|it| {
            tasks.retain(|key, _| it.table.get(key).is_some());
            Vec::from_iter(it.table.list(Volume::KIND.name, None).cloned())
        });
        volumes.into_iter().for_each(|volume| follow(&mut tasks, &volume));
        loop {
            match events.recv().await {
                Ok(Event::Put(object)) => follow(&mut tasks, &object),
                Ok(Event::Remove(key)) => drop(tasks.remove(&key)),
                Ok(Event::All(_)) | Err(_) => break,
            }
        }
    }
}

/// The request of a volume's restore that is under way. Most objects need not be parsed.
fn running_request(object: &Object) -> Option<String> {
    object.status.get("restore").filter(|_| object.key.kind == Volume::KIND.name)?;
    Some(object.volume_status().running_restore()?.request.clone())
}

/// Returns when the result is stored.
async fn run(backups: Arc<Backups>, key: Key, request: String) {
    let objects = &backups.term.objects;
    let reason = loop {
        match attempt(&backups, &key, &request).await {
            Ok(()) => return,
            Err(ObjectError::NoLeader(_) | ObjectError::Unavailable(_)) => sleep(RETRY_PAUSE).await,
            Err(error) => break error.to_string(),
        }
    };
    warn!(volume = %key, reason, "a restore has failed");
    let fail = |transaction: &mut Transaction<'_>| {
        if let Ok((object, status, restore)) = find(transaction.table, &key, &request) {
            let error = Some(reason.clone());
            store(transaction, object, status, Restore { has_ended: true, error, ..restore });
        }
        Ok(())
    };
    while objects.change(fail).await.is_err() {
        sleep(RETRY_PAUSE).await;
    }
}

async fn attempt(backups: &Backups, key: &Key, request: &str) -> Result<(), ObjectError> {
    let (term, copy) = (&backups.term, uuid::Uuid::new_v4().simple().to_string());
    let (restore, _) = term.objects.change(|it| begin_attempt(it, key, request, &copy)).await?;
    let _turn = backups.turns.take(&key.namespace).await;
    let (backup, repository) =
        repository::of(backups, &Key::of::<Backup>(&key.namespace, &restore.backup)).await?;
    let agent = agents::wait_for(term, Some(&restore.agent.id)).await.map_err(Conflict)?;
    let volume = (key.namespace.clone(), key.name.clone());
    let work = Work::Restore { snapshot: restore.snapshot.clone(), volume, id: copy };
    let limit = Duration::from_secs(backup.timeout_seconds.into());
    let late =
        |_| Err(format!("it took longer than the backup's time limit, {}", spans::text(limit)));
    let written = timeout(limit, agents::order(term, &agent, &repository, work)).await;
    let () = written.unwrap_or_else(late).map_err(Conflict)?;
    // A task of its own, so that a restore that is ended now leaves no copy behind.
    let ending = spawn(use_copy(term.objects.clone(), key.clone(), restore));
    ending.await.map_err(|panic| Conflict(panic.to_string()))?
}

/// Gives the restore the id of a new copy, and has the copy of an earlier attempt deleted.
fn begin_attempt(
    transaction: &mut Transaction<'_>,
    key: &Key,
    request: &str,
    copy: &str,
) -> Result<Restore, ObjectError> {
    let table = transaction.table;
    let (object, status, earlier) = find(table, key, request)?;
    if !earlier.copy.is_empty() {
        // Restored masters, or those of the previous release in between, may have missed that the volume was used since.
        if table.pause().is_some() || !table.cluster_version().allows(Gate::JUDGED_BACKUPS) {
            return Err(Conflict("the leading master has changed meanwhile".to_owned()));
        }
        delete_on(transaction, &object, (&earlier.copy, earlier.agent.clone()), None);
    }
    let restore = Restore { copy: copy.to_owned(), ..earlier };
    store(transaction, object, status, restore.clone());
    Ok(restore)
}

/// Makes the copy that an agent has written the volume's, or else has it deleted.
async fn use_copy(objects: Objects, key: Key, restore: Restore) -> Result<(), ObjectError> {
    let volume = objects.read(|it| it.table.get(&key).cloned());
    let switched = once_unused(&objects, &key, |it| switch(it, &key, &restore)).await;
    if switched.is_ok() {
        info!(volume = %key, "restored a volume");
    } else if let Some(volume) = volume {
        let clean_up = objects.change(|it| {
            if it.table.volume(&key.namespace, &key.name).is_none_or(|it| it.id != restore.copy) {
                delete_on(it, &volume, (&restore.copy, restore.agent.clone()), None);
            }
            Ok(())
        });
        clean_up.await?;
    }
    switched
}

fn switch(
    transaction: &mut Transaction<'_>,
    key: &Key,
    restore: &Restore,
) -> Result<(), ObjectError> {
    let (object, mut status, stored) = find(transaction.table, key, &restore.request)?;
    if status.id != restore.replaces || stored.copy != restore.copy {
        return Err(changed(key));
    }
    tell_backups(transaction, key);
    if let Some(former) = status.agent.replace(restore.agent.clone()) {
        let had_data = !status.awaits_restore || status.conflict.is_some();
        let after = had_data.then(|| (transaction.now + REPLACED_KEPT).to_string());
        delete_on(transaction, &object, (&status.id, former), after);
    }
    status.switch_copy(&restore.copy);
    store(transaction, object, status, Restore { has_ended: true, ..stored });
    Ok(())
}

/// A volume, its status, and the restore of this request, if that is still under way.
fn find(table: &Table, key: &Key, request: &str) -> Result<(Object, Status, Restore), ObjectError> {
    let object = Object::clone(table.get(key).ok_or_else(|| changed(key))?);
    let status = object.volume_status();
    let restore = status.running_restore().filter(|restore| restore.request == request).cloned();
    Ok((object, status, restore.ok_or_else(|| changed(key))?))
}

fn store(transaction: &mut Transaction<'_>, volume: Object, status: Status, restore: Restore) {
    let status = json!(Status { restore: Some(Box::new(restore)), ..status });
    transaction.put(Object { status, ..volume });
}

fn changed(key: &Key) -> ObjectError {
    Conflict(format!("the {key} was removed, moved or restored meanwhile"))
}

/// The backups of a restored volume keep their last snapshot of it, and don't warn of the change.
fn tell_backups(transaction: &mut Transaction<'_>, volume: &Key) {
    let table = transaction.table;
    for backup in table.list(Backup::KIND.name, Some(&volume.namespace)) {
        if backup.backup().is_some_and(|it| it.covers(&volume.name)) {
            let mut status = backup.backup_status();
            status.restored.insert(volume.name.clone(), transaction.now.to_string());
            transaction.put(Object { status: json!(status), ..Object::clone(backup) });
        }
    }
}
