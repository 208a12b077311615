//! Forwards requests to the leading process.
//!
//! A header lists the processes that forwarded a request, so that two that take each other for the
//! leader notice. Event streams are redirected to the leader's address instead.

use std::time::Duration;

use bytes::Bytes;
use http::header::{
    CONNECTION, CONTENT_ENCODING, CONTENT_LENGTH, HOST, LOCATION, ORIGIN, TE, TRANSFER_ENCODING,
    UPGRADE,
};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use meros_proto::error_code::ErrorCode;
use meros_runtime::client::role::{self, Answer, Peer, RoleError};
use meros_runtime::http::browser::SEC_FETCH_SITE;
use meros_runtime::server::Connection;
use meros_runtime::tls::accept::TlsMode;
use tokio::time::timeout;
use tracing::debug;
use warp::reply::{Reply as _, Response};

use crate::framework::Names;
use crate::http::ApiError;
use crate::leader_state::LeaderState;

const FORWARDED_FOR: &str = "x-forwarded-for";
/// How long the leader may take to begin its answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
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
    unsent("Could not determine the current leader")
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
    if method == Method::GET && uri.split('?').next() == Some(names.events_path) {
        let scheme = if connection.is_tls { "https" } else { "http" };
        return Ok(redirect(&format!("{scheme}://{leader}{uri}")));
    }
    let mut sent = http::Request::builder().method(&method).uri(uri);
    for (name, value) in headers {
        if !HOP_BY_HOP.contains(name) && !HANDLED_HERE.contains(name) {
            sent = sent.header(name, value);
        }
    }
    let sent =
        sent.header(names.via_header, &own).header(FORWARDED_FOR, connection.peer.ip().to_string());
    let sent = sent.body(body).map_err(|error| bad_gateway(&error.to_string()))?;
    let answer = tokio::select! {
        answer = timeout(ANSWER_TIMEOUT, send(leader_state, names, leader, sent)) => answer,
        // Clients repeat a request that found no leader, so only reads may get that answer.
        () = leader_state.replaced(leader) => {
            return Err(if method.is_safe() { no_leader() } else { timed_out() });
        }
    };
    let answer = answer.map_err(|_| timed_out())?.map_err(|error| {
        debug!(%error, "the leader did not answer");
        match error {
            RoleError::Connect(_) => unsent("Connection to leader refused."),
            RoleError::Broken(_) => {
                bad_gateway("Failed to successfully establish a connection to the leader.")
            }
            error => bad_gateway(&format!("The leader at {leader} can't be verified: {error}")),
        }
    })?;
    Ok(response_of_leader(answer, names, &own))
}

async fn send(
    LeaderState { client, tls, .. }: &LeaderState,
    names: &Names,
    leader: &str,
    request: http::Request<Bytes>,
) -> Result<Answer, RoleError> {
    if *tls != TlsMode::Off {
        match client.send(&Peer::Role(names.party), leader, request.clone().map(role::whole)).await
        {
            // The processes get their certificates one after another.
            Err(RoleError::NoTls(_)) if *tls == TlsMode::Prefer => {}
            answer => return answer,
        }
    }
    client.send(&Peer::Unverified, leader, request.map(role::whole)).await
}

fn response_of_leader(answer: Answer, names: &Names, own: &str) -> Response {
    let (head, body) = answer.into_parts();
    let mut response = warp::reply::stream(role::pieces(body)).into_response();
    *response.status_mut() = head.status;
    for (name, value) in head.headers.iter().filter(|(name, _)| !HOP_BY_HOP.contains(name)) {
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
    ApiError::Named(
        StatusCode::GATEWAY_TIMEOUT,
        ErrorCode::LeaderSilent,
        "Connection to leader timed out.".to_owned(),
    )
}

fn unsent(message: &str) -> ApiError {
    ApiError::Named(StatusCode::BAD_GATEWAY, ErrorCode::NoLeader, message.to_owned())
}

fn bad_gateway(message: &str) -> ApiError {
    ApiError::Message(StatusCode::BAD_GATEWAY, message.to_owned())
}
