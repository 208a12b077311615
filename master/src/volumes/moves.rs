//! The changes of objects that move a volume. A user's command orders them, and the target causes the switch.

use std::time::Duration;

use meros_objects::kinds::volume::{Home, MoveOrder, Volume};
use meros_objects::{Key, Object};
use meros_proto::ids::AgentId;
use meros_volume_link as link;
use serde_json::json;

use super::duties::described;
use crate::objects::{ObjectError, Transaction, delete_copy, delete_on};

/// The caller may change the volume. Returns it.
pub(crate) fn carry_out(
    transaction: &mut Transaction<'_>,
    key: &Key,
    order: &MoveOrder,
) -> Result<Object, ObjectError> {
    let object = find(transaction, key)?;
    let mut status = object.volume_status();
    let done = match order {
        MoveOrder::Begin { .. } if !object.spec().is_some_and(|it: Volume| it.is_directory()) => {
            Err("has a driver or options: only a directory of an agent can be moved".to_owned())
        }
        MoveOrder::Begin { agent, keep_seconds } => {
            AgentId::parse(agent).map_err(|why| ObjectError::Invalid(format!("agent: {why}")))?;
            status.begin_move(&uuid::Uuid::new_v4().simple().to_string(), agent, *keep_seconds)
        }
        MoveOrder::Stop { id } => status.stop_for_move(id),
        MoveOrder::Cancel { id } => {
            delete_copy(transaction, &object, status.moving.take_if(|it| it.id == *id));
            Ok(())
        }
    };
    done.map_err(|why| refusal(key, &why))?;
    Ok(transaction.put(Object { status: json!(status), ..object }))
}

pub(super) fn attend(
    transaction: &mut Transaction<'_>,
    key: &Key,
    agent: &Home,
    is_target: bool,
) -> Result<link::Move, ObjectError> {
    let object = find(transaction, key)?;
    let mut status = object.volume_status();
    if is_target {
        status.begin_round(agent).map_err(|why| refusal(key, &why))?;
    } else if status.agent.as_ref().is_none_or(|it| it.disk != agent.disk) {
        return Err(refusal(key, "is not in this agent's work directory"));
    }
    let moving = status.moving.as_ref().ok_or_else(|| refusal(key, "is not being moved"))?;
    let answer = link::Move {
        volume: Some(described(&object)),
        copy: moving.id.clone(),
        round: moving.round,
        is_stopped: status.is_stopped(),
        is_frozen: status.is_frozen(),
    };
    transaction.put(Object { status: json!(status), ..object });
    Ok(answer)
}

/// Gives the volume to the target, and orders the later deletion of the source's files.
pub(super) fn switch(
    transaction: &mut Transaction<'_>,
    key: &Key,
    (copy, disk, round): (&str, &str, u64),
) -> Result<(), ObjectError> {
    let object = find(transaction, key)?;
    let (before, mut status) = (object.volume_status(), object.volume_status());
    // The answer was lost.
    if status.id == copy {
        return Ok(());
    }
    let ended = status.switch(copy, disk, round).map_err(|why| refusal(key, &why))?;
    let after = transaction.now + Duration::from_secs(ended.keep_seconds.into());
    if let Some(source) = before.agent {
        let after = (ended.keep_seconds > 0).then(|| after.to_string());
        delete_on(transaction, &object, (&before.id, source), after);
    }
    transaction.put(Object { status: json!(status), ..object });
    Ok(())
}

fn find(transaction: &Transaction<'_>, key: &Key) -> Result<Object, ObjectError> {
    let found = transaction.table.get(key).map(|it| Object::clone(it));
    found.ok_or_else(|| ObjectError::Missing(key.clone()))
}

fn refusal(key: &Key, why: &str) -> ObjectError {
    ObjectError::Conflict(format!("the {key} {why}"))
}
