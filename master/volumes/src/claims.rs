//! The changes of objects that agents cause.

use meros_link::volumes::confirmation::Step;
use meros_link::volumes::{self as link, Claim, Claimed};
use meros_master_term::objects::{ObjectError, Transaction};
use meros_objects::kinds::volume::{Home, Status, Volume};
use meros_objects::kinds::volume_deletion::VolumeDeletion;
use meros_objects::{Key, Object, Spec};
use meros_volumes::Reference;
use serde_json::json;

use super::duties::{concerns_creation, deletion, described};
use super::ledger;
use crate::lifecycle::create_volume;

pub(super) fn claim(
    transaction: &mut Transaction<'_>,
    agent: &Home,
    namespace: &str,
    reference: &Reference,
) -> Result<Claimed, ObjectError> {
    let (table, key) = (transaction.table, Key::of::<Volume>(namespace, &reference.name));
    let refuse = |why: &str| ObjectError::Conflict(format!("the {key} {why}"));
    let object = match table.get(&key) {
        Some(object) => Object::clone(object),
        None => create_volume(transaction, key.clone(), &reference.spec)?,
    };
    let spec: Volume = object.spec().ok_or_else(|| refuse("is of a later release"))?;
    if !reference.spec.is_directory() && !reference.spec.has_storage_of(&spec) {
        return Err(refuse("exists with another driver or other options"));
    }
    let rules = table.rules(namespace);
    rules.map_or(Ok(()), |it| it.judge_storage(&spec)).map_err(ObjectError::Forbidden)?;
    let mut status = object.volume_status();
    if let Some(host) = status.sole_user_other_than(agent) {
        return Err(refuse(&format!("has the mode single-writer, and is in use on {host}")));
    }
    // The new claim must not bring back the writers of an earlier one.
    status.forget_ended_writers();
    let number = status.claim(agent).map_err(|why| refuse(&why))?;
    let is_new = status.generation == 0;
    let pending = table.list(VolumeDeletion::KIND.name, None).take_while(|_| is_new);
    let deletions = pending.filter_map(|it| deletion(it)).filter(|(disk, it)| {
        *disk == agent.disk && it.namespace == key.namespace && it.name == key.name
    });
    let claimed = Claimed {
        claim: Some(Claim { volume: Some(described(&object)), number }),
        is_new,
        is_shared: status.shared,
        deletions: deletions.map(|it| it.1).filter(|it| concerns_creation(it, &spec)).collect(),
        history: json!(status.history()).to_string(),
    };
    transaction.put(Object { status: json!(status), ..object });
    Ok(claimed)
}

/// `disk` is that of the agent that confirms.
pub(super) fn confirm(
    transaction: &mut Transaction<'_>,
    disk: &str,
    volume: &link::Volume,
    step: Step,
) -> Result<(), ObjectError> {
    let key = Key::of::<Volume>(&volume.namespace, &volume.name);
    match step {
        Step::Created(created) => {
            let set =
                |it: &mut Status| it.id == volume.id && it.set_created(disk, created.is_movable);
            if update(transaction, &key, set) != Some(true) {
                return Err(ObjectError::Conflict(format!("the claim on the {key} has ended")));
            }
        }
        Step::Released(number) => {
            update(transaction, &key, |status| {
                if status.id == volume.id {
                    status.end_claims(|it| it.disk == disk && it.number == number);
                }
            });
        }
        Step::Retired(_) => {
            ledger::update_entry(transaction, &volume.id, disk, |it, now| it.start_clock(now));
        }
        Step::Deleted(_) => {
            let order = transaction.table.spec::<VolumeDeletion>("", &volume.id);
            if order.is_some_and(|it| it.agent.disk == disk) {
                transaction.remove(&Key::of::<VolumeDeletion>("", &volume.id));
            }
        }
    }
    Ok(())
}

/// Changes the status of a volume, if it exists.
pub(super) fn update<T>(
    transaction: &mut Transaction<'_>,
    key: &Key,
    change: impl FnOnce(&mut Status) -> T,
) -> Option<T> {
    let object = Object::clone(transaction.table.get(key)?);
    let mut status = object.volume_status();
    let result = change(&mut status);
    transaction.put(Object { status: json!(status), ..object });
    Some(result)
}
