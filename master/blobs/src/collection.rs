//! The leader removes the blobs that no tag, revision, job or task refers to.
//!
//! It first marks such a blob, and removes it if it is still unused a day later. A client that relies on a marked blob
//! takes the mark away by asking for it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use meros_api::images::Pruned;
use meros_master_term::Term;
use meros_master_term::objects::{ObjectError, Transaction};
use meros_objects::kinds::blob::Blob;
use meros_objects::kinds::image::Image;
use meros_objects::{Object, Spec, Table};
use meros_proto::time::Timestamp;
use serde_json::{Value, json};
use tracing::{debug, info};

use crate::{BlobError, references};

const INTERVAL: Duration = Duration::from_hours(1);
const GRACE_PERIOD: Duration = Duration::from_hours(24);
/// The most changes in one transaction.
const BATCH_MAX: usize = 100;

/// When an unused blob goes.
#[derive(Debug, Clone, Copy)]
enum Patience {
    /// When it has been marked for the grace period.
    Usual,
    /// At once, unless it was stored or asked for within this time.
    Prune(Duration),
}

/// What happens to the blobs of one namespace.
#[derive(Debug, Default)]
struct Plan<'a> {
    /// Manifests first, so that an interruption leaves none without its parts.
    removed: Vec<&'a Object>,
    /// Each with its new status.
    changed: Vec<(&'a Object, Value)>,
}

/// Collects for as long as this master leads.
pub fn start(term: &Arc<Term>) {
    let own = Arc::clone(term);
    term.spawn(async move {
        loop {
            tokio::time::sleep(INTERVAL).await;
            match collect(&own, None, Patience::Usual).await {
                Ok(Pruned { blobs: 0, .. }) => {}
                Ok(Pruned { blobs, bytes }) => {
                    info!(blobs, bytes, "removed unused layers and files");
                }
                Err(error) => debug!(%error, "cannot collect unused blobs"),
            }
        }
    });
}

/// Removes a namespace's unused blobs now, except those that are newer than `age`.
pub async fn prune(term: &Term, namespace: &str, age: Duration) -> Result<Pruned, BlobError> {
    collect(term, Some(namespace), Patience::Prune(age)).await
}

async fn collect(term: &Term, only: Option<&str>, patience: Patience) -> Result<Pruned, BlobError> {
    term.objects.catch_up().await?;
    // A blob that changes after this revision may be named by something that the search has missed.
    let (namespaces, revision) = term.objects.read(|it| {
        let blobs = it.table.list(Blob::KIND.name, only);
        (BTreeSet::from_iter(blobs.map(|blob| blob.key.namespace.clone())), it.revision)
    });
    let mut pruned = Pruned::default();
    if namespaces.is_empty() {
        return Ok(pruned);
    }
    let used = references::in_use(term).await?;
    for namespace in &namespaces {
        let step = |it: &mut Transaction<'_>| take_step(it, namespace, (&used, revision), patience);
        while let Some(removed) = term.objects.change(step).await?.0 {
            pruned =
                Pruned { blobs: pruned.blobs + removed.blobs, bytes: pruned.bytes + removed.bytes };
        }
    }
    Ok(pruned)
}

/// Returns what it has removed. `None`: there was nothing to do.
fn take_step(
    transaction: &mut Transaction<'_>,
    namespace: &str,
    search: (&BTreeSet<String>, u64),
    patience: Patience,
) -> Result<Option<Pruned>, ObjectError> {
    if transaction.table.pause().is_some() {
        let why = "nothing is removed after a restore, until `meros master resume`";
        return Err(ObjectError::Conflict(why.to_owned()));
    }
    let Plan { mut removed, mut changed } =
        plan(transaction.table, namespace, search, patience, transaction.now);
    removed.truncate(BATCH_MAX);
    changed.truncate(BATCH_MAX - removed.len());
    let has_work = !removed.is_empty() || !changed.is_empty();
    removed.iter().for_each(|blob| transaction.remove(&blob.key));
    for (blob, status) in changed {
        transaction.put(Object { status, ..blob.clone() });
    }
    let bytes = removed.iter().map(|blob| blob.blob_bytes()).sum();
    Ok(has_work.then_some(Pruned { blobs: removed.len() as u64, bytes }))
}

