//! Running deployments: the list, and cancelling or resuming one.

use http::StatusCode;
use meros_marathon_core::deployment::DeploymentId;
use meros_plugin_api::authz::Action;
use meros_service::http::{ApiError, Reply, Request};

use super::apps::sees;
use super::changes::deployed;
use super::context::Api;
use super::model::deployment_view::{Additions, DeploymentView};

/// GET `/v2/deployments`
pub(crate) async fn list(api: &Api, request: &Request) -> Result<Reply, ApiError> {
    let view = api.view().await?;
    let has = |name| request.query.all("embed").any(|embed| embed == name);
    let with = Additions {
        paused: has("paused"),
        progress: has("progress"),
        removed_volumes: has("removedVolumes"),
    };
    let seen = view.deployments.iter().filter(|deployment| {
        deployment.plan.affected.keys().all(|app| sees(api, &request.caller, app))
    });
    Ok(Reply::ok(
        &seen.map(|deployment| DeploymentView::new(&view, deployment, with)).collect::<Vec<_>>(),
    ))
}

/// DELETE `/v2/deployments/{id}`: changes back what it changed, or with `force` only stops it.
pub(crate) async fn cancel(api: &Api, request: &Request, id: &str) -> Result<Reply, ApiError> {
    let (id, force) = (authorized(api, request, id).await?, request.query.flag("force", false));
    let done = api.cancel_deployment(&request.caller, id, force).await?;
    Ok(if force { Reply::empty(StatusCode::ACCEPTED) } else { deployed(StatusCode::OK, &done) })
}

/// POST `/v2/deployments/{id}/resume`: approves the next step, or continues in spite of failures.
pub(crate) async fn resume(api: &Api, request: &Request, id: &str) -> Result<Reply, ApiError> {
    let done = api.resume_deployment(authorized(api, request, id).await?).await?;
    Ok(deployed(StatusCode::OK, &done))
}

async fn authorized(api: &Api, request: &Request, id: &str) -> Result<DeploymentId, ApiError> {
    let view = api.view().await?;
    let known = view.deployments.iter().find(|deployment| deployment.plan.id.as_str() == id);
    for app in known.iter().flat_map(|deployment| deployment.plan.affected.keys()) {
        api.term.gate.check(&request.caller, Action::UpdateRunSpec, app.as_str())?;
    }
    Ok(DeploymentId::from_text(id))
}
