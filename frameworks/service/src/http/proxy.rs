//! Forwards requests to the leading process.
//!
//! A header lists the processes that forwarded a request, so that two that take each other for the
//! leader notice. Event streams are redirected to the leader's address instead.

use bytes::Bytes;
use futures_util::stream;
use http::header::{
    CONNECTION, CONTENT_ENCODING, CONTENT_LENGTH, HOST, LOCATION, ORIGIN, TE, TRANSFER_ENCODING,
    UPGRADE,
};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use meros_runtime::http::browser::SEC_FETCH_SITE;
use meros_runtime::server::Connection;
use meros_sdk::http::{HttpError, Streaming};
use tracing::debug;
use warp::reply::{Reply as _, Response};

use super::errors::ApiError;
use crate::framework::Names;
use crate::leader_state::LeaderState;

pub(super) const FORWARDED_FOR: &str = "x-forwarded-for";
/// Headers that aren't forwarded, since they concern one connection.
const HOP_BY_HOP: [HeaderName; 7] = [
    CONNECTION,
    HeaderName::from_static("keep-alive"),
    TE,
    TRANSFER_ENCODING,
    UPGRADE,
    HOST,
    CONTENT_LENGTH,
];

/// Headers of a request that this process has acted on: it checked the origin against its own
/// address, and decompressed the body.
const HANDLED_HERE: [HeaderName; 3] = [ORIGIN, SEC_FETCH_SITE, CONTENT_ENCODING];

/// A request for the leader.
pub(super) struct Forwarded<'a> {
    pub(super) method: Method,
    /// Path and query as they came.
    pub(super) uri: String,
    pub(super) headers: &'a HeaderMap,
    pub(super) connection: &'a Connection,
    pub(super) body: Bytes,
}

/// 502: there is no leader.
pub(super) fn no_leader() -> ApiError {
    bad_gateway("Could not determine the current leader")
}

/// Forwards a request to the process at `leader`.
///
/// # Errors
/// 502 when it can't be reached, or is asked in circles; 504 when it doesn't answer in time.
pub(super) async fn forward(
    leader_state: &LeaderState,
    names: &Names,
    leader: &str,
    request: Forwarded<'_>,
) -> Result<Response, ApiError> {
    let Forwarded { method, uri, headers, connection, body } = request;
    let own = format!("1.1 {}", leader_state.own);
    let passed_on = headers.get_all(names.via_header).iter().filter_map(|via| via.to_str().ok());
    if passed_on.flat_map(|via| via.split(',')).any(|via| via.trim() == own) {
        return Err(bad_gateway("Detected proxying loop."));
    }
    let url = format!("http://{leader}{uri}");
    if method == Method::GET && uri.split('?').next() == Some(names.events_path) {
        return Ok(redirect(&url));
    }
    let peer = connection.peer.ip().to_string();
    let mut sent: Vec<(&str, &str)> = headers
        .iter()
        .filter(|(name, _)| !HOP_BY_HOP.contains(name))
        .filter(|(name, _)| !HANDLED_HERE.contains(name))
        .filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?)))
        .collect();
    sent.extend([(names.via_header, &*own), (FORWARDED_FOR, &*peer)]);
    let is_safe = method.is_safe();
    let answer = tokio::select! {
        answer = leader_state.client.stream(method, &url, &sent, body) => answer,
        // Clients repeat a request that found no leader, so only reads may get that answer.
        () = leader_state.replaced(leader) => {
            return Err(if is_safe { no_leader() } else { timed_out() });
        }
    };
    let answer = answer.map_err(|error| {
        debug!(%error, "the leader did not answer");
        match error {
            HttpError::TimedOut { .. } => timed_out(),
            HttpError::Connect { .. } => bad_gateway("Connection to leader refused."),
            _ => bad_gateway("Failed to successfully establish a connection to the leader."),
        }
    })?;
    Ok(response_of_leader(answer, names, &own))
}

fn response_of_leader(answer: Streaming, names: &Names, own: &str) -> Response {
    let (status, headers) = (answer.status, answer.headers.clone());
    let pieces = stream::unfold(Some(answer), async |answer| {
        let mut answer = answer?;
        match answer.chunk().await {
            Ok(Some(piece)) => Some((Ok(piece), Some(answer))),
            Ok(None) => None,
            Err(error) => Some((Err(error), None)),
        }
    });
    let mut response = warp::reply::stream(pieces).into_response();
    *response.status_mut() = status;
    for (name, value) in headers.iter().filter(|(name, _)| !HOP_BY_HOP.contains(name)) {
        response.headers_mut().append(name, value.clone());
    }
    if let Ok(own) = HeaderValue::from_str(own) {
        response.headers_mut().append(names.via_header, own);
    }
    response
}

fn redirect(url: &str) -> Response {
    let mut response = Response::default();
    *response.status_mut() = StatusCode::FOUND;
    if let Ok(url) = HeaderValue::from_str(url) {
        response.headers_mut().insert(LOCATION, url);
    }
    response
}

fn timed_out() -> ApiError {
    ApiError::Message(StatusCode::GATEWAY_TIMEOUT, "Connection to leader timed out.".to_owned())
}

fn bad_gateway(message: &str) -> ApiError {
    ApiError::Message(StatusCode::BAD_GATEWAY, message.to_owned())
}
