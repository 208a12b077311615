//! Volumes, and the orders to delete their data. Claims are in [`crate::volumes`].

use std::sync::Arc;
use std::time::Duration;

use meros_objects::kinds::namespace::Namespace;
use meros_objects::kinds::volume::{Cause, Discarded, Home, Move, Status, TRASH_SECONDS, Volume};
use meros_objects::kinds::volume_deletion::VolumeDeletion;
use meros_objects::{Key, Kind, Object, Spec};
use meros_proto::cluster_version::Gate;
use meros_proto::ids::AgentId;
use meros_proto::time::Timestamp;
use serde_json::json;

use super::{Controller, Later, ObjectError, Transaction};
use crate::secrets::Secrets;
use crate::volumes::{csi, ledger};

/// How long a removal waits for the claims of tasks that have ended.
const RELEASE_WAIT_MAX: Duration = Duration::from_secs(10);

pub(super) struct Volumes(pub(super) Arc<Secrets>);

impl Controller for Volumes {
    fn kind(&self) -> Kind {
        Volume::KIND
    }

    fn prepare_put<'a>(&'a self, new: &mut Object) -> Later<'a, Option<super::Completion<'a>>> {
        let settings = crate::volumes::writers::Settings::take_from(new);
        let apply: super::Completion<'a> = Box::new(move |it, new| settings.apply(it, new));
        Box::pin(std::future::ready(Ok(Some(apply))))
    }

    fn put(&self, transaction: &mut Transaction<'_>, new: &mut Object) -> Result<(), ObjectError> {
        let spec: Volume = new.spec().expect("the spec was validated");
        let Some(old) = transaction.table.get(&new.key) else {
            return begin(transaction, new, &spec);
        };
        match old.spec().is_some_and(|it| spec.has_storage_of(&it)) {
            true => csi::rules::follow_size(old, new),
            false => Err(ObjectError::Conflict(format!(
                "the driver and the options of the {} can't be changed",
                new.key
            ))),
        }
    }

    fn grant<'a>(&'a self, object: &'a Object, agent: &'a str) -> Later<'a, String> {
        Box::pin(async move {
            if !object.spec().is_some_and(|it: Volume| it.is_directory()) {
                return Err(ObjectError::Conflict(format!(
                    "the {} has a driver or options: only a directory of an agent can be exported or imported",
                    object.key
                )));
            }
            let agent = AgentId::parse(agent);
            let agent = agent.map_err(|why| ObjectError::Invalid(format!("'grant': {why}")))?;
            self.0.grant_by_name(&agent, &object.key).await
        })
    }

    fn prepare_remove<'a>(&'a self, key: &'a Key) -> Later<'a, ()> {
        Box::pin(async move {
            let objects = self.0.objects();
            objects.catch_up().await?;
            let ((), mut events) = objects.subscribe(|_| ());
            let is_claimed = || {
                let status = objects.read(|it| it.table.volume(&key.namespace, &key.name));
                status.is_some_and(|it| !it.claims.is_empty())
            };
            if !is_claimed() {
                return Ok(());
            }
            // Without an answer, the claim is the reason.
            if let Ok(Some(task)) = self.0.ask_for_user(key).await {
                return Err(ObjectError::Conflict(format!("the task {task} uses the {key}")));
            }
            let released = async {
                while is_claimed() {
                    // Also missed events mean that it may have changed.
                    let _ = events.recv().await;
                }
            };
            let _ = tokio::time::timeout(RELEASE_WAIT_MAX, released).await;
            Ok(())
        })
    }

    fn remove(&self, transaction: &mut Transaction<'_>, old: &Object) -> Result<(), ObjectError> {
        order_deletion(transaction, old, TRASH_SECONDS)
    }
}

/// A volume at its first use, which the caller has yet to put.
pub(crate) fn create(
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

fn begin(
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
pub(in crate::objects) fn order_deletion(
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
    let has_trash = transaction.table.cluster_version().allows(Gate::VolumeTrash);
    let keep_seconds = if has_trash { keep_seconds } else { 0 };
    ledger::change(transaction, &old.key, &[], |ledger| ledger.remove(keep_seconds))
}

/// Has the target of an unfinished move delete what it has got.
pub(crate) fn delete_copy(transaction: &mut Transaction<'_>, of: &Object, ended: Option<Move>) {
    if let Some(entry) = of.named_volume().zip(ended).and_then(|(it, ended)| it.remains_of(ended)) {
        ledger::put_entry(transaction, &of.key, entry);
    }
}

/// Has an agent delete the copy `id`: the volume's own, which another one replaces, or one that was to replace it.
/// The own copy stays in the trash for as long as it is until `after`, counted from when the agent learns of that.
pub(crate) fn delete_on(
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

/// An operator may remove that of a lost disk.
pub(super) struct Deletions;

impl Controller for Deletions {
    fn kind(&self) -> Kind {
        VolumeDeletion::KIND
    }

    fn put(&self, _: &mut Transaction<'_>, _: &mut Object) -> Result<(), ObjectError> {
        Err(ObjectError::Conflict("remove the volume instead".to_owned()))
    }
}
