//! One run of a backup. Its volumes take turns, so only one member of a database is quiesced at a time.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use meros_master_term::Term;
use meros_master_term::objects::Transaction;
use meros_objects::kinds::backup::{BACKUP_VOLUMES_MAX, CLUSTER, Deletion, Status};
use meros_objects::kinds::volume::Volume;
use meros_objects::{Key, Object};
use meros_proto::spans;
use meros_proto::time::Timestamp;
use meros_restic::{Backup, Contents, Outcome, Policy, Repository, Work};
use meros_runtime::clock::Clock;
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::{private, whole_file};
use serde_json::json;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::repository::CLUSTER_FILE;
use super::schedule::RETRY_PAUSE;
use super::{Backups, agents, plan_next_run, repository};

/// Of the snapshots that a run has deleted of a volume, the status names so many.
const DELETED_NAMED_MAX: usize = 5;
/// A first failure may come from a reboot or a move. Further repetitions would push out older snapshots.
const REPEAT_AFTER: Duration = Duration::from_secs(300);

/// By volume, unless the run has failed as a whole.
type Outcomes = Result<BTreeMap<String, Result<Outcome, String>>, String>;

/// Returns when the result is stored.
pub(super) async fn run(backups: &Backups, key: &Key) {
    let began = Clock::start().now().wall;
    let outcomes = save_all(backups, key).await;
    match error_of(&outcomes) {
        Some(reason) => warn!(backup = %key, reason, "a backup has failed"),
        None => info!(backup = %key, "made a backup"),
    }
    for (volume, outcome) in outcomes.iter().flatten() {
        for snapshot in outcome.iter().flat_map(|it| &it.deleted) {
            info!(backup = %key, volume, id = snapshot.id, time = snapshot.time, "deleted a snapshot");
        }
    }
    while backups.term.objects.change(|it| Ok(record(it, key, began, &outcomes))).await.is_err() {
        sleep(RETRY_PAUSE).await;
    }
}

async fn save_all(backups: &Backups, key: &Key) -> Outcomes {
    let term = &backups.term;
    let (backup, repository) = repository::of(backups, key).await.map_err(|it| it.to_string())?;
    let limit = Duration::from_secs(backup.timeout_seconds.into());
    let late = |_| Err(format!("it took longer than {}", spans::text(limit)));
    let status = term.objects.read(|it| it.table.get(key).map(|it| it.backup_status()));
    let status = status.unwrap_or_default();
    if key.namespace.is_empty() {
        let policy = policy_of(&backup, &status, CLUSTER);
        let saved = timeout(limit, save_cluster(term, &key.name, policy, repository)).await;
        return Ok([(CLUSTER.to_owned(), saved.unwrap_or_else(late))].into());
    }
    let names = term.objects.read(|it| it.table.volumes_of_backup(&key.namespace, &backup));
    if names.len() > BACKUP_VOLUMES_MAX {
        return Err(format!("it has more than {BACKUP_VOLUMES_MAX} volumes"));
    }
    let mut outcomes = BTreeMap::new();
    for name in names {
        let volume = Key::of::<Volume>(&key.namespace, &name);
        let policy = policy_of(&backup, &status, &name);
        let saved =
            timeout(limit, save_volume(backups, &backup, policy, &repository, &volume)).await;
        outcomes.insert(name, saved.unwrap_or_else(late));
    }
    Ok(outcomes)
}

/// A run by hand often precedes a restore, and in a damaged repository an old snapshot may be the only whole one.
fn policy_of(backup: &Backup, status: &Status, volume: &str) -> Policy {
    let may_delete = !status.is_by_hand && status.verification.error.is_none();
    Policy {
        keep: if may_delete { backup.keep.clone() } else { BTreeMap::new() },
        may_shrink: backup.may_shrink,
        created: None,
        restored: status.restored.get(volume).cloned(),
    }
}

async fn save_volume(
    backups: &Backups,
    backup: &Backup,
    policy: Policy,
    repository: &Repository,
    key: &Key,
) -> Result<Outcome, String> {
    let term = &backups.term;
    let (volume, rules) =
        term.objects.read(|it| (it.table.get(key).cloned(), it.table.rules(&key.namespace)));
    let volume = volume.ok_or("there is no such volume")?;
    let status = volume.volume_status();
    if status.generation == 0 {
        return Err("it has no data yet".to_owned());
    }
    if status.claims.len() > 1 && !(backup.before.is_empty() && backup.after.is_empty()) {
        return Err("several agents use it, and its commands can run only on one".to_owned());
    }
    let home = status.agent.map(|it| it.id).or(status.claims.first().map(|it| it.agent.clone()));
    let agent = agents::wait_for(term, home.as_deref()).await?;
    let grant = backups.secrets.grant_by_name(&agent.id, key).await.map_err(|it| it.to_string())?;
    let work = Work::Save {
        volume: key.name.clone(),
        grant,
        is_confined: rules.is_some(),
        backup: Box::new(backup.clone()),
        policy: Policy { created: Some(volume.created.clone()), ..policy },
    };
    agents::order(term, &agent, repository, work).await
}

