//! Creates volumes, and orders the deletion of their data.

use meros_master_term::objects::{ObjectError, Transaction};
use meros_objects::kinds::namespace::Namespace;
use meros_objects::kinds::volume::{Cause, Discarded, Home, Move, Status, Volume};
use meros_objects::{Key, Object};
use meros_proto::time::Timestamp;
use serde_json::json;

use super::{csi, ledger};

/// A volume at its first use, which the caller has yet to put.
pub fn create_volume(
    transaction: &Transaction<'_>,
    key: Key,
    spec: &Volume,
) -> Result<Object, ObjectError> {
    if !transaction.table.has_namespace(&key.namespace) {
        return Err(ObjectError::Missing(Key::of::<Namespace>("", &key.namespace)));
    }
    let mut new = Object { key, spec: json!(spec), ..Object::default() };
    begin(transaction, &mut new, spec)?;
    transaction.check_room(&new).map(|()| new)
}

pub fn begin(
    transaction: &Transaction<'_>,
    new: &mut Object,
    spec: &Volume,
) -> Result<(), ObjectError> {
    if let Some(rules) = transaction.table.rules(&new.key.namespace) {
        rules.judge_storage(spec).map_err(ObjectError::Forbidden)?;
    }
    let id = uuid::Uuid::new_v4().simple().to_string();
    let csi = csi::rules::begin(transaction.table, spec)?;
    new.status = json!(Status { id, csi, shared: spec.is_shared(), ..Status::default() });
    Ok(())
}

/// Checks that a volume may go, and puts its data into the trash for so long. The caller removes the object.
pub fn order_deletion(
    transaction: &mut Transaction<'_>,
    old: &Object,
    keep_seconds: u32,
) -> Result<(), ObjectError> {
    let status = old.volume_status();
    if let Some(claim) = status.claims.first() {
        return Err(ObjectError::Conflict(format!(
            "the agent {} ({}) has not released the {}: it does so when its tasks and the volume's driver are done. If that agent is lost for good, run `meros agent remove`",
            claim.hostname, claim.agent, old.key
        )));
    }
    ledger::change(transaction, &old.key, &[], |ledger| ledger.remove(keep_seconds))
}

/// Has the target of an unfinished move delete what it has got.
pub fn delete_copy(transaction: &mut Transaction<'_>, of: &Object, ended: Option<Move>) {
    if let Some(entry) = of.named_volume().zip(ended).and_then(|(it, ended)| it.remains_of(ended)) {
        ledger::put_entry(transaction, &of.key, entry);
    }
}

/// Has an agent delete the copy `id`: the volume's own, which another one replaces, or one that was to replace it.
/// The own copy stays in the trash for as long as it is until `after`, counted from when the agent learns of that.
pub fn delete_on(
    transaction: &mut Transaction<'_>,
    of: &Object,
    (id, agent): (&str, Home),
    after: Option<String>,
) {
    let Some(volume) = of.named_volume() else { return };
    let entry = if id == volume.status.id {
        let until = after.as_deref().and_then(Timestamp::parse).unwrap_or_default();
        let seconds = until.as_millis().saturating_sub(transaction.now.as_millis()).div_ceil(1_000);
        let seconds = seconds.try_into().unwrap_or(u32::MAX);
        Discarded { agent, ..Discarded::of(volume.own_copy(), Cause::Replaced, seconds) }
    } else {
        volume.unfinished(id, agent)
    };
    ledger::put_entry(transaction, &of.key, entry);
}
