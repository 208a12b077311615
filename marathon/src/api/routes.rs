//! Routes requests to their handlers.
//!
//! Ids hold slashes, so paths are matched by hand: empty segments are dropped, then the word at the
//! end (`tasks`, `versions`, `restart`, `*`) tells an app's own path from what is below it. No app
//! can be named by such a word.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use http::{Method, StatusCode};
use meros_service::Handler;
use meros_service::http::{ApiError, Reply, Request};

use super::context::Api;
use super::{
    apps, changes, deployments, events, groups, hints, ids, info, kills, logging, members, metrics,
    orphans, pages, pods, preview, queue, relocations, revisions, space, statuses, tasks,
};

impl Handler for Api {
    fn handle(self: Arc<Self>, request: Request) -> BoxFuture<'static, Result<Reply, ApiError>> {
        Box::pin(async move { route(&self, request).await.map_err(hints::explained) })
    }
}

/// Finds the handler. HEAD is answered as GET; the server leaves the body out.
async fn route(api: &Arc<Api>, request: Request) -> Result<Reply, ApiError> {
    let method = if request.method == Method::HEAD { Method::GET } else { request.method.clone() };
    let segments = request.segments.clone();
    let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
    // An arm asks for its method only if its path matches.
    let mut is_path_known = false;
    let mut is = |wanted: Method| {
        is_path_known = true;
        method == wanted
    };
    if !method.is_safe() {
        refuse_ambiguous_switches(&method, &segments, &request)?;
        api.term.await_namespaces(&request).await?;
    }
    match segments.as_slice() {
        _ if meros_service::pages::is_page(&request) => pages::answer(api, &request).await,
        ["v2", "preview", kind] if is(Method::POST) => preview::answer(api, &request, kind).await,
        ["ping"] if is(Method::GET) => Ok(info::ping(&request)),
        ["metrics"] if is(Method::GET) => metrics::show(api, &request).await,
        ["metrics", "prometheus"] if is(Method::GET) => metrics::prometheus(api, &request).await,
        ["v2", "apps", rest @ ..] => route_apps(api, method, request, rest).await,
        ["v2", "groups", rest @ ..] => route_groups(api, method, request, rest).await,
        ["v2", "members"] if is(Method::PATCH) => members::patch(api, &request).await,
        ["v2", "tasks"] if is(Method::GET) => tasks::list(Arc::clone(api), request).await,
        ["v2", "tasks", "delete"] if is(Method::POST) => kills::many(api, &request).await,
        ["v2", "relocations"] if is(Method::GET) => relocations::find(api, &request).await,
        ["v2", "orphans"] if is(Method::GET) => orphans::find(api, &request).await,
        ["v2", "orphans", "adopt"] if is(Method::POST) => orphans::adopt(api, &request).await,
        ["v2", "deployments"] if is(Method::GET) => deployments::list(api, &request).await,
        ["v2", "deployments", id] if is(Method::DELETE) => {
            deployments::cancel(api, &request, id).await
        }
        ["v2", "deployments", id, "resume"] if is(Method::POST) => {
            deployments::resume(api, &request, id).await
        }
        ["v2", "revisions", id @ ..] if is(Method::GET) => {
            revisions::list(api, &request, &ids::from_segments(id)).await
        }
        ["v2", "rollbacks", id @ ..] if is(Method::GET) => {
            revisions::preview(api, &request, &ids::from_segments(id)).await
        }
        ["v2", "rollbacks", id @ ..] if is(Method::POST) => {
            revisions::roll_back(api, &request, &ids::from_segments(id)).await
        }
        ["v2", "statuses"] if is(Method::GET) => statuses::list(Arc::clone(api), request).await,
        ["v2", "space", namespace] if is(Method::GET) => {
            space::show(api, &request, namespace).await
        }
        ["v2", "digests"] if is(Method::GET) => super::images::digests(api, &request).await,
        ["v2", "queue"] if is(Method::GET) => queue::list(api, &request).await,
        ["v2", "queue", id @ .., "delay"] if is(Method::DELETE) => {
            queue::reset_delay(api, &request, &ids::from_segments(id)).await
        }
        ["v2", "info"] if is(Method::GET) => info::info(api, &request).await,
        ["v2", "leader"] if is(Method::GET) => info::leader(api, &request),
        ["v2", "leader"] if is(Method::DELETE) => info::abdicate(api, &request),
        ["v2", "plugins"] if is(Method::GET) => Ok(info::plugins(api)),
        ["v2", "events"] if is(Method::GET) => events::stream(api, &request).await,
        ["v2", "pods", rest @ ..] => pods::route(api, &method, request, &rest.join("/")).await,
        ["v2", "pods::status"] => pods::route(api, &method, request, "::status").await,
        ["config"] if is(Method::GET) => info::config(api, &request),
        ["logging"] if is(Method::GET) => logging::show(api, &request),
        ["logging"] if is(Method::POST) => logging::set(api, &request),
        _ if is_path_known => Err(method_not_allowed(&method)),
        _ => Err(unknown_path(&request)),
    }
}