async fn save_cluster(
    term: &Term,
    name: &str,
    policy: Policy,
    repository: Repository,
) -> Result<Outcome, String> {
    // Without one it would lack the secrets, and agents with the same destination could read the authority's key.
    if !term.masters.read_state(|it| it.state().recovery_key().is_some()).unwrap_or(false) {
        return Err("it needs a recovery key: `meros master recovery-key` creates one".to_owned());
    }
    let cluster = term.masters.read_state(|it| it.state().cluster().map(|it| it.id.to_string()));
    let policy = Policy { created: cluster.ok().flatten(), ..policy };
    let scratch = repository::scratch_of(term, name);
    let saving = async {
        let restic = repository::on_this_host(term, repository).await?;
        let history = restic.prepare(CLUSTER).await?;
        let made = crate::of(&term.masters, &term.store, &term.identity.work_dir).await;
        let (data, _) = made.map_err(|it| it.to_string())?;
        let new =
            history.next(&policy, Contents { bytes: data.len() as u64, is_unprepared: false });
        let (work_dir, folder) = (term.identity.work_dir.clone(), scratch.clone());
        let laid_out = async { spawn_blocking(move || lay_out(&work_dir, &folder, &data)).await? };
        laid_out.await.map_err(|error: io::Error| format!("{}: {error}", scratch.display()))?;
        let blobs = crate::blobs_beside(CLUSTER_FILE.as_ref());
        let saved =
            restic.save_entries(&new, &scratch, &[CLUSTER_FILE, &blobs.to_string_lossy()]).await?;
        Ok(restic.conclude(history, &policy, new, saved).await)
    };
    let saved = saving.await;
    // It only takes space, and the next run removes it.
    let _ = tokio::fs::remove_dir_all(&scratch).await;
    saved.map_err(|why: String| format!("on {}: {why}", term.identity.for_clients))
}

/// The blobs come second, so that they cover all that the backup mentions. Blocks.
fn lay_out(work_dir: &Path, folder: &Path, backup: &[u8]) -> io::Result<()> {
    // An interrupted run may have left files.
    let _ = fs::remove_dir_all(folder);
    private::make_folder(folder)?;
    let file = folder.join(CLUSTER_FILE);
    whole_file::replace(&file, backup, 0o600)?;
    meros_master_blobs::saved::link_all(work_dir, &crate::blobs_beside(&file))
}

fn error_of(outcomes: &Outcomes) -> Option<String> {
    let Ok(all) = outcomes else { return outcomes.as_ref().err().cloned() };
    let errors = Vec::from_iter(all.iter().filter_map(|(name, outcome)| {
        let why = outcome.as_ref().map_or_else(Some, |it| it.error.as_ref())?;
        Some(format!("{name}: {why}"))
    }));
    (!errors.is_empty()).then(|| format!("{:.2000}", errors.join("; ")))
}

fn record(
    transaction: &mut Transaction<'_>,
    key: &Key,
    began: Timestamp,
    outcomes: &Outcomes,
) -> Option<Object> {
    let object = Object::clone(transaction.table.get(key)?);
    let mut status = object.backup_status();
    let was_working = status.error.is_none();
    (status.runs, status.error) = (status.runs + 1, error_of(outcomes));
    status.is_by_hand = false;
    if let Ok(all) = outcomes {
        status.saved.retain(|name, _| all.contains_key(name));
        status.deleted.retain(|name, _| all.contains_key(name));
        status.restored.retain(|name, _| all.contains_key(name));
        for (name, outcome) in all {
            let Ok(Outcome { saved, deleted, .. }) = outcome else { continue };
            status.saved.insert(name.clone(), saved.clone());
            if !deleted.is_empty() {
                let snapshots = deleted.iter().rev().take(DELETED_NAMED_MAX).cloned().collect();
                let deletion =
                    Deletion { time: began.to_string(), count: deleted.len(), snapshots };
                status.deleted.insert(name.clone(), deletion);
            }
        }
        if all.values().all(|outcome| outcome.as_ref().is_ok_and(|it| !it.is_stale)) {
            status.last_success = Some(began.to_string());
        }
    }
    let spec = object.backup().ok_or_else(|| "it is of a later release".to_owned());
    if let Err(why) = spec.and_then(|it| plan_next_run(&it, &mut status, transaction.now)) {
        (status.due, status.error) = (String::new(), Some(why));
    } else if was_working
        && status.error.is_some()
        && !status.is_due(transaction.now + REPEAT_AFTER)
    {
        status.due = (transaction.now + REPEAT_AFTER).to_string();
    }
    Some(transaction.put(Object { status: json!(status), ..object }))
}
