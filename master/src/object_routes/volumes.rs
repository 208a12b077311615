//! What only volumes have: a removal with options, and `/objects/volumes/NAME/copies`.

use http::{Method, StatusCode};
use meros_master_term::objects::{ObjectError, Transaction};
use meros_master_term::request::{self, Request};
use meros_master_term::respond::{self, Rejection};
use meros_master_volumes::lifecycle::{create_volume, order_deletion};
use meros_master_volumes::{DEFINED_VOLUME, ledger};
use meros_objects::kinds::volume::{CopyOrder, TRASH_SECONDS};
use meros_objects::kinds::volume_deletion::VolumeDeletion;
use meros_objects::{Key, Object, Spec};
use meros_plugin_api::authz::Action;
use meros_proto::caller::Caller;
use warp::reply::Response;

use super::{ObjectRoutes, check_version};
use crate::controllers::Controller;

/// The query of a removal.
pub(super) struct Removal {
    pub(super) version: Option<u64>,
    /// The data doesn't go to the trash.
    pub(super) purges: bool,
    /// A definition may name the volume.
    pub(super) is_forced: bool,
}

impl ObjectRoutes {
    /// The caller may change the volume.
    pub(super) async fn remove_volume(
        &self,
        controller: &dyn Controller,
        key: &Key,
        Removal { version, purges, is_forced }: Removal,
    ) -> Result<Response, ObjectError> {
        controller.prepare_remove(key).await?;
        let volume = self.objects.read(|it| it.table.get(key)?.named_volume());
        let question = Key { kind: DEFINED_VOLUME.to_owned(), ..key.clone() };
        if !is_forced
            && volume.is_some_and(|volume| volume.owns_data())
            && let Some(definition) = self.secrets.ask_for_user(&question).await?
        {
            return Err(ObjectError::Conflict(format!(
                "the {definition} names the {key}: remove or change that first, or give up the data with --force"
            )));
        }
        let change = self.objects.change(|transaction| {
            let old =
                transaction.table.get(key).ok_or_else(|| ObjectError::Missing(key.clone()))?;
            check_version(key, version, old.version)?;
            order_deletion(transaction, old, if purges { 0 } else { TRASH_SECONDS })?;
            transaction.remove(key);
            Ok(())
        });
        change.await.map(|_| respond::empty(StatusCode::NO_CONTENT))
    }

    pub(super) async fn order_copy(
        &self,
        controller: &dyn Controller,
        key: &Key,
        request: &mut Request,
    ) -> Result<Response, Rejection> {
        if request.method != Method::POST {
            return Err(Rejection::method("POST", &request.method));
        }
        self.check(&request.caller, Action::UpdateObject, key)?;
        let body = request.take_body_up_to(request::SHORT_BODY_BYTES_MAX).await?;
        let order: CopyOrder = serde_json::from_slice(&body)
            .map_err(|error| ObjectError::Invalid(format!("the body is invalid: {error}")))?;
        if matches!(order, CopyOrder::Reinstate { replace: true, .. }) {
            controller.prepare_remove(key).await?;
        }
        let deletion = Key::of::<VolumeDeletion>("", order.id());
        let has_all_trash = self.permits(&request.caller, Action::UpdateObject, &deletion);
        let change = self.objects.change(|transaction| {
            let table = transaction.table;
            let is_open =
                |entry: &Object| has_all_trash || table.owner_of_deletion(entry).is_some();
            let ids =
                Vec::from_iter(table.get(&deletion).filter(|it| is_open(it)).map(|_| order.id()));
            carry_out(transaction, key, &ids, &order)
        });
        change.await?;
        Ok(respond::empty(StatusCode::NO_CONTENT))
    }

    /// Whether the object is in the trash of a volume that the caller may view.
    pub(super) fn is_in_own_trash(&self, caller: &Caller, object: &Object) -> bool {
        object.key.kind == VolumeDeletion::KIND.name
            && (self.objects.read(|it| it.table.owner_of_deletion(object)))
                .is_some_and(|volume| self.permits(caller, Action::ViewObject, &volume))
    }
}

fn carry_out(
    transaction: &mut Transaction<'_>,
    key: &Key,
    ids: &[&str],
    order: &CopyOrder,
) -> Result<(), ObjectError> {
    let (table, reinstates) = (transaction.table, matches!(order, CopyOrder::Reinstate { .. }));
    let spec = ledger::change(transaction, key, ids, |ledger| {
        ledger.carry_out(order).map(|()| ledger.volume.as_ref().map(|volume| volume.spec.clone()))
    })?;
    let spec = spec.map_err(|why| ObjectError::Conflict(format!("the {key} {why}")))?;
    match spec.filter(|_| reinstates && table.get(key).is_none()) {
        // The namespace must exist, and have room and the privileges for it.
        Some(spec) => create_volume(transaction, key.clone(), &spec).map(drop),
        None => Ok(()),
    }
}
