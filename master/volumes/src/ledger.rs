//! Loads a name's [`Ledger`] from the objects, and stores what a decision has changed.

use meros_master_term::objects::{ObjectError, Transaction};
use meros_objects::kinds::volume::{Discarded, Ledger};
use meros_objects::kinds::volume_deletion::VolumeDeletion;
use meros_objects::{Key, Object, Table};
use meros_proto::time::Timestamp;
use serde_json::json;

/// The volume `key`, with those entries of its trash that have one of the `ids`.
pub(super) fn load(
    table: &Table,
    key: &Key,
    ids: &[&str],
    now: Timestamp,
) -> Result<Ledger, ObjectError> {
    let unknown = || ObjectError::Conflict(format!("the {key} is of a later release"));
    let volume = table.get(key).map(|it| it.named_volume().ok_or_else(unknown)).transpose()?;
    let own = ids.iter().filter_map(|id| entry(table, id)).filter(|(owner, _)| owner == key);
    let trash = own.map(|(_, entry)| (entry.status.id.clone(), entry)).collect();
    Ok(Ledger { volume, trash, now })
}

/// The entry of the trash with this id, and the key of its volume.
pub(super) fn entry(table: &Table, id: &str) -> Option<(Key, Discarded)> {
    table.get(&Key::of::<VolumeDeletion>("", id))?.discarded()
}

/// Applies `decide` to the ledger of the volume `key`.
pub fn change<T>(
    transaction: &mut Transaction<'_>,
    key: &Key,
    ids: &[&str],
    decide: impl FnOnce(&mut Ledger) -> T,
) -> Result<T, ObjectError> {
    let old = load(transaction.table, key, ids, transaction.now)?;
    let mut new = old.clone();
    let result = decide(&mut new);
    for id in old.trash.keys().filter(|id| !new.trash.contains_key(*id)) {
        transaction.remove(&Key::of::<VolumeDeletion>("", id));
    }
    for (_, entry) in new.trash.into_iter().filter(|(id, entry)| old.trash.get(id) != Some(entry)) {
        put_entry(transaction, key, entry);
    }
    if let Some(volume) = new.volume.filter(|volume| old.volume.as_ref() != Some(volume)) {
        let labels = transaction.table.get(key).map(|it| it.labels.clone()).unwrap_or_default();
        let (spec, status) = (json!(volume.spec), json!(volume.status));
        transaction.put(Object { key: key.clone(), labels, spec, status, ..Object::default() });
    }
    Ok(result)
}

/// Stores an entry of the trash of the volume `key`.
pub fn put_entry(transaction: &mut Transaction<'_>, key: &Key, entry: Discarded) {
    transaction.put(Object::of_discarded(key, entry));
}

/// Changes an entry of the trash, if the agent with this work directory has its data.
pub(super) fn update_entry(
    transaction: &mut Transaction<'_>,
    id: &str,
    disk: &str,
    change: impl FnOnce(&mut Discarded, Timestamp),
) {
    let own = entry(transaction.table, id).filter(|(_, entry)| entry.agent.disk == disk);
    if let Some((key, mut entry)) = own {
        change(&mut entry, transaction.now);
        put_entry(transaction, &key, entry);
    }
}