fn plan<'a>(
    table: &'a Table,
    namespace: &'a str,
    (used, revision): (&'a BTreeSet<String>, u64),
    patience: Patience,
    now: Timestamp,
) -> Plan<'a> {
    let all = || table.list(Blob::KIND.name, Some(namespace)).map(|blob| &**blob);
    let tagged =
        table.list(Image::KIND.name, Some(namespace)).filter_map(|tag| tag.image_manifest());
    let named = all().map(|blob| blob.key.name.as_str()).filter(|name| used.contains(*name));
    let live = table.blobs_below(namespace, tagged.chain(named));
    let is_older = |time: &str, age| Timestamp::parse(time).is_some_and(|it| it + age <= now);
    let has_expired = |blob: &Object| match (patience, blob.status[Blob::UNUSED_SINCE].as_str()) {
        _ if blob.version > revision => false,
        (Patience::Usual, since) => since.is_some_and(|it| is_older(it, GRACE_PERIOD)),
        (Patience::Prune(age), since) => since.is_some() || is_older(&blob.updated, age),
    };
    let spared = all().filter(|blob| !has_expired(blob)).map(|blob| blob.key.name.as_str());
    let (kept, mut plan) = (table.blobs_below(namespace, spared), Plan::default());
    for blob in all() {
        let name = blob.key.name.as_str();
        match (live.contains_key(name), blob.status.is_null()) {
            (true, true) => {}
            (true, false) => plan.changed.push((blob, Value::Null)),
            (false, _) if !kept.contains_key(name) => plan.removed.push(blob),
            (false, true) if matches!(patience, Patience::Usual) && blob.version <= revision => {
                plan.changed.push((blob, json!({Blob::UNUSED_SINCE: now.to_string()})));
            }
            (false, _) => {}
        }
    }
    plan.removed.sort_by_key(|blob| blob.blob_parts().next().is_none());
    plan
}

#[cfg(test)]
mod tests {
    use meros_objects::Event;

    use super::*;

    /// The sample's image has the manifest 3 with the parts 1 and 2. The blob 4 is marked. All have version 1.
    fn outcome(
        is_tagged: bool,
        used: &str,
        revision: u64,
        patience: Patience,
        hours: u64,
    ) -> String {
        let sample = include_str!("../../../tests/formats/0.4.0/images.json");
        let mut objects: Vec<Arc<Object>> = serde_json::from_str(sample).unwrap();
        objects.retain(|it| is_tagged || it.key.kind != Image::KIND.name);
        let now = Timestamp::parse(&objects[0].updated).unwrap() + Duration::from_hours(hours);
        let (mut table, used) = (Table::default(), BTreeSet::from([used.repeat(64)]));
        table.apply(&Event::All(objects));
        let plan = plan(&table, "shop", (&used, revision), patience, now);
        let removed = plan.removed.iter().map(|it| format!("remove {:.1}", it.key.name));
        let changed = plan.changed.iter().map(|(blob, status)| {
            format!("{} {:.1}", if status.is_null() { "unmark" } else { "mark" }, blob.key.name)
        });
        Vec::from_iter(removed.chain(changed)).join(", ")
    }

    #[test]
    fn only_what_nothing_has_needed_for_a_day_is_removed() {
        assert_eq!(outcome(true, "", 1, Patience::Usual, 23), "");
        assert_eq!(outcome(true, "", 1, Patience::Usual, 24), "remove 4");
        assert_eq!(outcome(true, "4", 1, Patience::Usual, 24), "unmark 4");
        assert_eq!(outcome(false, "3", 1, Patience::Usual, 1), "");
        assert_eq!(outcome(false, "", 1, Patience::Usual, 99), "remove 4, mark 1, mark 2, mark 3");
    }

    #[test]
    fn pruning_spares_what_is_new_or_has_changed_since_the_search() {
        let prune = Patience::Prune(Duration::from_hours(2));
        assert_eq!(outcome(false, "", 1, prune, 1), "remove 4");
        assert_eq!(outcome(false, "", 1, prune, 2), "remove 3, remove 1, remove 2, remove 4");
        assert_eq!(outcome(false, "3", 1, prune, 2), "remove 4");
        assert_eq!(outcome(false, "", 0, prune, 2), "");
    }
}
