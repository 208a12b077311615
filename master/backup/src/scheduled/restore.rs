//! A user's request to give a volume the data of a snapshot. It is stored in the volume's status, from where the
//! [`restorer`](super::restorer) of this leader or of the next one carries it out.
//!
//! Invariant: from then on the volume exists and isn't new, also after a failure. So its tasks wait or fail, and none
//! starts on an empty one.

use std::sync::Arc;
use std::time::Duration;

use meros_api::backups::{AgentName, ListedSnapshot, Restored, Wish};
use meros_master_term::Term;
use meros_master_term::objects::ObjectError::{self, Conflict};
use meros_master_term::objects::{Objects, Transaction};
use meros_master_volumes::lifecycle::create_volume;
use meros_objects::kinds::volume::{Home, Status, Volume};
use meros_objects::{Key, Object, Table};
use meros_restic::{Found, History, Repository, Snapshot, Work};
use meros_runtime::spawn::spawn;
use meros_volumes::Restore;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use super::routes::describe;
use super::{Backups, agents};

/// How long the claims of ended tasks may take to end.
const RELEASE_WAIT: Duration = Duration::from_secs(10);

/// Stores the restore, unless this request has done so before, and waits for its end. The caller may change the volume
/// `key`. Dropping it ends only the waiting.
pub(super) async fn restore(
    backups: &Backups,
    (backup, repository): (&Key, Repository),
    key: Key,
    wish: Wish,
    request: String,
) -> Result<Value, ObjectError> {
    let term = &backups.term;
    let is_stored = term.objects.read(|it| restore_of(&it.table, &key, &request).is_some());
    if !is_stored {
        let turn = backups.turns.take(&key.namespace).await;
        let new =
            Restore { request: request.clone(), backup: backup.name.clone(), ..Restore::default() };
        let (term, repository, key) = (Arc::clone(term), repository.clone(), key.clone());
        // A task of its own, so that a client that leaves at once loses nothing.
        let beginning = spawn(async move {
            let _turn = turn;
            begin(&term, &repository, &key, &wish, new).await
        });
        beginning.await.map_err(|panic| ObjectError::Unavailable(panic.to_string()))??;
    }
    let Restore { snapshot: id, time, volume, bytes, note, agent, .. } =
        until_ended(&term.objects, &key, &request).await?;
    let agent = AgentName { id: agent.id, hostname: agent.hostname };
    let snapshot = ListedSnapshot { id, time, volume, bytes, note };
    Ok(json!(Restored { snapshot, agent }))
}

/// Chooses the agent and the snapshot, and stores the restore with them.
async fn begin(
    term: &Term,
    repository: &Repository,
    key: &Key,
    wish: &Wish,
    new: Restore,
) -> Result<(), ObjectError> {
    let agent = choose_agent(term, key, wish).await.map_err(Conflict)?;
    let found: Found =
        agents::order(term, &agent, repository, Work::List).await.map_err(Conflict)?;
    let snapshot = choose_snapshot(&found.snapshots, wish).map_err(Conflict)?;
    check_latest(&found.snapshots, snapshot, wish)?;
    let ListedSnapshot { id, time, volume, bytes, note } =
        describe(std::slice::from_ref(snapshot)).remove(0);
    let agent = Home { id: agent.id.to_string(), ..found.by };
    let new = Restore { snapshot: id, time, volume, bytes, note, agent, ..new };
    once_unused(&term.objects, key, |transaction| reserve(transaction, key, &new, wish)).await
}

async fn until_ended(objects: &Objects, key: &Key, request: &str) -> Result<Restore, ObjectError> {
    loop {
        let (found, mut events) = objects.subscribe(|it| restore_of(&it.table, key, request));
        let gone = || Conflict(format!("the {key} was removed, or restored again, meanwhile"));
        match found.ok_or_else(gone)? {
            Restore { error: Some(why), .. } => return Err(Conflict(why)),
            restore if restore.has_ended => return Ok(restore),
            // Also missed events mean that it may have changed.
            _ => drop(events.recv().await),
        }
    }
}

/// The restore of a volume, if this request has stored it.
fn restore_of(table: &Table, key: &Key, request: &str) -> Option<Restore> {
    let restore = table.volume(&key.namespace, &key.name)?.restore?;
    (restore.request == request).then_some(*restore)
}

