//! Maps paths to handlers.

use std::sync::Arc;

use http::StatusCode;
use http::header::{HeaderValue, LOCATION};
use meros_access::not_authorized;
use meros_master_backup::scheduled;
use meros_master_term::metrics::{Counter, METRICS};
use meros_master_term::request::{self, Request, is_read};
use meros_master_term::respond::{self, Rejection, json, script};
use meros_master_usage::routes as usage;
use meros_plugin_api::authz::{Action, Object};
use meros_proto::caller::Caller;
use meros_runtime::http::{accepts_gzip, percent_decoded};
use warp::Filter;
use warp::filters::BoxedFilter;
use warp::reply::Response;

use crate::api::legacy::{self, View, version};
use crate::api::views::ViewRequest;
use crate::api::{
    Api, agent_lifecycle, drains, files, logging, maintenance, masters, networks, operator, pages,
    priority_classes, quota, resource_operations, scheduler, services, teardown, weights, why,
};
use crate::front::{self, Target};
use crate::paths::{MESOS_ENDPOINTS, SCHEDULER, canonical};

pub(crate) fn filter(api: Arc<Api>) -> BoxedFilter<(Response,)> {
    request::any().then(move |request| answer(Arc::clone(&api), request)).boxed()
}

async fn answer(api: Arc<Api>, request: Request) -> Response {
    api.counters.add(Counter::HttpRequests);
    if canonical(&request.path) == SCHEDULER {
        return scheduler::answer(&api, request).await;
    }
    // Boxed, because the future of each scheduler's call would be as large as this one.
    Box::pin(answer_other(api, request)).await
}

async fn answer_other(api: Arc<Api>, request: Request) -> Response {
    if let Some(target) = Target::of(&request.path) {
        return front::to_peer(&api, target, request).await;
    }
    let path = request.path.clone();
    if let Some(answer) = files::answer(&api.guard, canonical(&path), &request).await {
        return answer;
    }
    match canonical(&path) {
        "/api/v1" => operator::answer(&api, request).await,
        "/ui" | "/sign-in" => pages::answer(api, request).await,
        "/teardown" => teardown::answer(&api, request).await,
        "/quota" if !is_read(&request.method) => quota::answer(&api, None, request).await,
        "/agents/labels" => agent_lifecycle::label(&api, request).await,
        "/agents/drain" => {
            drains::start(&api, request).await.unwrap_or_else(Rejection::into_response)
        }
        "/agents/cancel-drain" => {
            drains::cancel(&api, request).await.unwrap_or_else(Rejection::into_response)
        }
        "/agents/drains" => {
            drains::list(&api, request).await.unwrap_or_else(Rejection::into_response)
        }
        path @ ("/auth/whoami" | "/auth/can-i") => {
            super::auth::answer(&api, path, &request).unwrap_or_else(Rejection::into_response)
        }
        path if scheduled::PATHS.contains(&path) => {
            scheduled::answer(&api.backups, path, request).await
        }
        "/gateways" => super::gateways::answer(api, request).await,
        "/services" => services::answer(&api, request).await,
        path @ ("/networks" | "/networks/why") => {
            networks::answer(&api, path, request).await.unwrap_or_else(Rejection::into_response)
        }
        "/why" => why::answer(&api, request).await,
        "/priority-classes" => priority_classes::answer(&api, request).await,
        path @ ("/masters"
        | "/masters/remove"
        | "/masters/promote"
        | "/masters/transfer"
        | "/masters/tokens"
        | "/masters/renew-ca"
        | "/masters/recovery-key"
        | "/masters/upgrade"
        | "/masters/finalize"
        | "/masters/backup") => masters::answer(&api, path, request).await,
        path if usage::PATHS.contains(&path) => {
            usage::answer(Arc::clone(&api.term), Arc::clone(&api.usage), path, request).await
        }
        "/logging/toggle" => logging::toggle(&api.guard, &request),
        "/weights" if !is_read(&request.method) => weights::update(&api, request).await,
        path @ ("/maintenance/schedule"
        | "/maintenance/status"
        | "/machine/down"
        | "/machine/up") => maintenance::answer(&api, request, path).await,
        path @ ("/reserve" | "/unreserve" | "/create-volumes" | "/destroy-volumes") => {
            resource_operations::answer(&api, path, request).await
        }
        path => match (path.strip_prefix("/quota/"), Resource::at(path)) {
            (Some(role), _) => {
                let role = percent_decoded(role);
                quota::answer(&api, Some(&role), request).await
            }
            (None, Some(resource)) => read_endpoint(&api, request, resource).await,
            (None, None) => {
                respond::text(StatusCode::NOT_FOUND, format!("There is nothing at '{path}'"))
            }
        },
    }
}

