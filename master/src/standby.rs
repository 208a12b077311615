//! The HTTP API of a master that doesn't lead: redirects to the leader, or forwards to it.
//!
//! With `--access cluster` it forwards, because a client may reach no other master. Otherwise it does so only for
//! the other roles. Clients of Mesos follow a 307 and retry after a 503. A SUBSCRIBE gets here only after waiting
//! for an election ([`crate::server`]).

use std::sync::Arc;
use std::time::Instant;

use http::StatusCode;
use http::header::AUTHORIZATION;
use http::header::{HeaderValue, LOCATION};
use meros_access::{Guard, Subject, TaskToken, not_authorized};
use meros_master_term::identity::Identity;
use meros_master_term::jsonp::json;
use meros_master_term::log::raft::LeaderAddress;
use meros_master_term::metrics::METRICS;
use meros_master_term::request::{self, Request, is_read};
use meros_master_term::respond;
use meros_objects::Policy;
use meros_plugin_api::authz::{Action, Object};
use meros_proto::error_code::ErrorCode;
use meros_runtime::client::role::RoleClient;
use meros_runtime::http::with_code;
use warp::Filter;
use warp::filters::BoxedFilter;
use warp::reply::Response;

use crate::api::legacy::{self, metrics, version};
use crate::api::{files, logging};
use crate::front::{self, Target};
use crate::history::Forwarded;
use crate::paths::Route;

#[derive(Clone)]
pub(crate) struct Standby {
    pub(crate) identity: Arc<Identity>,
    pub(crate) leader: LeaderAddress,
    pub(crate) guard: Guard,
    pub(crate) client: RoleClient,
    pub(crate) started: Instant,
}

impl Standby {
    pub(crate) fn filter(self) -> BoxedFilter<(Response,)> {
        request::any().then(move |request| self.clone().answer(request)).boxed()
    }

    async fn answer(self, request: Request) -> Response {
        match Route::of(&request.path) {
            Some(
                route @ (Route::FilesBrowse
                | Route::FilesDebug
                | Route::FilesDownload
                | Route::FilesRead),
            ) => return files::answer(&self.guard, route, &request).await,
            Some(Route::Health) => return respond::empty(StatusCode::OK),
            Some(Route::Version) => return json(&request, version::render()),
            Some(Route::LoggingToggle) => return logging::toggle(&self.guard, &request),
            _ if self.guard.is_cluster() && request.query.flag("leader", false) => {}
            Some(route @ (Route::Flags | Route::Metrics | Route::MetricsSnapshot))
                if is_read(&request.method) =>
            {
                return self.own_endpoint(route, &request);
            }
            _ => {}
        }
        if self.forwards(&request) {
            let mut response =
                front::to_leader(&self.client, &self.guard, &self.leader, request).await;
            response.extensions_mut().insert(Forwarded);
            return response;
        }
        match &*self.leader.borrow() {
            Some(leader) => redirect(&leader.public, &request),
            None => with_code(
                respond::text(StatusCode::SERVICE_UNAVAILABLE, "No leader elected"),
                ErrorCode::NoLeader,
            ),
        }
    }

    fn forwards(&self, request: &Request) -> bool {
        match Route::of(&request.path) {
            Some(Route::Redirect) => false,
            // The cluster's own frameworks and its tasks reach all masters, and must not depend on a standby.
            Some(Route::Scheduler) => {
                let header = request.headers.get(AUTHORIZATION).and_then(|it| it.to_str().ok());
                Subject::of(&request.caller).is_some_and(|it| !it.holds(Policy::SystemFramework))
                    && !header.is_some_and(|it| TaskToken::is_in_header(it, |_| true))
            }
            _ if self.guard.is_cluster() => true,
            // A browser is redirected, so that all its pages have one origin.
            _ => Target::of(&request.path).is_some_and(|it| !it.is_page),
        }
    }

    /// Answers requests for this master's own flags and metrics.
    fn own_endpoint(&self, route: Route, request: &Request) -> Response {
        let permission =
            if route == Route::Flags { (Action::ViewFlags, Object::Any) } else { METRICS };
        if !self.guard.permits(&request.caller, permission.0, permission.1) {
            return respond::text(
                StatusCode::FORBIDDEN,
                not_authorized("read this endpoint", permission.0),
            );
        }
        let numbers = || metrics::of_standby(self.started.elapsed());
        match route {
            Route::Flags => json(request, legacy::flags(&self.identity)),
            Route::Metrics => {
                let text = metrics::prometheus(&numbers());
                respond::body(meros_runtime::metrics::MEDIA_TYPE, text.into())
            }
            _ => {
                let numbers = serde_json::to_vec(&numbers()).expect("numbers are JSON");
                json(request, numbers)
            }
        }
    }
}

fn redirect(leader: &str, request: &Request) -> Response {
    let location = match (Route::of(&request.path), request.raw_query.as_str()) {
        (Some(Route::Redirect), _) => format!("//{leader}"),
        (_, "") => format!("//{leader}{}", request.path),
        (_, query) => format!("//{leader}{}?{query}", request.path),
    };
    match HeaderValue::try_from(location) {
        Ok(location) => {
            let response = respond::empty(StatusCode::TEMPORARY_REDIRECT);
            respond::with_header(response, LOCATION, location)
        }
        Err(_) => respond::text(StatusCode::SERVICE_UNAVAILABLE, "The leader's name is unusable"),
    }
}
