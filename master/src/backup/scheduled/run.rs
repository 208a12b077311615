//! One run of a backup. Its volumes take turns, so only one member of a database is quiesced at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meros_objects::kinds::backup::BACKUP_VOLUMES_MAX;
use meros_objects::kinds::volume::Volume;
use meros_objects::{Key, Object, Spec, Table};
use meros_proto::spans;
use meros_proto::time::Timestamp;
use meros_restic::{Backup, Outcome, Repository, Work};
use meros_runtime::clock::Clock;
use serde_json::json;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::schedule::RETRY_PAUSE;
use super::{agents, plan_next_run, repository};
use crate::api::Api;
use crate::objects::Transaction;

/// Stands for a volume's name in the backups of the cluster.
const CLUSTER: &str = "cluster";
/// A first failure may come from a reboot or a move. Further repetitions would push out older snapshots.
const REPEAT_AFTER: Duration = Duration::from_secs(300);

/// By volume, unless the run has failed as a whole.
type Outcomes = Result<BTreeMap<String, Result<Outcome, String>>, String>;

/// Returns when the result is stored.
pub(super) async fn run(api: &Api, key: &Key) {
    let began = Clock::start().now().wall;
    let outcomes = save_all(api, key).await;
    match error_of(&outcomes) {
        Some(reason) => warn!(backup = %key, reason, "a backup has failed"),
        None => info!(backup = %key, "made a backup"),
    }
    while api.objects().change(|it| Ok(record(it, key, began, &outcomes))).await.is_err() {
        sleep(RETRY_PAUSE).await;
    }
}

async fn save_all(api: &Api, key: &Key) -> Outcomes {
    let (backup, repository) = repository::of(api, key).await.map_err(|it| it.to_string())?;
    let limit = Duration::from_secs(backup.timeout_seconds.into());
    let late = |_| Err(format!("it took longer than {}", spans::text(limit)));
    if key.namespace.is_empty() {
        let saved = timeout(limit, save_cluster(api, &backup, repository)).await;
        return Ok([(CLUSTER.to_owned(), saved.unwrap_or_else(late))].into());
    }
    let names = api.objects().read(|it| volumes_of(&it.table, &key.namespace, &backup));
    if names.len() > BACKUP_VOLUMES_MAX {
        return Err(format!("it has more than {BACKUP_VOLUMES_MAX} volumes"));
    }
    let mut outcomes = BTreeMap::new();
    for name in names {
        let volume = Key::of::<Volume>(&key.namespace, &name);
        let saved = timeout(limit, save_volume(api, &backup, &repository, &volume)).await;
        outcomes.insert(name, saved.unwrap_or_else(late));
    }
    Ok(outcomes)
}

/// A name without any volume stays, so that it fails.
pub(super) fn volumes_of(table: &Table, namespace: &str, backup: &Backup) -> BTreeSet<String> {
    let (mut found, mut unmatched) = (BTreeSet::new(), backup.volumes.clone());
    for name in table.list(Volume::KIND.name, Some(namespace)).map(|it| &it.key.name) {
        let stem = name.rsplit_once('-').filter(|it| it.1.parse::<u32>().is_ok()).map(|it| it.0);
        let matches = |it: &String| it == name || Some(it.as_str()) == stem;
        if backup.volumes.iter().any(matches) {
            unmatched.retain(|it| !matches(it));
            found.insert(name.clone());
        }
    }
    found.extend(unmatched);
    found
}

async fn save_volume(
    api: &Api,
    backup: &Backup,
    repository: &Repository,
    key: &Key,
) -> Result<Outcome, String> {
    let (status, rules) = api
        .objects()
        .read(|it| (it.table.volume(&key.namespace, &key.name), it.table.rules(&key.namespace)));
    let status = status.ok_or("there is no such volume")?;
    if status.generation == 0 {
        return Err("it has no data yet".to_owned());
    }
    if status.claims.len() > 1 && !(backup.before.is_empty() && backup.after.is_empty()) {
        return Err("several agents use it, and its commands can run only on one".to_owned());
    }
    let home = status.agent.map(|it| it.id).or(status.claims.first().map(|it| it.agent.clone()));
    let agent = agents::wait_for(api, home.as_deref()).await?;
    let grant = api.secrets.grant_by_name(&agent.id, key).await.map_err(|it| it.to_string())?;
    let (volume, backup) = (key.name.clone(), Box::new(backup.clone()));
    let work = Work::Save { volume, grant, is_confined: rules.is_some(), backup };
    agents::order(api, &agent, repository, work).await
}

async fn save_cluster(
    api: &Api,
    backup: &Backup,
    repository: Repository,
) -> Result<Outcome, String> {
    // Without one it would lack the secrets, and agents with the same destination could read the authority's key.
    if !api.masters.read_state(|it| it.state().recovery_key().is_some()).unwrap_or(false) {
        return Err("it needs a recovery key: `meros master recovery-key` creates one".to_owned());
    }
    let saving = async {
        let restic = repository::on_this_host(api, repository).await?;
        restic.open().await?;
        let made = crate::backup::of(&api.masters, Some(&api.store), &api.identity.work_dir).await;
        let (data, _) = made.map_err(|it| it.to_string())?;
        let saved = restic.save_file(CLUSTER, "cluster.backup", &data).await?;
        Ok(Outcome { saved, error: restic.apply_retention(CLUSTER, backup).await.err() })
    };
    saving.await.map_err(|why: String| format!("on {}: {why}", api.identity.for_clients))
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
    if let Ok(all) = outcomes {
        status.saved.retain(|name, _| all.contains_key(name));
        for (name, outcome) in all {
            status.saved.extend(outcome.iter().map(|it| (name.clone(), it.saved.clone())));
        }
        if all.values().all(Result::is_ok) {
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