/// Whether a master answers at `path`, so that a firewall rule for it has an effect.
pub fn has_endpoint(path: &str) -> bool {
    let path = canonical(path);
    MESOS_ENDPOINTS.contains(&path)
        || Resource::at(path).is_some()
        || ["/agents/labels", "/masters", "/priority-classes", "/services", "/sign-in", "/why"]
            .contains(&path)
        || ["/agents/cancel-drain", "/agents/drain", "/agents/drains"].contains(&path)
        || ["/auth/can-i", "/auth/whoami", "/gateways", "/networks", "/networks/why"]
            .contains(&path)
        || ["/masters/finalize", "/masters/upgrade"].contains(&path)
        || scheduled::PATHS.contains(&path)
        || path.starts_with("/quota/")
        || usage::PATHS.contains(&path)
        || path.strip_prefix("/masters/").is_some_and(|order| {
            ["backup", "promote", "recovery-key", "remove", "renew-ca", "tokens", "transfer"]
                .contains(&order)
        })
}

/// An endpoint for `GET`.
enum Resource {
    Health,
    Version,
    Flags,
    Redirect,
    SystemStats,
    View(fn(&Request) -> Result<View, String>),
}

impl Resource {
    fn at(path: &str) -> Option<Self> {
        Some(match path {
            "/health" => Self::Health,
            "/version" => Self::Version,
            "/flags" => Self::Flags,
            "/redirect" => Self::Redirect,
            "/system/stats" => Self::SystemStats,
            "/state" => Self::View(|_| Ok(View::State)),
            "/state-summary" => Self::View(|_| Ok(View::StateSummary)),
            "/slaves" => Self::View(|request| Ok(View::slaves(&request.query))),
            "/frameworks" => Self::View(|request| Ok(View::frameworks(&request.query))),
            "/tasks" => Self::View(|request| Ok(View::tasks(&request.query))),
            "/roles" => Self::View(|_| Ok(View::Roles)),
            "/weights" => Self::View(|_| Ok(View::Weights)),
            "/quota" => Self::View(|_| Ok(View::Quota)),
            "/metrics/snapshot" => Self::View(|request| {
                meros_runtime::metrics::check_timeout(&request.query)
                    .map(|()| View::MetricsSnapshot)
            }),
            "/metrics" => Self::View(|_| Ok(View::Metrics)),
            _ => return None,
        })
    }
}

async fn read_endpoint(api: &Api, request: Request, resource: Resource) -> Response {
    if !is_read(&request.method) {
        return Rejection::method("GET", &request.method).into_response();
    }
    // Views filter their objects by permission instead.
    let permission = match canonical(&request.path) {
        "/flags" => Some((Action::ViewFlags, Object::Any)),
        // Both show the same metrics, so both require the same permission.
        "/metrics" | "/metrics/snapshot" => Some(METRICS),
        _ => None,
    };
    if let Some((action, object)) = permission
        && !api.guard.permits(&request.caller, action, object)
    {
        return respond::text(StatusCode::FORBIDDEN, not_authorized("read this endpoint", action));
    }
    match resource {
        Resource::Health => respond::empty(StatusCode::OK),
        Resource::Redirect => redirect(api),
        Resource::Version => json(&request, version::render()),
        Resource::Flags => json(&request, legacy::flags(&api.identity)),
        Resource::SystemStats => json(&request, legacy::system_stats()),
        Resource::View(view) => match view(&request) {
            Ok(view) => render(api, &request, view).await,
            Err(message) => respond::text(StatusCode::BAD_REQUEST, message),
        },
    }
}

/// Redirects to the leader, which is this master.
fn redirect(api: &Api) -> Response {
    let response = respond::empty(StatusCode::TEMPORARY_REDIRECT);
    match HeaderValue::try_from(format!("//{}", api.identity.for_clients)) {
        Ok(location) => respond::with_header(response, LOCATION, location),
        Err(_) => respond::text(StatusCode::SERVICE_UNAVAILABLE, "The leader's name is unusable"),
    }
}

async fn render(api: &Api, request: &Request, view: View) -> Response {
    let jsonp = request.query.filled("jsonp");
    let viewer = Caller { peer: None, ..request.caller.clone() };
    // The callback is put around uncompressed JSON.
    let gzip = jsonp.is_none() && accepts_gzip(&request.headers);
    match api.views.render(ViewRequest { view, viewer, gzip }).await {
        Ok(rendered) => match jsonp {
            Some(callback) => script(callback, rendered.bytes()),
            None => rendered.into_response(),
        },
        Err(_) => {
            api.counters.add(Counter::CallsTurnedAway);
            respond::text(StatusCode::SERVICE_UNAVAILABLE, "The master is busy")
        }
    }
}
