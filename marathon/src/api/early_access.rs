//! Refuses a caller without rights before the body is read and validated.
//!
//! These checks only save work. The exact ones follow, once it is known what exists.

use meros_plugin_api::authz::Action;
use meros_service::http::{ApiError, Request};
use serde::Deserialize;

use super::context::Api;
use super::ids;

#[derive(Deserialize)]
struct Named {
    id: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Members {
    apps: Vec<Named>,
    pods: Vec<Named>,
}

/// The absolute id of the object in the body, which may be relative to `base`.
pub(super) fn id_in_body(request: &Request, base: &str) -> Option<String> {
    Some(ids::absolute(&request.peek::<Named>()?.id?, base))
}

/// Checks that the caller may create or update `id`.
///
/// # Errors
/// 403.
pub(super) fn check(api: &Api, request: &Request, id: &str) -> Result<(), ApiError> {
    if api.term.gate.permits(&request.caller, Action::UpdateRunSpec, id) {
        return Ok(());
    }
    api.term.gate.check(&request.caller, Action::CreateRunSpec, id)
}

/// The same for each id that the body names: it is an app, a pod or a list of apps.
///
/// # Errors
/// 403.
pub(super) fn check_body(api: &Api, request: &Request) -> Result<(), ApiError> {
    if api.term.gate.permits_all(&request.caller) {
        return Ok(());
    }
    let all: Option<Vec<Named>> = request.peek().or_else(|| Some(vec![request.peek()?]));
    let mut ids = all.into_iter().flatten().filter_map(|named| named.id);
    ids.try_for_each(|id| check(api, request, &ids::absolute(&id, "/")))
}

/// The same for a body with lists of apps and pods.
///
/// # Errors
/// 403.
pub(super) fn check_members(api: &Api, request: &Request) -> Result<(), ApiError> {
    let Members { apps, pods } = request.peek().unwrap_or_default();
    let mut ids = apps.into_iter().chain(pods).filter_map(|named| named.id);
    ids.try_for_each(|id| check(api, request, &ids::absolute(&id, "/")))
}
