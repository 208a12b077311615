//! The changes of objects that move volumes. A user begins a move, and the reports of its two agents advance it.

use std::collections::BTreeSet;

use meros_link::volumes::move_report::Progress;
use meros_link::volumes::{self as link, MoveReport, Ticket};
use meros_master_term::objects::{ObjectError, Transaction};
use meros_objects::kinds::volume::{Cause, Discarded, Home, Move, MoveOrder, Status, Volume};
use meros_objects::{Key, Object};
use meros_proto::ids::AgentId;
use meros_runtime::tls::token::Digest;
use meros_volumes::{TOGETHER_MAX, advance_moves};
use serde_json::json;

use super::duties::move_of;
use super::ledger;
use crate::lifecycle::delete_copy;

/// Volumes that move together, with their next statuses. The first is the one that the caller has named.
struct Group {
    objects: Vec<Object>,
    statuses: Vec<Status>,
}

/// The caller may change the volumes. Returns the one of `key`.
pub fn carry_out(
    transaction: &mut Transaction<'_>,
    key: &Key,
    order: &MoveOrder,
) -> Result<Object, ObjectError> {
    let (agent, keep_seconds, with, waits_for_tasks) = match order {
        MoveOrder::Begin { agent, keep_seconds, with, waits_for_tasks } => {
            (agent, *keep_seconds, with, *waits_for_tasks)
        }
        MoveOrder::Cancel { id } => {
            let trouble = find(transaction, key)?.volume_status().trouble();
            trouble.map_or(Ok(()), |why| Err(refusal(key, &why)))?;
            return match Group::moving(transaction, key, id) {
                Some(group) => Ok(group.cancel(transaction, None)),
                None => find(transaction, key),
            };
        }
    };
    AgentId::parse(agent).map_err(|why| ObjectError::Invalid(format!("agent: {why}")))?;
    let names = Vec::from_iter(BTreeSet::from_iter(with.iter().chain([&key.name]).cloned()));
    if names.len() > TOGETHER_MAX {
        return Err(ObjectError::Invalid(format!("at most {TOGETHER_MAX} volumes move together")));
    }
    let objects = keys(key, &names).map(|key| find(transaction, &key));
    let mut group = Group::of(objects.collect::<Result<_, _>>()?);
    let source = group.statuses[0].agent.clone();
    for (object, status) in group.objects.iter().zip(&mut group.statuses) {
        let begun = if !object.spec().is_some_and(|it: Volume| it.is_directory()) {
            Err("has a driver or options: only a directory of an agent can be moved".to_owned())
        } else if status.agent != source {
            Err(format!("is not on the agent of {}", key.name))
        } else if status.moving.as_ref().is_some_and(|it| it.together != names) {
            Err("is being moved with other volumes: cancel that move first".to_owned())
        } else {
            status.begin_move(&uuid::Uuid::new_v4().simple().to_string(), agent, keep_seconds)
        };
        begun.map_err(|why| refusal(&object.key, &why))?;
        if let Some(moving) = &mut status.moving {
            (moving.together, moving.waits_for_tasks) = (names.clone(), waits_for_tasks);
        }
    }
    group.advance(transaction)
}

/// Returns the target's id.
pub(super) fn depart(
    transaction: &mut Transaction<'_>,
    agent: &Home,
    ticket: &Ticket,
) -> Result<String, ObjectError> {
    let group = Group::of_copy(transaction, ticket.copy.as_ref()).filter(|it| it.is_source(agent));
    let mut group = group.ok_or_else(unknown_move)?;
    group.first().ticket = digest(ticket);
    let target = group.first().to.id.clone();
    group.store(transaction);
    Ok(target)
}

pub(super) fn attend(
    transaction: &mut Transaction<'_>,
    agent: &Home,
    ticket: &Ticket,
) -> Result<link::Move, ObjectError> {
    let mut group = Group::of_copy(transaction, ticket.copy.as_ref()).ok_or_else(unknown_move)?;
    if group.first().ticket != digest(ticket) {
        return Err(unknown_move());
    }
    group.statuses[0].begin_round(agent).map_err(|why| refusal(&group.objects[0].key, &why))?;
    let object = group.store(transaction);
    move_of(&object, &object.volume_status()).ok_or_else(unknown_move)
}

