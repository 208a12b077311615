//! What follows for CSI when a user creates, changes or removes an object.

use std::sync::Arc;

use meros_master_term::objects::ObjectError;
use meros_objects::kinds::secret::Secret;
use meros_objects::kinds::volume::{Volume, csi};
use meros_objects::kinds::volume_deletion::VolumeDeletion;
use meros_objects::{Key, Object, Spec, Table};
use meros_secrets::{Reference, Store};
use serde_json::json;

/// The state of a new volume. Two volumes with one handle would be two writers.
pub fn begin(table: &Table, spec: &Volume) -> Result<Option<csi::State>, ObjectError> {
    for (option, name) in spec.csi().map(|it| it.secrets).unwrap_or_default() {
        // Without the text, which may be a password by mistake.
        let why = format!("options: {option}: it must be the name of a secret of the cluster");
        secret_key("", &name).ok_or(ObjectError::Invalid(why))?;
    }
    let state = csi::State::of(spec);
    if let Some(handle) = state.as_ref().and_then(csi::State::handle) {
        let same =
            with_deletions(table, None).filter(|it| it.status["csi"]["volume"]["handle"] == handle);
        if same.filter_map(|it| volume_of(it)).any(|it| it.1.driver == spec.driver) {
            return Err(ObjectError::Conflict(format!(
                "another volume, or one that is being removed, has the handle {handle:?}"
            )));
        }
    }
    Ok(state)
}

/// Begins an expansion if the size has grown.
pub fn follow_size(old: &Object, new: &mut Object) -> Result<(), ObjectError> {
    let mut status = new.volume_status();
    if let (Some(state), Some(before), Some(after)) = (&mut status.csi, old.spec(), new.spec()) {
        let followed = state.follow_size(&before, &after);
        followed.map_err(|why| ObjectError::Conflict(format!("the {} {why}", new.key)))?;
        new.status = json!(status);
    }
    Ok(())
}

/// Refuses the removal of a secret without which a volume could be neither detached nor deleted.
pub fn check_unused(table: &Table, key: &Key) -> Result<(), ObjectError> {
    let all =
        with_deletions(table, Some(&key.namespace)).take_while(|_| key.kind == Secret::KIND.name);
    for (volume, spec) in all.filter_map(|it| volume_of(it)) {
        let names = spec.csi().map(|it| it.secrets).unwrap_or_default();
        if names.values().any(|it| secret_key(&volume.namespace, it).as_ref() == Some(key)) {
            return Err(ObjectError::Conflict(format!(
                "the {volume} needs the {key} until it is removed and its driver has deleted it, which `meros volume remove --purge` hastens"
            )));
        }
    }
    Ok(())
}

/// The key and the spec of a volume, also from its deletion.
pub(super) fn volume_of(object: &Object) -> Option<(Key, Volume)> {
    match object.spec::<VolumeDeletion>() {
        Some(it) => Some((Key::of::<Volume>(&it.namespace, &it.name), it.volume)),
        None => Some((object.key.clone(), object.spec()?)),
    }
}

/// Without a version, since a volume outlasts those.
pub(super) fn secret_key(namespace: &str, name: &str) -> Option<Key> {
    let reference = name.parse::<Reference>().ok();
    let reference = reference.filter(|it| it.store == Store::Secret && it.version.is_none())?;
    Key::of_reference(&reference, namespace)
}

/// The CSI volumes of one or all namespaces, and all their deletions.
pub(super) fn with_deletions<'a>(
    table: &'a Table,
    namespace: Option<&'a str>,
) -> impl Iterator<Item = &'a Arc<Object>> {
    let volumes = table.list(Volume::KIND.name, namespace);
    volumes
        .chain(table.list(VolumeDeletion::KIND.name, None))
        .filter(|it| it.status.get("csi").is_some())
}
