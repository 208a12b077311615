//! Authenticates HTTP requests.

use std::collections::BTreeSet;
use std::sync::Arc;

use http::header::{AUTHORIZATION, HeaderValue, WWW_AUTHENTICATE};
use http::{Method, StatusCode};
use meros_plugin_api::authn::{Authenticated, Authenticator, Realm};
use meros_proto::caller::Caller;
use warp::reply::Response;

use crate::api::request::Request;
use crate::api::{canonical, is_read, respond};

/// Runs before all handlers, on the leader and on standby masters.
#[derive(Clone)]
pub(crate) struct Authentication {
    authenticator: Arc<dyn Authenticator>,
    /// Endpoints that are disabled for all callers, as canonical paths.
    disabled: Arc<BTreeSet<String>>,
}

impl Authentication {
    /// `disabled` may contain any alias of a path.
    pub(crate) fn new(authenticator: Arc<dyn Authenticator>, disabled: &[String]) -> Self {
        let disabled = disabled.iter().map(|path| canonical(path).to_owned()).collect();
        Self { authenticator, disabled: Arc::new(disabled) }
    }

    /// The caller that the request's credential would be for a change; `None` if it would be refused.
    pub(crate) fn operator(&self, request: &Request) -> Option<Caller> {
        let authorization =
            request.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let principal = match self.authenticator.authenticate(Realm::MasterReadWrite, authorization)
        {
            Authenticated::Anonymous => None,
            Authenticated::Principal(principal) => Some(principal),
            _ => return None,
        };
        Some(Caller { principal, ..request.caller.clone() })
    }

    /// Authenticates the caller and stores its principal in the request.
    ///
    /// # Errors
    /// The response for a rejected request.
    pub(crate) fn authenticate(&self, request: &mut Request) -> Result<(), Box<Response>> {
        let path = canonical(&request.path);
        let endpoint = if path.starts_with("/quota/") { "/quota" } else { path };
        if self.disabled.contains(path) || self.disabled.contains(endpoint) {
            let message = format!("Endpoint '{}' is disabled", request.path);
            return Err(Box::new(respond::text(StatusCode::FORBIDDEN, message)));
        }
        let Some(realm) = realm_of(path, &request.method) else { return Ok(()) };
        let authorization =
            request.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let refusal = match self.authenticator.authenticate(realm, authorization) {
            Authenticated::Anonymous => return Ok(()),
            Authenticated::Principal(principal) => {
                request.caller.principal = Some(principal);
                return Ok(());
            }
            Authenticated::Claims(_) => {
                let refusal =
                    "The request's principal has claims but no value, which a master asks for";
                respond::text(StatusCode::FORBIDDEN, refusal)
            }
            Authenticated::Refused { challenge } => unauthorized(&challenge),
        };
        Err(Box::new(refusal))
    }
}

/// The authentication realm of a path, or `None` for public endpoints.
fn realm_of(path: &str, method: &Method) -> Option<Realm> {
    Some(match path {
        "/health" | "/version" | "/redirect" => return None,
        "/api/v1/scheduler" => Realm::MasterScheduler,
        "/api/v1"
        | "/maintenance/schedule"
        | "/maintenance/status"
        | "/quota"
        | "/weights"
        | "/sign-in"
        | "/logging/toggle" => Realm::MasterReadWrite,
        _ if is_read(method) => Realm::MasterReadOnly,
        _ => Realm::MasterReadWrite,
    })
}

fn unauthorized(challenge: &str) -> Response {
    let response = respond::text(StatusCode::UNAUTHORIZED, "Missing or wrong credentials");
    match HeaderValue::from_str(challenge) {
        Ok(challenge) => respond::with_header(response, WWW_AUTHENTICATE, challenge),
        Err(_) => response,
    }
}
