//! One verification of a backup: all data of its repository is read, and its latest snapshots are restored on trial.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meros_master_term::Term;
use meros_master_term::objects::Transaction;
use meros_objects::kinds::backup::{BACKUP_VOLUMES_MAX, CLUSTER};
use meros_objects::{Key, Object};
use meros_proto::ids::AgentId;
use meros_proto::spans;
use meros_proto::time::Timestamp;
use meros_restic::{Repository, Saved, Work};
use meros_runtime::clock::Clock;
use meros_runtime::private;
use meros_runtime::spawn::spawn_blocking;
use serde_json::json;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::schedule::RETRY_PAUSE;
use super::{Backups, agents, plan_next_verification, repository};

/// The snapshot that was restored for each volume.
type Verified = Result<BTreeMap<String, Saved>, String>;

/// Returns when the result is stored.
pub(super) async fn verify(backups: &Backups, key: &Key) {
    let began = Clock::start().now().wall;
    let verified = verify_all(backups, key).await;
    match &verified {
        Err(reason) => warn!(backup = %key, reason, "the verification of a backup has failed"),
        Ok(_) => info!(backup = %key, "verified a backup"),
    }
    while backups.term.objects.change(|it| Ok(record(it, key, began, &verified))).await.is_err() {
        sleep(RETRY_PAUSE).await;
    }
}

async fn verify_all(backups: &Backups, key: &Key) -> Verified {
    let term = &backups.term;
    let (backup, repository) = repository::of(backups, key).await.map_err(|it| it.to_string())?;
    let limit = Duration::from_secs(backup.timeout_seconds.into());
    let late = |_| Err(format!("it took longer than {}", spans::text(limit)));
    if key.namespace.is_empty() {
        let verifying = timeout(limit, verify_cluster(term, &key.name, repository));
        return Ok([(CLUSTER.to_owned(), verifying.await.unwrap_or_else(late)?)].into());
    }
    let names = term.objects.read(|it| it.table.volumes_of_backup(&key.namespace, &backup));
    if names.len() > BACKUP_VOLUMES_MAX {
        return Err(format!("it has more than {BACKUP_VOLUMES_MAX} volumes"));
    }
    let (mut restored, mut checked) = (BTreeMap::new(), BTreeSet::new());
    for name in names {
        let verifying = verify_volume(term, &repository, &key.namespace, &name, &mut checked);
        let saved = timeout(limit, verifying).await.unwrap_or_else(late);
        restored.insert(name.clone(), saved.map_err(|why| format!("{name}: {why}"))?);
    }
    Ok(restored)
}

/// `checked` has the agents that have read the whole repository.
async fn verify_volume(
    term: &Term,
    repository: &Repository,
    namespace: &str,
    name: &str,
    checked: &mut BTreeSet<AgentId>,
) -> Result<Saved, String> {
    let home = term.objects.read(|it| it.table.volume(namespace, name)?.agent);
    // The snapshots matter most when the volume's agent is lost.
    let agent = match agents::wait_for(term, home.as_ref().map(|it| it.id.as_str())).await {
        Err(_) if home.is_some() => agents::wait_for(term, None).await?,
        found => found?,
    };
    // Each host may have another directory at that path.
    let is_checked_elsewhere = !checked.is_empty() && !repository.destination.is_directory();
    if !is_checked_elsewhere && checked.insert(agent.id.clone()) {
        let () = agents::order(term, &agent, repository, Work::Check).await?;
    }
    agents::order(term, &agent, repository, Work::TryRestore { volume: name.to_owned() }).await
}

/// The masters lack the recovery key, so they can check only that the encrypted file is whole.
async fn verify_cluster(term: &Term, name: &str, repository: Repository) -> Result<Saved, String> {
    let scratch = repository::scratch_of(term, name);
    let failed = |error: std::io::Error| format!("{}: {error}", scratch.display());
    let verifying = async {
        let restic = repository::on_this_host(term, repository).await?;
        restic.check().await?;
        let latest = restic.latest(CLUSTER).await?;
        // An interrupted verification may have left a file.
        let _ = tokio::fs::remove_dir_all(&scratch).await;
        private::make_folder(&scratch).map_err(failed)?;
        restic.restore_entry(&latest.snapshot, repository::CLUSTER_FILE, &scratch).await?;
        let file = tokio::fs::read(scratch.join(repository::CLUSTER_FILE)).await.map_err(failed)?;
        let checking = spawn_blocking(move || crate::check(&file).map(drop));
        let checked = checking.await.map_err(|panic| panic.to_string())?;
        checked.map_err(|why| format!("snapshot {}: {why}", latest.snapshot))?;
        Ok(latest)
    };
    let verified = verifying.await;
    // It only takes space.
    let _ = tokio::fs::remove_dir_all(&scratch).await;
    verified.map_err(|why: String| format!("on {}: {why}", term.identity.for_clients))
}

fn record(
    transaction: &mut Transaction<'_>,
    key: &Key,
    began: Timestamp,
    verified: &Verified,
) -> Option<Object> {
    let object = Object::clone(transaction.table.get(key)?);
    let mut status = object.backup_status();
    let verification = &mut status.verification;
    (verification.runs, verification.is_by_hand) = (verification.runs + 1, false);
    verification.error = verified.as_ref().err().map(|why| format!("{why:.2000}"));
    if let Ok(restored) = verified {
        verification.last_success = Some(began.to_string());
        verification.restored.clone_from(restored);
    }
    let spec = object.backup().unwrap_or_default();
    if let Err(why) = plan_next_verification(&spec, verification, transaction.now) {
        (verification.due, verification.error) = (String::new(), Some(why));
    }
    Some(transaction.put(Object { status: json!(status), ..object }))
}
