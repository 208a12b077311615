//! Volumes, and the orders to delete their data. Claims are in [`meros_master_volumes`].

use std::sync::Arc;
use std::time::Duration;

use meros_master_secrets::Secrets;
use meros_master_volumes::csi;
use meros_master_volumes::lifecycle::{begin, order_deletion};
use meros_objects::kinds::backup::Backup;
use meros_objects::kinds::volume::{TRASH_SECONDS, Volume};
use meros_objects::kinds::volume_deletion::VolumeDeletion;
use meros_objects::{Key, Kind, Object, Spec, Table};
use meros_proto::ids::AgentId;

use super::{Controller, Later, ObjectError, Transaction};

/// How long a removal waits for the claims of tasks that have ended.
const RELEASE_WAIT_MAX: Duration = Duration::from_secs(10);

pub(super) struct Volumes(pub(super) Arc<Secrets>);

impl Controller for Volumes {
    fn kind(&self) -> Kind {
        Volume::KIND
    }

    fn prepare_put<'a>(&'a self, new: &mut Object) -> Later<'a, Option<super::Completion<'a>>> {
        let settings = meros_master_volumes::writers::Settings::take_from(new);
        let apply: super::Completion<'a> = Box::new(move |transaction, new| {
            let known = new.volume_status().replaces;
            settings.apply(new);
            let mut added = new.volume_status().replaces;
            added.retain(|id| !known.contains(id));
            added.iter().try_for_each(|id| check_backup_follows(transaction.table, &new.key, id))
        });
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

/// A backup would go on saving the volume with the id `replaced`, while apps write to `new` in another namespace.
fn check_backup_follows(table: &Table, new: &Key, replaced: &str) -> Result<(), ObjectError> {
    let backup_of = |volume: &Key| {
        let mut all = table.list(Backup::KIND.name, Some(&volume.namespace));
        let found =
            all.find(|backup| backup.backup().is_some_and(|spec| spec.covers(&volume.name)));
        found.map(|backup| backup.key.clone())
    };
    let mut volumes = table.list(Volume::KIND.name, None);
    let old = volumes.find(|volume| volume.volume_status().identity() == replaced);
    match old.and_then(|old| backup_of(&old.key)).filter(|_| backup_of(new).is_none()) {
        None => Ok(()),
        Some(backup) => Err(ObjectError::Conflict(format!(
            "the {backup} saves the earlier volume, and nothing would save this one: first run `meros backup create {} \
             --namespace {} --volume {}`, or take the earlier volume out of its backup",
            backup.name, new.namespace, new.name
        ))),
    }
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
