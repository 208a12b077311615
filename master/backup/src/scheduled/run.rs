//! One run of a backup. Its volumes take turns, so only one member of a database is quiesced or frozen at a time. Only
//! the volumes that one task writes are saved together.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use meros_master_core::AgentView;
use meros_master_term::Term;
use meros_master_term::objects::Transaction;
use meros_objects::kinds::backup::{BACKUP_VOLUMES_MAX, CLUSTER, Deletion, Status};
use meros_objects::kinds::volume::Volume;
use meros_objects::{Key, Object, Table};
use meros_proto::cluster_version::Gate;
use meros_proto::spans;
use meros_proto::time::Timestamp;
use meros_restic::{Backup, Contents, Outcome, Policy, Repository, Saved, Source, Work};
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
    if backup.before.is_empty() && term.objects.read(|it| is_judged(&it.table)) {
        for group in groups_of(term, &repository, &key.namespace, names).await {
            let limit = limit.saturating_mul(u32::try_from(group.len()).unwrap_or(u32::MAX));
            let saving = save_group(backups, &backup, &status, &repository, &key.namespace, &group);
            let late = |_| Err(format!("it took longer than {}", spans::text(limit)));
            match timeout(limit, saving).await.unwrap_or_else(late) {
                Ok(saved) => outcomes.extend(saved),
                Err(why) => outcomes.extend(group.into_iter().map(|name| (name, Err(why.clone())))),
            }
        }
        return Ok(outcomes);
    }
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

/// Agents of the previous release freeze no task, and its masters would take a local backup for a good one.
fn is_judged(table: &Table) -> bool {
    table.cluster_version().allows(Gate::JUDGED_BACKUPS)
}

/// Divides volumes into those that are saved together. Only their agent knows which tasks write to them.
async fn groups_of(
    term: &Term,
    repository: &Repository,
    namespace: &str,
    names: BTreeSet<String>,
) -> Vec<Vec<String>> {
    let (mut groups, mut by_agent) = (Vec::new(), BTreeMap::<String, Vec<String>>::new());
    for name in names {
        let status = term.objects.read(|it| it.table.volume(namespace, &name));
        match status.and_then(|status| status.claims.into_iter().next()) {
            Some(claim) => by_agent.entry(claim.agent).or_default().push(name),
            None => groups.push(vec![name]),
        }
    }
    for (id, volumes) in by_agent {
        let mut found = None;
        if volumes.len() > 1
            && let Ok(agent) = agents::wait_for(term, Some(&id)).await
        {
            let work = Work::Group { namespace: namespace.to_owned(), volumes: volumes.clone() };
            found = agents::order::<Vec<Vec<String>>>(term, &agent, repository, work).await.ok();
        }
        // One group is always right, and its attempt reports what is wrong with the agent.
        groups.extend(found.unwrap_or_else(|| vec![volumes]));
    }
    groups
}

/// The volumes have one agent.
async fn save_group(
    backups: &Backups,
    backup: &Backup,
    status: &Status,
    repository: &Repository,
    namespace: &str,
    names: &[String],
) -> Outcomes {
    let keys = Vec::from_iter(names.iter().map(|name| Key::of::<Volume>(namespace, name)));
    let agent = agent_of(&backups.term, keys.first().ok_or("it has no volumes")?).await?;
    let mut sources = Vec::new();
    for key in &keys {
        sources.push(source_of(backups, &agent, key, policy_of(backup, status, &key.name)).await?);
    }
    let is_confined = backups.term.objects.read(|it| it.table.rules(namespace).is_some());
    let work = Work::SaveInstant { sources, is_confined, backup: Box::new(backup.clone()) };
    let mut saved: BTreeMap<String, Result<Outcome, String>> =
        agents::order(&backups.term, &agent, repository, work).await?;
    let outcome_of = |name: &String| {
        let outcome = saved.remove(name).unwrap_or_else(|| Err("it was left out".to_owned()));
        (name.clone(), outcome.map_err(|why| format!("on {}: {why:.2000}", agent.spec.hostname)))
    };
    Ok(names.iter().map(outcome_of).collect())
}

async fn save_volume(
    backups: &Backups,
    backup: &Backup,
    policy: Policy,
    repository: &Repository,
    key: &Key,
) -> Result<Outcome, String> {
    let term = &backups.term;
    let agent = agent_of(term, key).await?;
    let Source { volume, grant, is_used_elsewhere, policy } =
        source_of(backups, &agent, key, policy).await?;
    if is_used_elsewhere && !(backup.before.is_empty() && backup.after.is_empty()) {
        return Err("several agents use it, and its commands can run only on one".to_owned());
    }
    let is_confined = term.objects.read(|it| it.table.rules(&key.namespace).is_some());
    let work = Work::Save { volume, grant, is_confined, backup: Box::new(backup.clone()), policy };
    agents::order(term, &agent, repository, work).await
}

/// The agent that saves a volume.
async fn agent_of(term: &Term, key: &Key) -> Result<Arc<AgentView>, String> {
    let status = term.objects.read(|it| it.table.volume(&key.namespace, &key.name));
    let status = status.ok_or("there is no such volume")?;
    if status.generation == 0 {
        return Err("it has no data yet".to_owned());
    }
    let home = status.agent.map(|it| it.id).or(status.claims.first().map(|it| it.agent.clone()));
    agents::wait_for(term, home.as_deref()).await
}

async fn source_of(
    backups: &Backups,
    agent: &AgentView,
    key: &Key,
    policy: Policy,
) -> Result<Source, String> {
    let volume = backups.term.objects.read(|it| it.table.get(key).cloned());
    let volume = volume.ok_or("there is no such volume")?;
    let grant = backups.secrets.grant_by_name(&agent.id, key).await.map_err(|it| it.to_string())?;
    Ok(Source {
        volume: key.name.clone(),
        grant,
        is_used_elsewhere: volume.volume_status().claims.len() > 1,
        policy: Policy { created: Some(volume.created.clone()), ..policy },
    })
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
            history.next(&policy, Contents { bytes: data.len() as u64, ..Contents::default() });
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
            let local = saved.local.clone().filter(|_| is_judged(transaction.table));
            status.saved.insert(name.clone(), Saved { local, ..saved.clone() });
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