async fn choose_agent(
    term: &Term,
    key: &Key,
    wish: &Wish,
) -> Result<Arc<meros_master_core::AgentView>, String> {
    let home_of = |name: &str| term.objects.read(|it| it.table.volume(&key.namespace, name)?.agent);
    let home = home_of(&key.name).or_else(|| home_of(&wish.volume));
    if let Some(home) = home.filter(|_| wish.agent.is_none())
        && let Some(agent) = agents::connected(term, &home.id).await
    {
        return Ok(agent);
    }
    let mut found = agents::find(term, wish.agent.as_deref()).await?;
    found.retain(|agent| !agent.spec.resources.is_empty());
    match &found[..] {
        [] => Err("the agent has no resources, so no task could use the volume there".to_owned()),
        [agent] => Ok(Arc::clone(agent)),
        all => Err(format!("{} agents could get the data: name the one that should", all.len())),
    }
}

fn choose_snapshot<'a>(all: &'a [Snapshot], wish: &Wish) -> Result<&'a Snapshot, String> {
    let id = wish.snapshot.as_deref().unwrap_or("latest");
    let fits =
        |it: &&Snapshot| it.volume == wish.volume && (id == "latest" || it.id.starts_with(id));
    let mut found = all.iter().rev().filter(fits);
    match (found.next(), found.next()) {
        (None, _) => Err(format!(
            "the backup has no snapshot '{id:.64}' of {:.128}: `meros backup snapshots` lists them",
            wish.volume
        )),
        (_, Some(_)) if id != "latest" => Err(format!("several snapshots begin with '{id}'")),
        (Some(snapshot), _) => Ok(snapshot),
    }
}

/// After a volume has lost its data, its latest snapshot is the one that nobody wants back.
fn check_latest(all: &[Snapshot], chosen: &Snapshot, wish: &Wish) -> Result<(), ObjectError> {
    let damage = || "it is not of one instant, so its database may be damaged".to_owned();
    let warning = History::of(&wish.volume, all).warning().map(|warning| warning.detail);
    let warning = warning.or_else(|| chosen.has_torn_database().then(damage));
    match warning.filter(|_| wish.replace && wish.snapshot.is_none()) {
        Some(warning) => Err(Conflict(format!(
            "the latest snapshot of {} may lack your data: {}. Choose one with --snapshot ID, or --snapshot latest",
            wish.volume,
            warning.trim_end_matches('?')
        ))),
        None => Ok(()),
    }
}

/// Makes a change at a moment when the volume has no claims. A task that fails for lack of the data has short ones.
pub(super) async fn once_unused<T>(
    objects: &Objects,
    key: &Key,
    decide: impl Fn(&mut Transaction<'_>) -> Result<T, ObjectError>,
) -> Result<T, ObjectError> {
    let (((), mut events), deadline) = (objects.subscribe(|_| ()), Instant::now() + RELEASE_WAIT);
    loop {
        let change = objects.change(|it| {
            let mut status = it.table.volume(&key.namespace, &key.name).unwrap_or_default();
            match status.claims.pop() {
                _ if status.moving.is_some() => {
                    Err(Conflict(format!("the {key} is being moved: cancel that first")))
                }
                Some(claim) => Ok(Err(claim)),
                None => decide(it).map(Ok),
            }
        });
        let claim = match change.await?.0 {
            Ok(result) => return Ok(result),
            Err(claim) => claim,
        };
        if Instant::now() >= deadline || timeout_at(deadline, events.recv()).await.is_err() {
            return Err(Conflict(format!(
                "the {key} is in use on {}: stop its tasks, or if that agent is lost, run `meros agent remove {}`",
                claim.hostname, claim.agent
            )));
        }
    }
}

/// Stores a restore in its volume, in place of an earlier one. A new volume becomes one whose data is missing.
fn reserve(
    transaction: &mut Transaction<'_>,
    key: &Key,
    new: &Restore,
    wish: &Wish,
) -> Result<(), ObjectError> {
    if restore_of(transaction.table, key, &new.request).is_some() {
        return Ok(());
    }
    let object = match transaction.table.get(key) {
        Some(object) => Object::clone(object),
        None => create_volume(transaction, key.clone(), &Volume::default())?,
    };
    if !object.spec().is_some_and(|it: Volume| it.is_directory()) {
        return Err(Conflict(format!(
            "the {key} has a driver or options: restore to another name"
        )));
    }
    let mut status = match object.volume_status() {
        status @ Status { generation: 0, .. } => {
            Status { agent: Some(new.agent.clone()), generation: 1, awaits_restore: true, ..status }
        }
        status @ Status { awaits_restore: true, conflict: None, .. } => status,
        status if wish.replace => status,
        _ => {
            return Err(Conflict(format!(
                "the {key} exists: give --replace, or another name with --to"
            )));
        }
    };
    status.restore = Some(Box::new(Restore { replaces: status.id.clone(), ..new.clone() }));
    transaction.put(Object { status: json!(status), ..object });
    Ok(())
}
