//! Routes requests: to the leader if another Marathon leads, else to their handler.
//!
//! Ids hold slashes, so paths are matched by hand: empty segments are dropped, then the word at the
//! end (`tasks`, `versions`, `restart`, `*`) tells an app's own path from what is below it. No app
//! can be named by such a word.

use std::pin::Pin;
use std::sync::Arc;

use http::{HeaderMap, Method, StatusCode};
use meros_proto::caller::Caller;
use meros_runtime::server::Connection;
use tracing::{debug, warn};
use warp::Filter;
use warp::filters::BoxedFilter;
use warp::reply::{Reply as _, Response};

use super::admission::{Admission, HttpFlags};
use super::context::Api;
use super::errors::ApiError;
use super::http::{Reply, Request, read_body};
use super::proxy::{self, Forwarded};
use super::{apps, changes, deployments, events, groups, ids, info, kills, metrics, queue, tasks};
use crate::leader_state::{LeaderState, Leadership};

/// The whole API as a warp filter.
pub(crate) fn filter(
    leader_state: Arc<LeaderState>,
    flags: &HttpFlags,
) -> BoxedFilter<(Response,)> {
    let admission = Arc::new(Admission::new(flags));
    let query = warp::query::raw().or(warp::any().map(String::new)).unify();
    warp::method()
        .and(warp::path::full())
        .and(query)
        .and(warp::header::headers_cloned())
        .and(warp::ext::get::<Connection>())
        .and(warp::body::stream())
        .then(
            move |method, path: warp::path::FullPath, query: String, headers, connection, body| {
                let leader_state = Arc::clone(&leader_state);
                let admission = Arc::clone(&admission);
                let body = Box::pin(body);
                async move {
                    let (principal, _permit) = match admission.admit(path.as_str(), &headers) {
                        Ok(admitted) => admitted,
                        Err(error) => return refuse(error),
                    };
                    let head = RequestHead { method, path, query, headers, connection };
                    let api = match leader_state.leadership().await {
                        Leadership::Leading(api) => api,
                        Leadership::Following(leader) => {
                            return forward_to_leader(&leader_state, &leader, head, body).await;
                        }
                        Leadership::Electing => return refuse(proxy::no_leader()),
                    };
                    api.metrics.requests_active.add(1);
                    let response = answer(&api, principal, head, body).await;
                    api.metrics.requests_active.sub(1);
                    api.metrics.answered(response.status());
                    response
                }
            },
        )
        .boxed()
}

/// A request before its body is read.
struct RequestHead {
    method: Method,
    path: warp::path::FullPath,
    query: String,
    headers: HeaderMap,
    connection: Connection,
}

/// Forwards a request to the leader.
async fn forward_to_leader<B, E>(
    leader_state: &LeaderState,
    leader: &str,
    head: RequestHead,
    body: Pin<Box<impl futures_util::Stream<Item = Result<B, E>> + Send>>,
) -> Response
where
    B: bytes::Buf,
    E: std::fmt::Display,
{
    let RequestHead { method, path, query, headers, connection } = head;
    let body = match read_body(&headers, body).await {
        Ok(body) => body,
        Err(error) => return refuse(error),
    };
    let uri = match query.as_str() {
        "" => path.as_str().to_owned(),
        query => format!("{}?{query}", path.as_str()),
    };
    let (headers, connection) = (&headers, &connection);
    let request = Forwarded { method, uri, headers, connection, body };
    proxy::forward(leader_state, leader, request).await.unwrap_or_else(refuse)
}

/// A refusal before the request reaches the leader's handlers.
fn refuse(error: ApiError) -> Response {
    let json = warp::reply::json(&error.body());
    let mut response = warp::reply::with_status(json, error.status()).into_response();
    if error.status() == StatusCode::UNAUTHORIZED {
        let challenge = http::HeaderValue::from_static("Basic realm=\"Mesosphere\"");
        response.headers_mut().insert(http::header::WWW_AUTHENTICATE, challenge);
    }
    response
}

