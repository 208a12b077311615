//! Changing groups: create, update, scale, roll back, delete.

use http::StatusCode;
use meros_marathon_core::input::{PutGroup, RootChange};
use meros_marathon_core::output::ChangeDone;
use meros_marathon_core::path_id::PathId;
use meros_marathon_core::view::View;
use meros_plugin_api::authz::Action;
use meros_service::http::{ApiError, Reply, Request};
use meros_service::json::Faults;
use serde_json::json;

use super::known_group;
use super::update::{self, GroupBody};
use crate::api::changes::{deployed, from_snapshot, read_body};
use crate::api::context::Api;
use crate::api::model::deployment_view::StepView;
use crate::api::normalise::AppDefaults;
use crate::api::{early_access, ids, limits};

/// POST `/v2/groups/{id}`
pub(crate) async fn create(api: &Api, request: &Request, base: &str) -> Result<Reply, ApiError> {
    let (id, body) = named(api, request, base)?;
    let done = change(api, request, &id, |view| {
        let conflict = |message| Err(ApiError::Message(StatusCode::CONFLICT, message));
        if view.root.groups.contains_key(&id) {
            return conflict(format!(
                "Group {id} is already created. Use PUT to change this group."
            ));
        }
        if view.root.apps.contains_key(&id) {
            return conflict(format!("An app with the path {id} already exists."));
        }
        update::wanted(view, &id, &body, AppDefaults::for_caller(api, &request.caller))
    });
    Ok(deployed(StatusCode::CREATED, &done.await?).with_location(request, id.as_str()))
}

/// PUT `/v2/groups/{id}`
pub(crate) async fn put(api: &Api, request: &Request, base: &str) -> Result<Reply, ApiError> {
    let dry_run = request.query.flag("dryRun", false);
    let done = replace(api, request, base, dry_run).await?;
    Ok(if dry_run {
        Reply::ok(&json!({"steps": StepView::all(&done.plan)}))
    } else {
        deployed(StatusCode::OK, &done)
    })
}

pub(crate) async fn replace(
    api: &Api,
    request: &Request,
    base: &str,
    dry_run: bool,
) -> Result<ChangeDone, ApiError> {
    let (id, body) = named(api, request, base)?;
    let wanted = |view: &View| {
        let put = update::wanted(view, &id, &body, AppDefaults::for_caller(api, &request.caller))?;
        refuse_ambiguous_removal(view, base, &body, &put)?;
        Ok(PutGroup { dry_run, ..put })
    };
    change(api, request, &id, wanted).await
}

/// A request that can be read in two ways must not remove anything.
fn refuse_ambiguous_removal(
    view: &View,
    base: &str,
    body: &GroupBody,
    put: &PutGroup,
) -> Result<(), ApiError> {
    let is_elsewhere =
        PathId::parse(base).is_ok_and(|base| put.id != base && !put.id.is_within(&base));
    let (path, message, hint) = if body.may_be_a_rollback() {
        let hint = "leave out the empty lists to roll back, or 'version' to remove all members";
        ("/version", "not allowed in conjunction with other properties.".to_owned(), hint)
    } else if is_elsewhere {
        let hint = "this would remove members of another group than the one in the URL";
        ("/id", format!("Identifier is not child of '{base}'"), hint)
    } else {
        return Ok(());
    };
    if view.root.apps_within(&put.id).all(|app| put.apps.contains_key(&app.id))
        && view.root.groups_within(&put.id).all(|(id, _)| put.groups.contains_key(id))
    {
        return Ok(());
    }
    let mut faults = Faults::default();
    faults.add(path, message);
    faults.explain(path, hint);
    Err(ApiError::NotValid(faults))
}

/// PATCH `/v2/groups/{id}`
pub(crate) async fn patch(api: &Api, request: &Request, id: &str) -> Result<Reply, ApiError> {
    early_access::check(api, request, id)?;
    let body = read_body(request, update::settings)?;
    let id = Some(checked(id)?).filter(|id| id.segments().count() == 1);
    let id = id.ok_or_else(|| ApiError::invalid("/", "Path needs to be top-level"))?;
    change(api, request, &id, |view| {
        update::wanted(view, &id, &body, AppDefaults::for_caller(api, &request.caller))
    })
    .await?;
    Ok(Reply::empty(StatusCode::OK))
}

/// DELETE `/v2/groups/{id}`
pub(crate) async fn delete(api: &Api, request: &Request, id: &str) -> Result<Reply, ApiError> {
    api.term.gate.check(&request.caller, Action::DeleteRunSpec, id)?;
    let done = from_snapshot(api, request, |view| {
        let id = known_group(view, id)?;
        let mut put = PutGroup::of(&view.root, id.clone());
        put.remove(&id);
        authorized(api, request, view, put)
    });
    Ok(deployed(StatusCode::OK, &done.await?))
}

/// The body, and the group that it and the path name together.
fn named(api: &Api, request: &Request, base: &str) -> Result<(PathId, GroupBody), ApiError> {
    let id = early_access::id_in_body(request, base);
    early_access::check(api, request, id.as_deref().unwrap_or(base))?;
    let body = read_body(request, update::group)?;
    limits::definitions(body.members())?;
    let id = ids::absolute(body.id.as_deref().unwrap_or_default(), base);
    Ok((checked(&id)?, body))
}

fn checked(id: &str) -> Result<PathId, ApiError> {
    let mut faults = Faults::default();
    if id != "/" {
        ids::check(id, "/id", &mut faults);
    }
    match PathId::parse(id) {
        Ok(id) if faults.is_empty() => Ok(id),
        _ => Err(ApiError::NotValid(faults)),
    }
}

async fn change(
    api: &Api,
    request: &Request,
    id: &PathId,
    wanted: impl Fn(&View) -> Result<PutGroup, ApiError>,
) -> Result<ChangeDone, ApiError> {
    from_snapshot(api, request, |view| {
        api.check_put(&request.caller, id.as_str(), view.root.groups.contains_key(id))?;
        authorized(api, request, view, wanted(view)?)
    })
    .await
}

/// Access to a group doesn't include its members: each that is sent or removed is checked.
fn authorized(
    api: &Api,
    request: &Request,
    view: &View,
    put: PutGroup,
) -> Result<RootChange, ApiError> {
    let (old, caller) = (PutGroup::of(&view.root, put.id.clone()), &request.caller);
    let removed = old.apps.keys().filter(|id| !put.apps.contains_key(id));
    for id in removed.chain(old.groups.keys().filter(|id| !put.groups.contains_key(id))) {
        api.term.gate.check(caller, Action::DeleteRunSpec, id.as_str())?;
    }
    for (id, _) in put.apps.iter().filter(|(id, app)| old.apps.get(id) != Some(app)) {
        api.check_put(caller, id.as_str(), old.apps.contains_key(id))?;
    }
    for (id, _) in put.groups.iter().filter(|(id, group)| old.groups.get(id) != Some(group)) {
        api.check_put(caller, id.as_str(), old.groups.contains_key(id))?;
    }
    Ok(RootChange::PutGroup(put))
}
