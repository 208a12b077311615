//! `/backups/run`, `/backups/verify`, `/backups/snapshots` and `/backups/restore`. Each answers when its work has ended.
//!
//! The work goes on without the connection. A client that has lost it asks again with `runs` or `request`, and then
//! waits for the same work.

use std::collections::{BTreeMap, BTreeSet};

use http::Method;
use meros_access::not_authorized;
use meros_api::backups::{ListedSnapshot, Wish};
use meros_master_term::Term;
use meros_master_term::objects::ObjectError::{self, Conflict, Invalid};
use meros_master_term::objects::Objects;
use meros_master_term::request::Request;
use meros_master_term::respond::{self, Rejection};
use meros_objects::kinds::backup::{Backup, ClusterBackup, Status};
use meros_objects::kinds::volume::Volume;
use meros_objects::{DEFAULT_NAMESPACE, Key, Object, check_label_name, check_name};
use meros_plugin_api::authz::{self, Action};
use meros_restic::{Found, History, Snapshot, Work};
use serde_json::{Value, json};
use warp::reply::Response;

use super::restore::restore;
use super::schedule::Task;
use super::{Backups, agents, repository};

const RUN: &str = "/backups/run";
const VERIFY: &str = "/backups/verify";
const SNAPSHOTS: &str = "/backups/snapshots";
pub const PATHS: [&str; 4] = [RUN, VERIFY, SNAPSHOTS, "/backups/restore"];

pub async fn answer(backups: &Backups, path: &str, request: Request) -> Response {
    let answer = tokio::select! {
        answer = Box::pin(carry_out(backups, path, request)) => answer,
        () = backups.term.ended() => {
            let why = "this master leads no more: the next one takes over what has begun";
            Err(ObjectError::Unavailable(why.to_owned()).into())
        }
    };
    answer.map_or_else(Rejection::into_response, |it| {
        respond::body("application/json", it.to_string().into())
    })
}

async fn carry_out(
    backups: &Backups,
    path: &str,
    mut request: Request,
) -> Result<Value, Rejection> {
    let term = &backups.term;
    let method = if path == SNAPSHOTS { "GET" } else { "POST" };
    if request.method != method {
        return Err(Rejection::method(method, &request.method));
    }
    let key = key_of(&request).map_err(Invalid)?;
    check(term, &request, Action::ViewObject, &key)?;
    if request.method == Method::POST {
        check(term, &request, Action::UpdateObject, &key)?;
    }
    term.objects.catch_up().await?;
    let (backup, repository) = repository::of(backups, &key).await?;
    let is_paused = term.objects.read(|it| it.table.pause().is_some());
    if path == RUN && key.namespace.is_empty() && is_paused {
        let why = "this cluster is paused, and its state would become the latest backup of the one that it \
                   was restored from: unless this is a drill, run `meros master resume`";
        return Err(Conflict(why.to_owned()).into());
    }
    if path == RUN || path == VERIFY {
        let task = if path == RUN { Task::Save } else { Task::Verify };
        let runs = request.query.filled("runs").map(str::parse).transpose();
        let status = match runs.map_err(|_| Invalid("'runs' must be a number".to_owned()))? {
            Some(runs) => wait_again(&term.objects, &key, task, runs).await?,
            None => run_now(&term.objects, &key, task).await?,
        };
        return Ok(json!(status));
    }
    if path == SNAPSHOTS {
        let _turn = backups.turns.take(&key.namespace).await;
        let all = snapshots(term, &key, &backup, repository, request.query.filled("agent")).await;
        return Ok(json!(describe(&all.map_err(Conflict)?)));
    }
    if key.namespace.is_empty() {
        return Err(Invalid("`meros init --restore` restores a cluster".to_owned()).into());
    }
    let wish: Wish = serde_json::from_slice(&request.take_short_body().await?)
        .map_err(|error| Invalid(format!("the body is invalid: {error}")))?;
    let volume = Key::of::<Volume>(&key.namespace, wish.to.as_ref().unwrap_or(&wish.volume));
    meros_volumes::check_name(&volume.name).map_err(Invalid)?;
    check(term, &request, Action::UpdateObject, &volume)?;
    let new_id = || uuid::Uuid::new_v4().to_string();
    let id = request.query.filled("request").map_or_else(new_id, str::to_owned);
    check_name(&id).map_err(|why| Invalid(format!("request: {why}")))?;
    Ok(restore(backups, (&key, repository), volume, wish, id).await?)
}

