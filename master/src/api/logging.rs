//! The log level: SET_LOGGING_LEVEL, and the equivalent `/logging/toggle`.

use std::time::Duration;

use http::StatusCode;
use meros_access::{Guard, not_authorized};
use meros_master_term::request::Request;
use meros_master_term::respond;
use meros_plugin_api::authz::{Action, Object};
use meros_proto::caller::Caller;
use meros_proto::v1::master::call::SetLoggingLevel;
use meros_runtime::logging;
use warp::reply::Response;

use crate::api::Api;
use crate::paths::Route;

pub(crate) fn set(api: &Api, caller: &Caller, set: &SetLoggingLevel) -> Response {
    let nanos = set.duration.as_ref().and_then(|duration| duration.nanoseconds);
    match u64::try_from(nanos.unwrap_or_default()) {
        Ok(nanos) => change(&api.guard, caller, set.level(), Duration::from_nanos(nanos)),
        Err(_) => respond::text(StatusCode::BAD_REQUEST, "Expecting 'duration' to be non-negative"),
    }
}

/// Handles `/logging/toggle?level=1&duration=5mins`. Without a query it returns the level.
pub(crate) fn toggle(guard: &Guard, request: &Request) -> Response {
    let endpoint = Object::Path(Route::LoggingToggle.path());
    if !guard.permits(&request.caller, Action::GetEndpoint, endpoint) {
        return respond::text(
            StatusCode::FORBIDDEN,
            not_authorized("read this endpoint", Action::GetEndpoint),
        );
    }
    match logging::parse_toggle_query(&request.query) {
        Ok(None) => respond::text(StatusCode::OK, format!("{}\n", logging::level())),
        Ok(Some((level, duration))) => change(guard, &request.caller, level, duration),
        Err(error) => respond::text(StatusCode::BAD_REQUEST, error),
    }
}

fn change(guard: &Guard, caller: &Caller, level: u32, duration: Duration) -> Response {
    if !guard.permits(caller, Action::SetLogLevel, Object::Any) {
        return respond::text(
            StatusCode::FORBIDDEN,
            not_authorized("set the logging level", Action::SetLogLevel),
        );
    }
    match logging::set_for(level, duration) {
        Ok(()) => respond::empty(StatusCode::OK),
        Err(error) => respond::text(StatusCode::BAD_REQUEST, error.to_string()),
    }
}
