//! The HTTP API of a master that doesn't lead: redirects to the leader.
//!
//! Clients of Mesos follow a 307 and retry after a 503. A SUBSCRIBE gets here only after waiting
//! for an election ([`crate::server`]).

use std::sync::Arc;
use std::time::Instant;

use http::StatusCode;
use http::header::{HeaderValue, LOCATION};
use meros_plugin_api::authz::{Action, Object};
use tokio::sync::watch;
use warp::Filter;
use warp::filters::BoxedFilter;
use warp::reply::Response;

use crate::api::legacy::{self, metrics, version};
use crate::api::request::{self, Request};
use crate::api::{
    Authentication, Authorization, METRICS, canonical, files, is_read, json, logging, respond,
};
use crate::identity::Identity;
use crate::log::raft::MasterAddress;

/// The address of the leader once it serves requests. `None`: there is none.
pub(crate) type LeaderAddress = watch::Receiver<Option<MasterAddress>>;

#[derive(Clone)]
pub(crate) struct Standby {
    pub(crate) identity: Arc<Identity>,
    pub(crate) leader: LeaderAddress,
    pub(crate) authentication: Authentication,
    pub(crate) authorization: Authorization,
    pub(crate) started: Instant,
}

impl Standby {
    pub(crate) fn filter(self) -> BoxedFilter<(Response,)> {
        request::any().then(move |request| self.clone().answer(request)).boxed()
    }

    async fn answer(self, mut request: Request) -> Response {
        if let Err(refusal) = self.authentication.authenticate(&mut request) {
            return *refusal;
        }
        let path = canonical(&request.path);
        if let Some(answer) = files::answer(&self.authorization, path, &request).await {
            return answer;
        }
        match path {
            "/health" => return respond::empty(StatusCode::OK),
            "/version" => return json(&request, version::render()),
            "/logging/toggle" => return logging::toggle(&self.authorization, &request),
            path @ ("/flags" | "/metrics" | "/metrics/snapshot") if is_read(&request.method) => {
                return self.own_endpoint(path, &request);
            }
            _ => {}
        }
        match &*self.leader.borrow() {
            Some(leader) => redirect(&leader.public, &request),
            None => respond::text(StatusCode::SERVICE_UNAVAILABLE, "No leader elected"),
        }
    }

    /// Answers requests for this master's own flags and metrics.
    fn own_endpoint(&self, path: &str, request: &Request) -> Response {
        let permission = if path == "/flags" { (Action::ViewFlags, Object::Any) } else { METRICS };
        if !self.authorization.authorize(&request.caller, permission.0, permission.1) {
            return respond::text(StatusCode::FORBIDDEN, "Not authorized to read this endpoint");
        }
        let numbers = || metrics::of_standby(self.started.elapsed());
        match path {
            "/flags" => json(request, legacy::flags(&self.identity)),
            "/metrics" => {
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
    let location = match (canonical(&request.path), request.raw_query.as_str()) {
        ("/redirect", _) => format!("//{leader}"),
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
