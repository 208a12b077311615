//! `/images`: what only the leader can do for the cluster's registry.

use std::time::Duration;

use http::{Method, StatusCode};
use http_body_util::{BodyExt, Limited};
use meros_api::images::{CurrentDigest, DigestQuestion, Import};
use meros_master_blobs::{BlobError, Digest, collection};
use meros_master_core::{Answer, Input};
use meros_master_term::own_calls::post_to_agent;
use meros_master_term::request::{Request, is_read};
use meros_master_term::respond::{self, Rejection};
use meros_objects::DEFAULT_NAMESPACE;
use meros_plugin_api::authz::Action;
use meros_proto::ids::AgentId;
use meros_proto::image_name::ImageName;
use meros_proto::spans;
use meros_runtime::client::role;
use serde_json::json;
use tokio::time::timeout;
use warp::reply::Response;

use crate::api::Api;
use crate::front;
use crate::paths::Route;

/// Newer blobs may belong to a push or a deployment that is under way.
const PRUNED_AGE: Duration = Duration::from_secs(600);
const AGENT_WAIT_MAX: Duration = Duration::from_secs(15);
const ANSWER_BYTES_MAX: usize = 64 << 10;

pub(crate) async fn answer(api: &Api, route: Route, request: Request) -> Response {
    let answered = match route {
        Route::ImagesCopies if is_read(&request.method) => copies(api, &request).await,
        Route::ImagesDigest if is_read(&request.method) => digest(api, &request).await,
        Route::ImagesCopies | Route::ImagesDigest => {
            return Rejection::method("GET", &request.method).into_response();
        }
        _ if request.method != Method::POST => {
            return Rejection::method("POST", &request.method).into_response();
        }
        Route::ImagesPrune => prune(api, &request).await,
        _ => import(api, request).await,
    };
    answered.unwrap_or_else(BlobError::into_response)
}

async fn copies(api: &Api, request: &Request) -> Result<Response, BlobError> {
    let only = request.query.filled("namespace");
    let is_shown = |namespace: &str| {
        only.is_none_or(|it| it == namespace)
            && api.blobs.check(&request.caller, Action::ViewObject, namespace).is_ok()
    };
    api.objects.catch_up().await?;
    Ok(respond::json(StatusCode::OK, &api.blobs.copies(is_shown).await))
}

/// Agents have the mirrors and logins, and the rules for what a namespace may reach.
async fn digest(api: &Api, request: &Request) -> Result<Response, BlobError> {
    let namespace = changed_namespace(api, request)?;
    let image = request.query.get("image").unwrap_or_default();
    let image =
        ImageName::parse(image).map_err(|why| BlobError::Invalid(format!("image: {why}")))?;
    let confined =
        api.objects.read(|it| it.table.rules(&namespace)).is_some_and(|it| it.confines());
    let question = json!(DigestQuestion { image: image.to_string(), confined }).to_string();
    let asking = async {
        let agent = active_agent(api).await.ok_or("no agent is active")?;
        let answer =
            post_to_agent(&api.term, agent.as_str(), DigestQuestion::PATH, question).await?;
        let is_found = answer.status().is_success();
        let body = Limited::new(answer.into_body(), ANSWER_BYTES_MAX).collect().await;
        let body = body.map_err(|error| error.to_string())?.to_bytes();
        let found = serde_json::from_slice::<CurrentDigest>(&body).ok().filter(|_| is_found);
        found.ok_or_else(|| String::from_utf8_lossy(&body).into_owned())
    };
    let found = timeout(AGENT_WAIT_MAX, asking).await;
    let found = found.unwrap_or_else(|_| Err("the agent doesn't answer".to_owned()));
    Ok(respond::json(StatusCode::OK, &found.map_err(BlobError::Invalid)?))
}

async fn prune(api: &Api, request: &Request) -> Result<Response, BlobError> {
    let namespace = changed_namespace(api, request)?;
    let age = request.query.filled("older_than").map(spans::parse_typed).transpose();
    let age = age.map_err(|why| BlobError::Invalid(format!("older_than: {why}")))?;
    Ok(respond::json(
        StatusCode::OK,
        &collection::prune(api, &namespace, age.unwrap_or(PRUNED_AGE)).await?,
    ))
}

/// The agent is asked with the caller's rights, so neither it nor the task needs any to the registry.
async fn import(api: &Api, mut request: Request) -> Result<Response, BlobError> {
    let namespace = changed_namespace(api, &request)?;
    let body = request.take_short_body().await.unwrap_or_default();
    let Import { digest, agent, path } = serde_json::from_slice(&body)
        .map_err(|error| BlobError::Invalid(format!("the body is invalid: {error}")))?;
    let digest = Digest::parse(&digest)?;
    let query = form_urlencoded::Serializer::new(String::new()).append_pair("path", &path).finish();
    let download = http::Request::get(format!("/files/download?{query}")).body(role::whole(""));
    let download = download.map_err(|error| BlobError::Invalid(error.to_string()))?;
    let answer =
        front::ask_agent(api, &request, &agent, download).await.map_err(BlobError::Unavailable)?;
    if !answer.status().is_success() {
        return Err(BlobError::Denied(format!(
            "the agent has answered {} for the file",
            answer.status()
        )));
    }
    let bytes = hyper::body::Body::size_hint(answer.body()).lower();
    api.blobs.import(&namespace, &digest, bytes, role::pieces(answer.into_body())).await?;
    Ok(respond::empty(StatusCode::NO_CONTENT))
}

async fn active_agent(api: &Api) -> Option<AgentId> {
    match api.term.ask(false, |reply| Input::ViewWithoutTasks { reply }).await {
        Ok(Answer::View(view)) => {
            view.agents.iter().find(|it| it.connected && it.active).map(|it| it.id.clone())
        }
        _ => None,
    }
}

fn changed_namespace(api: &Api, request: &Request) -> Result<String, BlobError> {
    let namespace = request.query.filled("namespace").unwrap_or(DEFAULT_NAMESPACE);
    api.blobs.check(&request.caller, Action::UpdateObject, namespace).map(|()| namespace.to_owned())
}