async fn answer<B, E>(
    api: &Arc<Api>,
    principal: Option<String>,
    head: RequestHead,
    body: Pin<Box<impl futures_util::Stream<Item = Result<B, E>> + Send>>,
) -> Response
where
    B: bytes::Buf,
    E: std::fmt::Display,
{
    let RequestHead { method, path, query, headers, connection } = head;
    let caller = Caller { principal, ..Caller::anonymous(Some(connection.peer)) };
    let mut warnings = Arc::default();
    let reply = match read_body(&headers, body).await {
        Ok(body) => {
            let request =
                Request::new(method, path.as_str(), &query, headers.clone(), caller, body);
            warnings = Arc::clone(&request.warnings);
            let reply = route(api, request).await;
            if api.still_leads().await { reply } else { Err(leadership_lost()) }
        }
        Err(error) => Err(error),
    };
    let reply = reply.unwrap_or_else(|error| {
        if error.status().is_server_error() {
            warn!(%error, "a request failed");
        } else {
            debug!(%error, "a request was refused");
        }
        Reply::from(error)
    });
    let name = http::HeaderName::from_static(meros_proto::versions::WARNING_HEADER);
    let warnings = warnings.get().into_iter().flatten();
    let reply = warnings.fold(reply, |reply, text| reply.with_header(name.clone(), text));
    api.response.build(&headers, reply).await
}

/// Finds the handler. HEAD is answered as GET; the server leaves the body out.
async fn route(api: &Arc<Api>, request: Request) -> Result<Reply, ApiError> {
    let method = if request.method == Method::HEAD { Method::GET } else { request.method.clone() };
    let segments = request.segments.clone();
    let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
    let get = method == Method::GET;
    match segments.as_slice() {
        ["ping"] if get => Ok(info::ping(&request)),
        ["metrics"] if get => metrics::show(api, &request).await,
        ["metrics", "prometheus"] if get => metrics::prometheus(api, &request).await,
        ["v2", "apps", rest @ ..] => route_apps(api, method, request, rest).await,
        ["v2", "groups", rest @ ..] => route_groups(api, method, request, rest).await,
        ["v2", "tasks"] if get => tasks::list(Arc::clone(api), request).await,
        ["v2", "tasks", "delete"] if method == Method::POST => kills::many(api, &request).await,
        ["v2", "deployments"] if get => deployments::list(api, &request).await,
        ["v2", "deployments", id] if method == Method::DELETE => {
            deployments::cancel(api, &request, id).await
        }
        ["v2", "queue"] if get => queue::list(api, &request).await,
        ["v2", "queue", id @ .., "delay"] if method == Method::DELETE => {
            queue::reset_delay(api, &request, &ids::from_segments(id)).await
        }
        ["v2", "info"] if get => info::info(api, &request).await,
        ["v2", "leader"] if get => info::leader(api, &request),
        ["v2", "leader"] if method == Method::DELETE => info::abdicate(api, &request),
        ["v2", "plugins"] if get => Ok(info::plugins()),
        ["v2", "events"] if get => events::stream(api, &request).await,
        ["v2", "pods" | "pods::status", ..] => Err(unsupported("Pods")),
        ["ping" | "metrics"]
        | ["metrics", "prometheus"]
        | ["v2", "tasks" | "deployments" | "queue" | "info" | "leader" | "plugins" | "events"]
        | ["v2", "tasks", "delete"]
        | ["v2", "deployments", _]
        | ["v2", "queue", _, .., "delay"] => Err(method_not_allowed(&method)),
        _ => Err(unknown_path(&request)),
    }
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

/// `/v2/groups` and everything below: reading only.
async fn route_groups(
    api: &Arc<Api>,
    method: Method,
    request: Request,
    rest: &[&str],
) -> Result<Reply, ApiError> {
    match (method.as_str(), rest) {
        ("GET", [.., "versions"] | [.., "versions", _]) => Err(unsupported("Versions of groups")),
        ("GET", [id @ .., "apps"]) => {
            groups::apps(Arc::clone(api), request, ids::from_segments(id)).await
        }
        ("GET", id) => groups::one(Arc::clone(api), request, ids::from_segments(id)).await,
        _ => Err(unsupported("Changing groups")),
    }
}

/// 404 with a message, never 5xx: clients give up on it instead of trying the next host.
fn unsupported(what: &str) -> ApiError {
    ApiError::not_found(format!("{what}: not supported by this version"))
}

/// 503: it is unknown whether a change was stored, and what was read may be outdated.
fn leadership_lost() -> ApiError {
    ApiError::Message(
        StatusCode::SERVICE_UNAVAILABLE,
        "This Marathon has lost its leadership: ask again.".to_owned(),
    )
}

fn unknown_path(request: &Request) -> ApiError {
    ApiError::not_found(format!("There is nothing at {}", request.uri))
}

fn method_not_allowed(method: &Method) -> ApiError {
    ApiError::Message(
        StatusCode::METHOD_NOT_ALLOWED,
        format!("The method {method} is not allowed here"),
    )
}
