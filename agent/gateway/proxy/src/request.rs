//! What happens to a request before it goes to an instance, and to the answer's headers afterwards.

use std::convert::Infallible;
use std::mem::take;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, LOCATION};
use http::request::Parts;
use http::{HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri, Version};
use hyper::body::{Body as _, Incoming};

use crate::client::Client;
use crate::exchange::{Answer, Exchange};
use crate::forward::{Forward, forward};
use crate::headers;
use crate::refusal::Refusal;
use crate::routing::{Rule, path};
use crate::upstream::{Outgoing, Upload};

enum Decision {
    Forward(Forward),
    Answer(Response<Bytes>),
}

/// Boxed, because hyper and the runtime would copy the large future several times.
pub(crate) fn handle(
    client: &Rc<Client>,
    request: Request<Incoming>,
) -> Pin<Box<dyn Future<Output = Result<Response<Answer>, Infallible>>>> {
    let (mut head, body) = request.into_parts();
    let mut exchange = Exchange::begin(client, &head);
    let decision = decide(client, &mut exchange, &mut head, body);
    Box::pin(async move {
        let request = match &decision {
            Ok(Decision::Forward(request)) => request,
            Ok(Decision::Answer(response)) => return Ok(exchange.answer(response.clone())),
            Err(refusal) => return Ok(exchange.refuse(*refusal)),
        };
        let switching = match forward(&mut exchange, request).await {
            Ok(mut response) => match adapt(&mut response, request, &exchange) {
                Ok(()) if response.status() == StatusCode::SWITCHING_PROTOCOLS => {
                    Box::pin(exchange.switch(response))
                }
                Ok(()) => return Ok(exchange.relay(response)),
                Err(refusal) => return Ok(exchange.refuse(refusal)),
            },
            Err(refusal) => return Ok(exchange.refuse(refusal)),
        };
        Ok(switching.await)
    })
}

fn decide(
    client: &Rc<Client>,
    exchange: &mut Exchange,
    head: &mut Parts,
    body: Incoming,
) -> Result<Decision, Refusal> {
    let (shared, origin) = (&client.worker.shared, exchange.origin);
    if !client.begin_request() || !has_one_length(head, &body) {
        return Err(Refusal::AmbiguousLength);
    }
    if head.method == Method::CONNECT {
        return Err(Refusal::Connect);
    }
    let host = headers::host_of(head).ok_or(Refusal::BadHost)?;
    let domain = headers::domain_of(host.as_bytes()).ok_or(Refusal::BadHost)?;
    let path = head.uri.path();
    if !path::is_safe(path) {
        return Err(Refusal::BadPath);
    }

    let table = shared.routing.table();
    if let Some(text) = table.certificates.key_authorization(&domain, path) {
        return Ok(Decision::Answer(Response::new(text.to_owned().into())));
    }
    let found = table.domains.find(&domain, path, origin.ip).ok_or(Refusal::NoRoute)?;
    let rule = Arc::clone(exchange.rule.insert(Arc::clone(found.rule)));
    if !found.is_allowed {
        return Err(Refusal::Forbidden);
    }
    let https_port = shared.https_port.load(Relaxed);
    let serves_https = || https_port != 0 && table.certificates.find(&domain).is_some();
    if !origin.is_https && rule.spec.redirect_to_https.unwrap_or_else(serves_https) {
        // A client that names no port has come through port 80, whichever port that leads to.
        let has_port = host.as_bytes().contains(&b':')
            && !host.as_bytes().ends_with(b":80")
            && !matches!(https_port, 0 | 443);
        let port = if has_port { format!(":{https_port}") } else { String::new() };
        return Ok(redirect(head, format!("https://{domain}{port}{path}")));
    }
    drop(table);

    if !rule.admits(origin.ip, shared.settings.requests_per_second_max, exchange.began) {
        return Err(Refusal::Rate);
    }
    if path == "/" && !matches!(rule.spec.redirect_root.as_str(), "" | "/") {
        return Ok(redirect(head, rule.spec.redirect_root.clone()));
    }
    exchange.upload = upload(client, &rule, body, exchange.is_grpc)?;
    prepare(client, exchange, head, &host, rule).map(Decision::Forward)
}

