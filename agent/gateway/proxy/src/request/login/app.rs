//! A login by another app, as with Traefik's ForwardAuth and Caddy's `forward_auth`.
//!
//! That app gets a GET with the request's headers. With a status of 2xx the request goes on, and any other answer is the
//! client's.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, SET_COOKIE};
use http::{HeaderName, Method, Response, Uri};
use hyper::body::Body as _;
use meros_link::gateway as link;
use tokio::time::timeout;

use super::{Verdict, Visit};
use crate::exchange::Exchange;
use crate::forward::{Forward, forward};
use crate::headers;
use crate::refusal::Refusal;
use crate::routing::Rule;
use crate::upstream::Outgoing;

const ANSWER_BYTES_MAX: usize = 1 << 20;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) async fn ask(
    asked: &Arc<Rule>,
    login: &link::Login,
    exchange: &mut Exchange,
    request: &mut Outgoing,
    visit: &Visit,
) -> Verdict {
    let mut headers = request.headers.clone();
    headers::remove_hop_by_hop(&mut headers, |name| name == CONTENT_LENGTH);
    let uri = visit.uri.path_and_query().map_or("/", |it| it.as_str());
    for (name, value) in [("x-forwarded-method", request.method.as_str()), ("x-forwarded-uri", uri)]
    {
        headers::set(&mut headers, HeaderName::from_static(name), value.as_bytes());
    }
    let (uri, kind) = (
        login.path.parse().unwrap_or_else(|_| Uri::default()),
        Outgoing::kind_for(None, false, false),
    );
    let outgoing = Outgoing { method: Method::GET, uri, headers, body: None, kind };
    let question = Forward {
        rule: Arc::clone(asked),
        cookie: None,
        instance: None,
        is_websocket: false,
        outgoing,
    };
    let answer = timeout(ANSWER_TIMEOUT, fetch(exchange.beside(asked), &question)).await;
    let mut answer = answer.ok().flatten().ok_or(Refusal::LoginUnavailable)?;
    if !answer.status().is_success() {
        headers::remove_hop_by_hop(answer.headers_mut(), |_| false);
        return Ok(Some(answer));
    }
    // CGI treats `_` like `-`.
    let is_same = |one: &str, other: &str| {
        one.replace('_', "-").eq_ignore_ascii_case(&other.replace('_', "-"))
    };
    let is_listed = |name: &&HeaderName| login.headers.iter().any(|it| is_same(it, name.as_str()));
    for name in Vec::from_iter(request.headers.keys().filter(is_listed).cloned()) {
        request.headers.remove(name);
    }
    for (name, value) in answer.headers() {
        if name == SET_COOKIE {
            exchange.added_headers.push((SET_COOKIE, value.clone()));
        } else if is_listed(&name) {
            request.headers.append(name, value.clone());
        }
    }
    Ok(None)
}

async fn fetch(mut exchange: Box<Exchange>, question: &Forward) -> Option<Response<Bytes>> {
    let response = match forward(&mut exchange, question).await {
        Ok(response) if !response.status().is_informational() => response,
        failed => {
            exchange.refuse(failed.err().unwrap_or(Refusal::BadAnswer));
            return None;
        }
    };
    let ((mut head, mut body), mut whole) = (exchange.relay(response).into_parts(), Vec::new());
    while let Some(frame) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {
        whole.extend(frame.ok()?.into_data().unwrap_or_default());
        (whole.len() <= ANSWER_BYTES_MAX).then_some(())?;
    }
    head.version = http::Version::HTTP_11;
    Some(Response::from_parts(head, whole.into()))
}