/// A switch that was misread would make a change that the client wanted to avoid.
fn refuse_ambiguous_switches(
    method: &Method,
    path: &[&str],
    request: &Request,
) -> Result<(), ApiError> {
    let is_boolean = |text: &str| ["true", "false"].iter().any(|it| text.eq_ignore_ascii_case(it));
    for name in ["dryRun", "partialUpdate"] {
        if !request.query.all(name).all(is_boolean) {
            return Err(ApiError::bad_request(format!("{name} must be true or false")));
        }
    }
    let has_dry_run = matches!(
        (method.as_str(), path),
        ("PUT", ["v2", "groups", ..]) | ("PUT" | "POST", ["v2", "pods" | "preview", ..])
    );
    if request.query.flag("dryRun", false) && !has_dry_run {
        return Err(ApiError::bad_request(
            "This request has no dry run, and changed nothing. POST /v2/preview/apps shows a change.",
        ));
    }
    Ok(())
}

/// `/v2/apps` and everything below.
async fn route_apps(
    api: &Arc<Api>,
    method: Method,
    request: Request,
    rest: &[&str],
) -> Result<Reply, ApiError> {
    let own = Arc::clone;
    match (method.as_str(), rest) {
        ("GET", []) => apps::list(own(api), request).await,
        ("POST", []) => changes::create(api, &request).await,
        ("PUT", []) => changes::put_many(api, &request).await,
        ("PATCH", []) => changes::patch_many(api, &request).await,

        ("GET", [group @ .., "*"]) => {
            apps::list_group(own(api), request, ids::from_segments(group)).await
        }
        ("GET", [group @ .., "*", "tasks"]) => {
            apps::group_tasks(own(api), request, ids::from_segments(group)).await
        }

        ("POST", [id @ .., "restart"]) if !id.is_empty() => {
            changes::restart(api, &request, &ids::from_segments(id)).await
        }
        ("POST", [id @ .., "rebalance"]) if !id.is_empty() => {
            changes::rebalance(api, &request, &ids::from_segments(id)).await
        }
        ("GET", [id @ .., "tasks"]) if !id.is_empty() => {
            apps::tasks(api, &request, &ids::from_segments(id)).await
        }
        ("DELETE", [id @ .., "tasks"]) if !id.is_empty() => {
            kills::of_app(api, &request, &ids::from_segments(id)).await
        }
        ("DELETE", [id @ .., "tasks", task]) if !id.is_empty() => {
            kills::one(api, &request, &ids::from_segments(id), task).await
        }
        ("GET", [id @ .., "versions"]) if !id.is_empty() => {
            apps::versions(api, &request, &ids::from_segments(id)).await
        }
        ("GET", [id @ .., "versions", version]) if !id.is_empty() => {
            apps::version(api, &request, &ids::from_segments(id), version).await
        }

        ("GET", id) => apps::one(api, &request, &ids::from_segments(id)).await,
        ("PUT", id) => changes::put(api, &request, &ids::from_segments(id)).await,
        ("PATCH", id) => changes::patch(api, &request, &ids::from_segments(id)).await,
        ("DELETE", id) if !id.is_empty() => {
            changes::delete(api, &request, &ids::from_segments(id)).await
        }
        _ => Err(method_not_allowed(&method)),
    }
}

/// `/v2/groups` and everything below.
async fn route_groups(
    api: &Arc<Api>,
    method: Method,
    request: Request,
    rest: &[&str],
) -> Result<Reply, ApiError> {
    match (method.as_str(), rest) {
        ("GET", [id @ .., "versions"]) => {
            groups::versions(api, &request, &ids::from_segments(id)).await
        }
        ("GET", [id @ .., "versions", version]) => {
            groups::one(
                Arc::clone(api),
                request,
                ids::from_segments(id),
                Some((*version).to_owned()),
            )
            .await
        }
        ("GET", [id @ .., "apps"]) => {
            groups::apps(Arc::clone(api), request, ids::from_segments(id)).await
        }
        ("GET", id) => groups::one(Arc::clone(api), request, ids::from_segments(id), None).await,
        ("POST", id) => groups::changes::create(api, &request, &ids::from_segments(id)).await,
        ("PUT", [id @ .., "versions", version]) => {
            // Only marathon-python knows this form of a rollback.
            let request = Request {
                body: serde_json::json!({"version": version}).to_string().into(),
                ..request
            };
            groups::changes::put(api, &request, &ids::from_segments(id)).await
        }
        ("PUT", id) => groups::changes::put(api, &request, &ids::from_segments(id)).await,
        ("PATCH", id) => groups::changes::patch(api, &request, &ids::from_segments(id)).await,
        ("DELETE", id) => groups::changes::delete(api, &request, &ids::from_segments(id)).await,
        _ => Err(method_not_allowed(&method)),
    }
}

fn unknown_path(request: &Request) -> ApiError {
    ApiError::not_found(format!("There is nothing at {}", request.uri))
}

pub(super) fn method_not_allowed(method: &Method) -> ApiError {
    ApiError::Message(
        StatusCode::METHOD_NOT_ALLOWED,
        format!("The method {method} is not allowed here"),
    )
}
