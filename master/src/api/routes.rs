//! Maps paths to handlers.

use std::sync::Arc;

use http::StatusCode;
use http::header::{HeaderValue, LOCATION};
use meros_access::not_authorized;
use meros_master_backup::scheduled;
use meros_master_term::jsonp::{json, script};
use meros_master_term::metrics::{Counter, METRICS};
use meros_master_term::request::{self, Request, is_read};
use meros_master_term::respond::{self, Rejection};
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
use crate::paths::{QUOTA_OF, Route, canonical};

pub(crate) fn filter(api: Arc<Api>) -> BoxedFilter<(Response,)> {
    request::any().then(move |request| answer(Arc::clone(&api), request)).boxed()
}

async fn answer(api: Arc<Api>, request: Request) -> Response {
    api.counters.add(Counter::HttpRequests);
    let route = Route::of(&request.path);
    if route == Some(Route::Scheduler) {
        return scheduler::answer(&api, request).await;
    }
    // Boxed, because the future of each scheduler's call would be as large as this one.
    Box::pin(answer_other(api, route, request)).await.unwrap_or_else(Rejection::into_response)
}

async fn answer_other(
    api: Arc<Api>,
    route: Option<Route>,
    request: Request,
) -> Result<Response, Rejection> {
    if let Some(target) = Target::of(&request.path) {
        return Ok(front::to_peer(&api, target, request).await);
    }
    let Some(route) = route else { return Ok(answer_unlisted(&api, request).await) };
    Ok(match route {
        Route::Operator => operator::answer(&api, request).await,
        Route::Ui | Route::SignIn => pages::answer(api, request).await,
        Route::Teardown => teardown::answer(&api, request).await,
        Route::Quota if !is_read(&request.method) => quota::answer(&api, None, request).await,
        Route::Weights if !is_read(&request.method) => weights::update(&api, request).await,
        Route::AgentsLabels => agent_lifecycle::label(&api, request).await,
        Route::AgentsDrain => drains::start(&api, request).await?,
        Route::AgentsCancelDrain => drains::cancel(&api, request).await?,
        Route::AgentsDrains => drains::list(&api, request).await?,
        Route::AlertsTest => meros_master_alerts::routes::test(&api.alerts, request).await?,
        Route::AuthWhoami | Route::AuthCanI => super::auth::answer(&api, route, &request)?,
        Route::FilesBrowse | Route::FilesDebug | Route::FilesDownload | Route::FilesRead => {
            files::answer(&api.guard, route, &request).await
        }
        Route::Gateways => super::gateways::answer(api, request).await,
        Route::ImagesCopies | Route::ImagesDigest | Route::ImagesImport | Route::ImagesPrune => {
            super::images::answer(&api, route, request).await
        }
        Route::Services => services::answer(&api, request).await,
        Route::Networks | Route::NetworksWhy => networks::answer(&api, route, request).await?,
        Route::Why => why::answer(&api, request).await,
        Route::PriorityClasses => priority_classes::answer(&api, request).await,
        Route::Masters
        | Route::MastersBackup
        | Route::MastersFinalize
        | Route::MastersPromote
        | Route::MastersRecoveryKey
        | Route::MastersRemove
        | Route::MastersRenewCa
        | Route::MastersShutOut
        | Route::MastersTokens
        | Route::MastersTransfer
        | Route::MastersUpgrade => masters::answer(&api, route, request).await,
        Route::LoggingToggle => logging::toggle(&api.guard, &request),
        Route::MaintenanceSchedule
        | Route::MaintenanceStatus
        | Route::MachineDown
        | Route::MachineUp => maintenance::answer(&api, request, route).await,
        Route::Reserve | Route::Unreserve | Route::CreateVolumes | Route::DestroyVolumes => {
            resource_operations::answer(&api, route, request).await
        }
        // These were answered before, except for aliases of the last.
        Route::Scheduler | Route::Store | Route::Plugins => not_found(route.path()),

        // The rest is only read. Views filter their objects by permission.
        _ if !is_read(&request.method) => return Err(Rejection::method("GET", &request.method)),
        Route::Health => respond::empty(StatusCode::OK),
        Route::Redirect => redirect(&api),
        Route::GatewaysRequests => super::gateways::requests(&api, &request).await?,
        Route::History => crate::history::answer(&api, &request).await?,
        Route::MetricsCluster => super::cluster_metrics::answer(api, request).await?,
        Route::Problems => super::attention::answer(api, request).await?,
        Route::Hosts => {
            check_read(&api, &request, (Action::GetEndpoint, Object::Path(route.path())))?;
            super::hosts::answer(&api, &request).await?
        }
        Route::Version => json(&request, version::render()),
        Route::SystemStats => json(&request, legacy::system_stats()),
        Route::State => render(&api, &request, View::State).await,
        Route::StateSummary => render(&api, &request, View::StateSummary).await,
        Route::Slaves => render(&api, &request, View::slaves(&request.query)).await,
        Route::Frameworks => render(&api, &request, View::frameworks(&request.query)).await,
        Route::Tasks => render(&api, &request, View::tasks(&request.query)).await,
        Route::Roles => render(&api, &request, View::Roles).await,
        Route::Weights => render(&api, &request, View::Weights).await,
        Route::Quota => render(&api, &request, View::Quota).await,
        Route::Flags => {
            check_read(&api, &request, (Action::ViewFlags, Object::Any))?;
            json(&request, legacy::flags(&api.identity))
        }
        Route::Metrics => {
            check_read(&api, &request, METRICS)?;
            render(&api, &request, View::Metrics).await
        }
        Route::MetricsSnapshot => {
            check_read(&api, &request, METRICS)?;
            meros_runtime::metrics::check_timeout(&request.query)
                .map_err(|why| Rejection::new(StatusCode::BAD_REQUEST, why))?;
            render(&api, &request, View::MetricsSnapshot).await
        }
    })
}

/// Answers the paths of features, and those with a parameter.
async fn answer_unlisted(api: &Arc<Api>, request: Request) -> Response {
    let path = canonical(&request.path).to_owned();
    if scheduled::PATHS.contains(&path.as_str()) {
        scheduled::answer(&api.backups, &path, request).await
    } else if usage::PATHS.contains(&path.as_str()) {
        usage::answer(Arc::clone(&api.term), Arc::clone(&api.usage), &path, request).await
    } else if let Some(role) = path.strip_prefix(QUOTA_OF) {
        quota::answer(api, Some(&percent_decoded(role)), request).await
    } else {
        not_found(&path)
    }
}

fn not_found(path: &str) -> Response {
    respond::text(StatusCode::NOT_FOUND, format!("There is nothing at '{path}'"))
}

fn check_read(
    api: &Api,
    request: &Request,
    (action, object): (Action, Object<'_>),
) -> Result<(), Rejection> {
    let refusal =
        || Rejection::new(StatusCode::FORBIDDEN, not_authorized("read this endpoint", action));
    api.guard.permits(&request.caller, action, object).then_some(()).ok_or_else(refusal)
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
