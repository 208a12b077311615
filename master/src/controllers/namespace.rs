//! Namespaces. A name decides what belongs to one, so a new one must not take over anything by accident, and a
//! removed one must leave nothing to the next of its name.
//!
//! In the API, `"adopt": true` in a PUT adopts, and `"removing": true` closes a namespace. A DELETE
//! then removes its objects and stored state, and gets 409 while it has tasks, frameworks or
//! reservations.

use std::sync::Arc;
use std::time::Duration;

use meros_master_secrets::{Secrets, remove_credentials};
use meros_master_term::objects::Objects;
use meros_master_volumes::csi;
use meros_master_volumes::lifecycle::order_deletion;
use meros_objects::kinds::backup_destination::Destination;
use meros_objects::kinds::domain::Domain;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::kinds::volume::{TRASH_SECONDS, Volume};
use meros_objects::{Key, Kind, Object, Spec, Table, kinds};
use meros_proto::error_code::ErrorCode;
use meros_proto::phrase::RESERVATION;
use meros_runtime::clock::Clock;
use serde_json::json;

use super::secret::remove_values;
use super::user_group::members_of;
use super::{Completion, Controller, Later, ObjectError, Transaction};

/// The most namespaces.
const NAMESPACES_MAX: usize = 10_000;
/// Agents keep sandboxes for so long by default.
const SANDBOXES_KEPT: Duration = Duration::from_hours(7 * 24);
/// Followed by the name of a removed namespace. The row has the time until which the name isn't free.
const REMOVED_ROW: &str = "removed-namespace/";

pub(super) struct Namespaces {
    pub(super) objects: Objects,
    pub(super) secrets: Arc<Secrets>,
    /// Whether namespaces can have members, who must not see an earlier one's sandboxes.
    pub(super) has_members: bool,
}

impl Controller for Namespaces {
    fn kind(&self) -> Kind {
        Namespace::KIND
    }

    /// Frameworks may still have its apps and jobs, which must not run in `default`.
    fn holds_names(&self) -> bool {
        true
    }

    fn prepare_put<'a>(&'a self, new: &mut Object) -> Later<'a, Option<Completion<'a>>> {
        let mut spec: Namespace = new.spec().expect("the spec was validated");
        let (key, adopts) = (new.key.clone(), std::mem::take(&mut spec.adopt));
        new.spec = json!(spec);
        Box::pin(async move {
            self.objects.catch_up().await?;
            if adopts || self.objects.read(|it| it.table.has_namespace(&key.name)) {
                return Ok(None);
            }
            match self.predecessor(&key).await? {
                Some(found) => Err(ObjectError::NamedConflict(
                    ErrorCode::WouldTakeOver,
                    format!(
                        "the {key} would take over {found}: adopt that, or choose another name"
                    ),
                )),
                None => Ok(None),
            }
        })
    }

    fn put(&self, transaction: &mut Transaction<'_>, new: &mut Object) -> Result<(), ObjectError> {
        let spec: Namespace = new.spec().expect("the spec was validated");
        let table = transaction.table;
        let old = table.get(&new.key).filter(|it| !it.is_removed());
        if old.is_none() && table.total(Namespace::KIND.name, "").count >= NAMESPACES_MAX {
            return Err(ObjectError::Conflict(format!("there are {NAMESPACES_MAX} namespaces")));
        }
        transaction.space.check_share(&new.key, &spec).map_err(ObjectError::Conflict)?;
        let has_new_ports =
            !spec.ports.is_empty() && old.is_none_or(|it| it.spec["ports"] != new.spec["ports"]);
        let others = table.list(Namespace::KIND.name, None).take_while(|_| has_new_ports);
        for other in others.filter(|it| it.key != new.key && !it.spec["ports"].is_null()) {
            if let Some(ports) = other.spec().and_then(|it| spec.shared_ports(&it)) {
                return Err(ObjectError::Conflict(format!(
                    "the {} has some of the ports {ports}",
                    other.key
                )));
            }
        }
        // Before anything of it is removed.
        if spec.removing { check_outside_members(table, &new.key.name) } else { Ok(()) }
    }

    fn prepare_remove<'a>(&'a self, key: &'a Key) -> Later<'a, ()> {
        Box::pin(async move {
            self.objects.catch_up().await?;
            let rules =
                self.objects.read(|it| it.table.rules(&key.name)).filter(|it| !it.spec.removed);
            let rules = rules.ok_or_else(|| ObjectError::Missing(key.clone()))?;
            self.objects.read(|it| check_outside_members(&it.table, &key.name))?;
            if let Some(found) = self.secrets.ask_for_user(key).await? {
                let message = format!("the {key} still has {found}");
                return Err(match RESERVATION.begins(&found) {
                    true => ObjectError::NamedConflict(ErrorCode::HasReservation, message),
                    false => ObjectError::Conflict(message),
                });
            }
            let store = self.objects.store();
            for (name, _) in store.stores_of(&key.name).await?.iter().filter(|it| it.1 > 0) {
                if !rules.spec.removing {
                    return Err(ObjectError::Conflict(format!(
                        "the {key} still has the store {name}"
                    )));
                }
                store.clear(name).await?;
            }
            if rules.spec.removing {
                // One at a time: a transaction has room for the versions of one secret.
                while self.objects.change(|it| remove_one(it, &key.name)).await?.0 {}
            }
            Ok(())
        })
    }

    fn remove(&self, transaction: &mut Transaction<'_>, old: &Object) -> Result<(), ObjectError> {
        let (table, name) = (transaction.table, old.key.name.as_str());
        check_outside_members(table, name)?;
        if let Some(object) = first_object(table, name) {
            return Err(ObjectError::Conflict(format!("there is still the {}", object.key)));
        }
        if self.has_members {
            let until = (transaction.now + SANDBOXES_KEPT).to_string();
            transaction.put_row(format!("{REMOVED_ROW}{name}"), until.into_bytes());
        }
        Ok(())
    }
}

