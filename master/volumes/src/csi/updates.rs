//! An agent reads or changes the state of a CSI volume. It needs a claim on the volume, or an order for it.

use std::collections::BTreeMap;

use meros_link::volumes::{self as link, CsiState, CsiUpdate};
use meros_master_secrets::Secrets;
use meros_master_term::callers::is_private;
use meros_master_term::objects::{ObjectError, Transaction};
use meros_objects::kinds::volume::Volume;
use meros_objects::kinds::volume::csi::Change;
use meros_objects::kinds::volume_deletion::VolumeDeletion;
use meros_objects::{Key, Object};
use meros_runtime::server::Connection;
use serde_json::json;
use tonic::Request;

use super::orders::Orders;
use super::rules::{secret_key, volume_of};

/// `disk` is that of the agent.
pub(crate) async fn update(
    secrets: &Secrets,
    orders: &Orders,
    disk: &str,
    request: &Request<CsiUpdate>,
) -> Result<CsiState, ObjectError> {
    let CsiUpdate { volume: Some(volume), change, .. } = request.get_ref() else {
        return Err(ObjectError::Invalid("it needs a volume".to_owned()));
    };
    let change = change.as_deref().map(serde_json::from_str::<Change>).transpose();
    let change =
        change.map_err(|it| ObjectError::Invalid(format!("the change is unknown: {it}")))?;
    let changed = secrets.objects().change(|transaction| {
        match (entrusted(transaction, orders, disk, volume), &change) {
            (Some(object), Some(change)) => apply(transaction, object, disk, change.clone()),
            (found, None | Some(Change::Deleted)) => Ok(found),
            (None, Some(_)) => {
                Err(ObjectError::Conflict("this agent doesn't have it any more".into()))
            }
        }
    });
    let (Some(object), _) = changed.await? else { return Ok(CsiState::default()) };
    let ((key, spec), status) = (volume_of(&object).ok_or_else(unknown)?, object.volume_status());
    let values = match change {
        Some(_) => Ok(BTreeMap::new()),
        None => values_of(secrets, &key, &spec, request.extensions().get()).await,
    };
    if let Err(error @ ObjectError::Unavailable(_)) = values {
        return Err(error);
    }
    Ok(CsiState {
        is_removed: key != object.key,
        claim: status.claim_of(disk).map_or(0, |it| it.number),
        state: status.csi.map(|it| json!(it).to_string()),
        disk: disk.to_owned(),
        secrets_error: values.as_ref().err().map(ToString::to_string),
        secrets: values.unwrap_or_default(),
    })
}

/// The volume or its deletion, if it is this agent's concern.
fn entrusted(
    transaction: &Transaction<'_>,
    orders: &Orders,
    disk: &str,
    volume: &link::Volume,
) -> Option<Object> {
    let keys = [
        Key::of::<Volume>(&volume.namespace, &volume.name),
        Key::of::<VolumeDeletion>("", &volume.id),
    ];
    let found = keys.iter().filter_map(|it| transaction.table.get(it)).find(|object| {
        let status = object.volume_status();
        status.id == volume.id
            && (status.claim_of(disk).is_some() || orders.is_given_to(&object.key, disk))
    });
    found.map(|it| Object::clone(it))
}

/// Returns the object, unless it is gone.
fn apply(
    transaction: &mut Transaction<'_>,
    object: Object,
    disk: &str,
    change: Change,
) -> Result<Option<Object>, ObjectError> {
    let ((key, spec), mut status) =
        (volume_of(&object).ok_or_else(unknown)?, object.volume_status());
    let (state, is_removed) = (status.csi.as_mut().ok_or_else(unknown)?, key != object.key);
    match change {
        Change::Deleted if is_removed => {
            transaction.remove(&object.key);
            return Ok(None);
        }
        Change::NotDeleted(why) if is_removed => state.error = Some(why),
        change => {
            let applied = state.apply(change, disk, &spec, &status.claims);
            applied.map_err(|why| ObjectError::Conflict(format!("the {key} {why}")))?;
        }
    }
    Ok(Some(transaction.put(Object { status: json!(status), ..object })))
}

/// The current values of a volume's secrets.
async fn values_of(
    secrets: &Secrets,
    volume: &Key,
    spec: &Volume,
    connection: Option<&Connection>,
) -> Result<BTreeMap<String, String>, ObjectError> {
    let mut values = BTreeMap::new();
    for (option, name) in spec.csi().ok_or_else(unknown)?.secrets {
        secrets.check_protection().map_err(ObjectError::Forbidden)?;
        if !connection.is_some_and(is_private) {
            return Err(ObjectError::Forbidden(
                "an agent needs a certificate to get secrets".into(),
            ));
        }
        let key = secret_key(&volume.namespace, &name).ok_or_else(unknown)?;
        let version = secrets.versions(&key).and_then(|mut it| it.versions.pop());
        let version = version.ok_or_else(|| ObjectError::Missing(key.clone()))?;
        let value = String::from_utf8(secrets.read(&key, &version.id).await?.into());
        values.insert(
            option,
            value.map_err(|_| ObjectError::Invalid(format!("the {key} is not text")))?,
        );
    }
    Ok(values)
}

fn unknown() -> ObjectError {
    ObjectError::Conflict("it is no CSI volume that this master understands".to_owned())
}