fn key_of(Request { query, .. }: &Request) -> Result<Key, String> {
    let name = query.filled("name").ok_or("it needs the 'name' of a backup")?;
    let namespace = query.filled("namespace").unwrap_or(DEFAULT_NAMESPACE);
    check_name(name).and(check_label_name(namespace))?;
    Ok(match query.flag("cluster", false) {
        true => Key::of::<ClusterBackup>("", name),
        false => Key::of::<Backup>(namespace, name),
    })
}

fn check(term: &Term, request: &Request, action: Action, key: &Key) -> Result<(), ObjectError> {
    let namespace = Some(key.namespace.as_str()).filter(|it| !it.is_empty());
    let object = authz::Object::Stored { kind: &key.kind, namespace, name: &key.name };
    let refusal = || ObjectError::Forbidden(not_authorized(&format!("use the {key}"), action));
    term.guard.permits(&request.caller, action, object).then_some(()).ok_or_else(refusal)
}

/// Returns the status after a task that began after this call.
async fn run_now(objects: &Objects, key: &Key, task: Task) -> Result<Status, ObjectError> {
    let (first, was_due) = make_due(objects, key, task).await?;
    let status = until_ended(objects, key, task, first).await?;
    if !was_due {
        return Ok(status);
    }
    until_ended(objects, key, task, make_due(objects, key, task).await?.0).await
}

/// For a client whose earlier call may have arrived. So many `runs` had ended before that call.
async fn wait_again(
    objects: &Objects,
    key: &Key,
    task: Task,
    runs: u64,
) -> Result<Status, ObjectError> {
    let found = objects.read(|it| it.table.get(key).map(|backup| backup.backup_status()));
    let mut status = found.ok_or_else(|| ObjectError::Missing(key.clone()))?;
    let progress = task.progress(&mut status);
    if progress.runs > runs && !*progress.is_by_hand {
        return Ok(status);
    }
    until_ended(objects, key, task, make_due(objects, key, task).await?.0).await
}

/// Returns the number of the run, and whether it was due already.
async fn make_due(objects: &Objects, key: &Key, task: Task) -> Result<(u64, bool), ObjectError> {
    let change = objects.change(|it| {
        let object = it.table.get(key).ok_or_else(|| ObjectError::Missing(key.clone()))?;
        let mut status = object.backup_status();
        let progress = task.progress(&mut status);
        let was_due = progress.start(it.table).is_some_and(|start| start <= it.now);
        if !was_due {
            *progress.due = it.now.to_string();
        }
        *progress.is_by_hand = true;
        let number = progress.runs + 1;
        it.put(Object { status: json!(status), ..Object::clone(object) });
        Ok((number, was_due))
    });
    Ok(change.await?.0)
}

async fn until_ended(
    objects: &Objects,
    key: &Key,
    task: Task,
    run: u64,
) -> Result<Status, ObjectError> {
    loop {
        let (found, mut events) = objects.subscribe(|it| it.table.get(key).cloned());
        let mut status = found.ok_or_else(|| ObjectError::Missing(key.clone()))?.backup_status();
        if task.progress(&mut status).runs >= run {
            return Ok(status);
        }
        // Also missed events mean that it may have changed.
        let _ = events.recv().await;
    }
}

/// The snapshots as users see them.
pub(super) fn describe(all: &[Snapshot]) -> Vec<ListedSnapshot> {
    let volumes = BTreeSet::from_iter(all.iter().map(|it| it.volume.as_str()));
    let notes =
        BTreeMap::from_iter(volumes.into_iter().flat_map(|it| History::of(it, all).notes()));
    let describe = |snapshot: &Snapshot| {
        let (Snapshot { id, time, volume, .. }, bytes) = (snapshot, snapshot.bytes());
        ListedSnapshot {
            id: id.clone(),
            time: time.clone(),
            volume: volume.clone(),
            bytes,
            note: notes.get(id).cloned(),
        }
    };
    all.iter().map(describe).collect()
}

async fn snapshots(
    term: &Term,
    key: &Key,
    backup: &Backup,
    repository: meros_restic::Repository,
    agent: Option<&str>,
) -> Result<Vec<Snapshot>, String> {
    if key.namespace.is_empty() {
        return repository::on_this_host(term, repository).await?.snapshots().await;
    }
    // Other agents may lack restic or the directory.
    let homes = term.objects.read(|it| {
        let names = it.table.volumes_of_backup(&key.namespace, backup).into_iter();
        Vec::from_iter(names.filter_map(|name| it.table.volume(&key.namespace, &name)?.agent))
    });
    let all = agents::find(term, agent).await?;
    let home = all.iter().find(|it| homes.iter().any(|home| home.id == it.id.as_str()));
    let found: Found =
        agents::order(term, home.unwrap_or(&all[0]), &repository, Work::List).await?;
    Ok(found.snapshots)
}
