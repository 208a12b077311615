//! The headers that cross a master, in both directions.
//!
//! Invariant: no token and no session goes further than the master that received it.

use std::pin::Pin;

use futures_util::{Stream, StreamExt, stream};
use http::header::{self, HeaderName, HeaderValue};
use http::{HeaderMap, StatusCode};
use meros_access::{Audience, Guard, Subject, api_token};
use meros_master_term::request::Request;
use meros_master_term::respond;
use meros_runtime::client::role::{self, Answer};
use meros_runtime::http::HOP_BY_HOP;
use meros_runtime::server::BoxError;
use meros_web::front::{PEER_HEADER, UNREACHABLE_HEADER};
use warp::reply::{Reply as _, Response};

use super::session::PROOF_HEADER;

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
/// This master has acted on them.
const HANDLED_HERE: [&str; 5] =
    ["authorization", "cookie", "origin", "sec-fetch-site", PROOF_HEADER];
/// All that an agent may say. With others it could act on the cluster's origin in a browser.
const OF_AGENTS: [&str; 11] = [
    "allow",
    "content-encoding",
    "content-length",
    "content-range",
    "content-type",
    "message-content-type",
    "meros-error",
    "meros-warning",
    "retry-after",
    "vary",
    "www-authenticate",
];

/// The headers of `request` for `audience`.
pub(super) fn headers(guard: &Guard, request: &Request, audience: Audience) -> HeaderMap {
    let mut headers = request.headers.clone();
    for name in HOP_BY_HOP.into_iter().chain(HANDLED_HERE) {
        headers.remove(name);
    }
    // A role on loopback would compare the browser's `Host` with its own name.
    if headers.get(header::USER_AGENT).is_some_and(|it| it.as_bytes().starts_with(b"Mozilla/")) {
        headers.remove(header::USER_AGENT);
    }
    headers.extend(authorization(guard, request, audience).map(|it| (header::AUTHORIZATION, it)));
    let client = request.connection.peer.ip().to_canonical().to_string();
    headers.extend(HeaderValue::try_from(client).ok().map(|it| (FORWARDED_FOR, it)));
    headers
}

/// An assertion, or the password of a user whom each role knows from its own files.
pub(crate) fn authorization(
    guard: &Guard,
    request: &Request,
    audience: Audience,
) -> Option<HeaderValue> {
    if Subject::of(&request.caller).is_some() {
        return guard.assertion(audience, &request.caller)?.try_into().ok();
    }
    let given = request.headers.get(header::AUTHORIZATION)?;
    let is_unchecked = guard.is_cluster() && request.caller.principal.is_none();
    let is_token = api_token::in_header(given.to_str().ok()?).is_some();
    (!is_unchecked && !is_token).then(|| given.clone())
}

/// The response for `request`. Its body breaks off at `end`.
pub(super) fn response(
    request: &Request,
    answer: Answer,
    audience: Audience,
    end: impl Future<Output = ()> + Send + Sync + 'static,
) -> Response {
    let (mut head, body) = answer.into_parts();
    let server = head.headers.get(header::SERVER).cloned();
    if let Audience::Agent(_) = audience {
        head.headers = made_harmless(&head.headers);
    }
    for name in HOP_BY_HOP {
        head.headers.remove(name);
    }
    if audience != Audience::Master {
        head.headers.extend(server.map(|it| (HeaderName::from_static(PEER_HEADER), it)));
    }
    // The peer chose the scheme of its own connection.
    if let Some(location) = head.headers.get_mut(header::LOCATION)
        && !request.connection.is_tls
        && let Some(rest) = location.to_str().ok().and_then(|it| it.strip_prefix("https://"))
        && let Ok(plain) = format!("http://{rest}").try_into()
    {
        *location = plain;
    }
    let mut response = warp::reply::stream(until(role::pieces(body), end)).into_response();
    (*response.status_mut(), *response.headers_mut()) = (head.status, head.headers);
    response
}

/// The master's own answer for a role that gave none.
pub(super) fn unreachable(status: StatusCode, message: impl Into<String>) -> Response {
    let name = HeaderName::from_static(UNREACHABLE_HEADER);
    respond::with_header(respond::text(status, message), name, HeaderValue::from_static("true"))
}

/// A sandbox has users' files, which must not run as pages of the cluster.
fn made_harmless(of_agent: &HeaderMap) -> HeaderMap {
    let allowed = of_agent.iter().filter(|(name, _)| OF_AGENTS.contains(&name.as_str()));
    let mut headers = HeaderMap::from_iter(allowed.map(|(name, it)| (name.clone(), it.clone())));
    let named = of_agent.get(header::CONTENT_DISPOSITION);
    let named = named.filter(|it| it.as_bytes().starts_with(b"attachment;")).cloned();
    let fixed = HeaderValue::from_static;
    headers.insert(header::CONTENT_DISPOSITION, named.unwrap_or(fixed("attachment")));
    headers.insert(header::CONTENT_SECURITY_POLICY, fixed("sandbox"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, fixed("nosniff"));
    headers.insert(header::CACHE_CONTROL, fixed("no-store"));
    headers
}

/// Ends with an error at `end`, so that a client can't take a part for the whole.
fn until<T, E: Into<BoxError>>(
    mut pieces: impl Stream<Item = Result<T, E>> + Unpin,
    end: impl Future<Output = ()>,
) -> impl Stream<Item = Result<T, BoxError>> {
    let mut end: Option<Pin<Box<_>>> = Some(Box::pin(end));
    stream::poll_fn(move |task| {
        if end.as_mut().is_some_and(|end| end.as_mut().poll(task).is_pending()) {
            return pieces.poll_next_unpin(task).map(|it| it.map(|it| it.map_err(Into::into)));
        }
        end.take().map(|_| Err("the leader has changed".into())).into()
    })
}
