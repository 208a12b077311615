//! What a namespace's apps use of the store.

use meros_api::space::Space;
use meros_plugin_api::authz::Action;
use meros_service::http::{ApiError, Reply, Request};

use super::context::Api;

/// GET `/v2/space/{namespace}`
pub(crate) async fn show(api: &Api, request: &Request, namespace: &str) -> Result<Reply, ApiError> {
    api.term.gate.check(&request.caller, Action::ViewRunSpec, &format!("/{namespace}"))?;
    let missing = || ApiError::not_found(format!("There is no namespace {namespace}"));
    let space = api.space(namespace).await?.ok_or_else(missing)?;
    Ok(Reply::ok(&Space { used: space.used, limit: space.limit }))
}