impl Namespaces {
    /// Describes something that exists under the name of a new namespace.
    async fn predecessor(&self, key: &Key) -> Result<Option<String>, ObjectError> {
        let store = self.objects.store();
        if let Some(row) = store.local(format!("{REMOVED_ROW}{}", key.name)).await? {
            let until = String::from_utf8_lossy(&row.value);
            // Times in this format sort as text.
            if *until > *Clock::start().now().wall.to_string() {
                return Ok(Some(format!(
                    "the sandboxes of an earlier one, which agents may keep until {until}"
                )));
            }
        }
        match store.stores_of(&key.name).await?.first() {
            Some((name, _)) => Ok(Some(format!("the store {name}"))),
            None => self.secrets.ask_for_user(key).await,
        }
    }
}

/// A grant in a group or in another namespace's token would also hold for a later namespace of that name.
fn check_outside_members(table: &Table, name: &str) -> Result<(), ObjectError> {
    // That one could restore this one's backups.
    let is_open = |it: Destination| it.namespaces.iter().any(|it| it == name);
    if let Some(it) =
        table.list(Destination::KIND.name, None).find(|it| it.spec().is_some_and(is_open))
    {
        return Err(ObjectError::Conflict(format!("the {} is still open to it", it.key)));
    }
    match members_of(table, name).find(|it| it.namespace != name) {
        Some(member) => Err(ObjectError::NamedConflict(
            ErrorCode::HasOutsideMembers,
            format!("the {member} still has rights in it"),
        )),
        None => Ok(()),
    }
}

/// Its grants of domains count too.
fn first_object<'a>(table: &'a Table, name: &'a str) -> Option<&'a Arc<Object>> {
    let grant = || table.list(Domain::KIND.name, None).find(|it| it.spec["namespace"] == name);
    kinds::ALL.iter().find_map(|kind| table.list(kind.name, Some(name)).next()).or_else(grant)
}

/// Removes one object of a namespace that is being removed. Returns false if there is none.
fn remove_one(transaction: &mut Transaction<'_>, name: &str) -> Result<bool, ObjectError> {
    let table = transaction.table;
    let is_removing = table.rules(name).is_some_and(|it| it.spec.removing);
    let Some(object) = first_object(table, name).filter(|_| is_removing) else { return Ok(false) };
    if object.key.kind == Volume::KIND.name {
        // A CSI driver needs the namespace's secrets, which go now.
        let is_of_csi = object.status.get("csi").is_some();
        order_deletion(transaction, object, if is_of_csi { 0 } else { TRASH_SECONDS })?;
    }
    csi::rules::check_unused(table, &object.key)?;
    remove_values(transaction, object);
    remove_credentials(transaction, object);
    transaction.remove(&object.key);
    Ok(true)
}