/// For HTTP/2, whose `content-length` an instance with HTTP/1 would believe.
fn has_one_length(head: &Parts, body: &Incoming) -> bool {
    let mut stated = head.headers.get_all(CONTENT_LENGTH).iter();
    let Some(first) = stated.next() else { return true };
    let length = if body.is_end_stream() { Some(0) } else { body.size_hint().exact() };
    stated.next().is_none()
        && length.is_some()
        && first.to_str().ok().and_then(|it| it.parse().ok()) == length
}

/// After a 301, clients would repeat other methods as GET.
fn redirect(head: &Parts, mut location: String) -> Decision {
    let mut response = Response::new(Bytes::new());
    *response.status_mut() = match head.method {
        Method::GET | Method::HEAD => StatusCode::MOVED_PERMANENTLY,
        _ => StatusCode::PERMANENT_REDIRECT,
    };
    location.extend(head.uri.query().into_iter().flat_map(|query| ["?", query]));
    headers::set(response.headers_mut(), LOCATION, location.as_bytes());
    Decision::Answer(response)
}

fn upload(
    client: &Rc<Client>,
    rule: &Rule,
    body: Incoming,
    is_grpc: bool,
) -> Result<Option<Upload>, Refusal> {
    let limit = match rule.spec.max_body_bytes {
        0 if is_grpc => u64::MAX,
        0 => client.worker.shared.settings.body_bytes_max,
        limit => limit,
    };
    if body.size_hint().lower() > limit {
        return Err(Refusal::LargeBody);
    }
    Ok((!body.is_end_stream()).then(|| Upload::new(body, limit, client.occupy())))
}

fn prepare(
    client: &Client,
    exchange: &Exchange,
    head: &mut Parts,
    host: &HeaderValue,
    rule: Arc<Rule>,
) -> Result<Forward, Refusal> {
    let is_websocket = client.peer.rewrite(head, host, exchange.origin)?;
    let (mut headers, body) = (take(&mut head.headers), exchange.upload.clone());
    let mut uri =
        take(&mut head.uri).into_parts().path_and_query.map(Uri::from).unwrap_or_default();
    if let Some(prefix) = rule.strip_prefix(&mut uri)? {
        headers::set(
            &mut headers,
            HeaderName::from_static("x-forwarded-prefix"),
            prefix.as_bytes(),
        );
    }
    let instance = if rule.spec.sticky { headers::take_sticky_cookie(&mut headers) } else { None };
    let kind = Outgoing::kind_for(body.as_ref(), is_websocket, rule.spec.http2 || exchange.is_grpc);
    let outgoing = Outgoing { method: take(&mut head.method), uri, headers, body, kind };
    Ok(Forward { rule, instance, is_websocket, outgoing })
}

fn adapt(
    response: &mut Response<Incoming>,
    request: &Forward,
    exchange: &Exchange,
) -> Result<(), Refusal> {
    let is_switching = response.status().is_informational();
    // An instance's HTTP/1.0 isn't the client's business.
    *response.version_mut() = Version::HTTP_11;
    let (headers, rule) = (response.headers_mut(), &request.rule.spec);
    let hop = headers::remove_hop_by_hop(headers, |_| false);
    if hop.has_unknown_coding || (is_switching && !(request.is_websocket && hop.is_websocket)) {
        return Err(Refusal::BadAnswer);
    }
    if is_switching {
        headers::add_upgrade(headers);
    }
    if !rule.location_prefix.is_empty()
        && let Some(host) = request.outgoing.headers.get(http::header::HOST)
    {
        headers::prefix_location(headers, &rule.location_prefix, host);
    }
    if rule.sticky
        && let Some(instance) = exchange.instance().filter(|it| Some(*it) != request.instance)
    {
        headers::add_sticky_cookie(headers, instance);
    }
    Ok(())
}