/// A report for a move that has ended changes nothing.
pub(super) fn report(
    transaction: &mut Transaction<'_>,
    agent: &Home,
    MoveReport { copy, progress, .. }: &MoveReport,
) -> Result<(), ObjectError> {
    let Some(mut group) = Group::of_copy(transaction, copy.as_ref()) else { return Ok(()) };
    let (is_source, is_target) = (group.is_source(agent), group.first().to.disk == agent.disk);
    match progress {
        Some(Progress::Ready(_)) if is_source => group.first().is_ready = true,
        Some(Progress::Completed(round)) if is_target && group.statuses[0].is_frozen() => {
            group.first().completed_round = group.first().completed_round.max(*round);
        }
        Some(Progress::Failed(why)) if is_source || is_target => {
            let (name, why) = (&group.objects[0].key.name, why.replace(char::is_control, " "));
            let failure = format!("{name} on {}: {why:.500}", agent.hostname);
            group.cancel(transaction, Some(&failure));
            return Ok(());
        }
        _ => return Err(unknown_move()),
    }
    group.advance(transaction).map(drop)
}

impl Group {
    fn of(objects: Vec<Object>) -> Self {
        Self { statuses: objects.iter().map(Object::volume_status).collect(), objects }
    }

    fn of_copy(transaction: &Transaction<'_>, copy: Option<&link::Volume>) -> Option<Self> {
        let link::Volume { id, namespace, name, .. } = copy?;
        Self::moving(transaction, &Key::of::<Volume>(namespace, name), id)
    }

    /// `None` unless the volume has the move `id`, and no conflict pauses it. Volumes that were removed meanwhile are left out.
    fn moving(transaction: &Transaction<'_>, key: &Key, id: &str) -> Option<Self> {
        let Status { moving, conflict, .. } = transaction.table.get(key)?.volume_status();
        let names = moving.filter(|it| it.id == id && conflict.is_none())?.together;
        let is_member =
            |it: &Object| it.volume_status().moving.is_some_and(|it| it.together == names);
        let objects = keys(key, &names).filter_map(|key| find(transaction, &key).ok());
        Some(Self::of(objects.filter(is_member).collect()))
    }

    fn first(&mut self) -> &mut Move {
        self.statuses[0].moving.as_mut().expect("the group was found by this move")
    }

    fn is_source(&self, agent: &Home) -> bool {
        self.statuses[0].agent.as_ref().is_some_and(|it| it.disk == agent.disk)
    }

    /// A switch also puts the source's files into the trash.
    fn advance(mut self, transaction: &mut Transaction<'_>) -> Result<Object, ObjectError> {
        if self.statuses.iter().any(|status| status.conflict.is_some()) {
            return Ok(self.store(transaction));
        }
        advance_moves(&mut self.statuses).map_err(|why| refusal(&self.objects[0].key, &why))?;
        for (object, _) in
            self.objects.iter().zip(&self.statuses).filter(|it| it.1.moving.is_none())
        {
            let Some(source) = object.named_volume() else { continue };
            let seconds = source.status.moving.as_ref().map_or(0, |ended| ended.keep_seconds);
            let entry = Discarded::of(source.own_copy(), Cause::Moved, seconds);
            ledger::put_entry(transaction, &object.key, entry);
        }
        Ok(self.store(transaction))
    }

    fn cancel(mut self, transaction: &mut Transaction<'_>, failure: Option<&str>) -> Object {
        for (object, status) in self.objects.iter().zip(&mut self.statuses) {
            delete_copy(transaction, object, status.moving.take());
            status.move_failure = failure.map(str::to_owned);
        }
        self.store(transaction)
    }

    /// Returns the first.
    fn store(self, transaction: &mut Transaction<'_>) -> Object {
        let all = self.objects.into_iter().zip(self.statuses);
        let put = |(object, status)| transaction.put(Object { status: json!(status), ..object });
        Vec::from_iter(all.map(put)).swap_remove(0)
    }
}

/// `first`, and the other names in its namespace.
fn keys<'a>(first: &'a Key, names: &'a [String]) -> impl Iterator<Item = Key> {
    let others = names.iter().filter(|it| **it != first.name);
    [&first.name].into_iter().chain(others).map(|name| Key::of::<Volume>(&first.namespace, name))
}

fn find(transaction: &Transaction<'_>, key: &Key) -> Result<Object, ObjectError> {
    let found = transaction.table.get(key).map(|it| Object::clone(it));
    found.ok_or_else(|| ObjectError::Missing(key.clone()))
}

fn digest(ticket: &Ticket) -> String {
    Digest::of(ticket.secret.as_bytes()).to_string()
}

/// It says nothing about a volume, since the caller of the target may be a stranger.
fn unknown_move() -> ObjectError {
    ObjectError::Conflict("there is no such move".to_owned())
}

fn refusal(key: &Key, why: &str) -> ObjectError {
    ObjectError::Conflict(format!("the {key} {why}"))
}
