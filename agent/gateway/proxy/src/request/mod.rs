//! What happens to a request before it goes to an instance, and to the answer's headers afterwards.

pub(crate) mod login;

use std::convert::Infallible;
use std::mem::take;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::request::Parts;
use http::{HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri, Version};
use hyper::body::{Body as _, Incoming};

use self::login::Visit;
use crate::client::Client;
use crate::cookies::{self, OwnCookies};
use crate::exchange::{Answer, Exchange};
use crate::forward::{Forward, forward};
use crate::refusal::Refusal;
use crate::routing::{Rule, path};
use crate::upstream::{Outgoing, Upload};
use crate::{compression, headers, redirect};

enum Decision {
    /// With what its rule's login needs.
    Forward(Forward, Option<Box<Visit>>),
    /// A step of that rule's login.
    OwnPath(Arc<Rule>, Box<Visit>),
    Answer(Response<Bytes>),
}

/// Boxed, because hyper and the runtime would copy the large future several times.
pub(crate) fn handle(
    client: &Rc<Client>,
    request: Request<Incoming>,
) -> Pin<Box<dyn Future<Output = Result<Response<Answer>, Infallible>>>> {
    let (mut head, body) = request.into_parts();
    let mut exchange = Exchange::begin(client, &head);
    let mut decision = decide(client, &mut exchange, &mut head, body);
    Box::pin(async move {
        let request = match &mut decision {
            Ok(Decision::Forward(request, None)) => request,
            Ok(Decision::Forward(request, Some(visit))) => {
                let check =
                    login::check(&request.rule, &mut exchange, &mut request.outgoing, visit);
                match Box::pin(check).await {
                    Ok(None) => request,
                    Ok(Some(response)) => return Ok(exchange.answer(response)),
                    Err(refusal) => return Ok(exchange.refuse(refusal)),
                }
            }
            Ok(Decision::OwnPath(rule, visit)) => {
                return Ok(
                    match Box::pin(login::answer_own_path(rule, &mut exchange, visit)).await {
                        Ok(response) => exchange.answer(response),
                        Err(refusal) => exchange.refuse(refusal),
                    },
                );
            }
            Ok(Decision::Answer(response)) => return Ok(exchange.answer(take(response))),
            Err(refusal) => return Ok(exchange.refuse(*refusal)),
        };
        request.rule.request_headers.apply(&mut request.outgoing.headers);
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

    exchange.target.set(head.method.as_str(), host.as_bytes(), path);

    let table = shared.routing.table();
    if let Some(text) = table.certificates.key_authorization(&domain, path) {
        return Ok(Decision::Answer(Response::new(text.to_owned().into())));
    }
    if path.starts_with(login::OWN_PATHS)
        && let Some(rule) = table.domains.cluster_login(&domain)
    {
        let rule = Arc::clone(exchange.rule.insert(Arc::clone(rule)));
        let cookies = OwnCookies::take(&mut head.headers);
        return Ok(Decision::OwnPath(rule, visit(head, &host, &domain, cookies)));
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
        return Ok(Decision::Answer(redirect::permanent(
            head,
            format!("https://{domain}{port}{path}"),
        )));
    }
    login::remove_foreign_password(&table, &domain, &rule, &mut head.headers);
    drop(table);

    if !rule.admits(origin.ip, shared.settings.requests_per_second_max, exchange.began) {
        return Err(Refusal::Rate);
    }
    if path == "/" && !matches!(rule.spec.redirect_root.as_str(), "" | "/") {
        return Ok(Decision::Answer(redirect::permanent(head, rule.spec.redirect_root.clone())));
    }
    if !rule.spec.redirect_to.is_empty()
        && let Some(location) = redirect::destination(&rule, head, &host, origin.is_https)?
    {
        return Ok(Decision::Answer(redirect::permanent(head, location)));
    }
    exchange.accepts_gzip = rule.spec.compress && compression::is_accepted(&head.headers);
    exchange.wants_html = (rule.spec.maintenance || !rule.spec.error_page.is_empty())
        && headers::wants_html(&head.headers);
    if rule.spec.maintenance {
        return Err(Refusal::Maintenance);
    }
    exchange.upload = upload(client, &rule, body, exchange.is_grpc)?;
    let cookies = OwnCookies::take(&mut head.headers);
    let visit = rule.guard.is_some().then(|| visit(head, &host, &domain, cookies));
    Ok(Decision::Forward(prepare(client, exchange, head, &host, rule)?, visit))
}

fn visit(head: &Parts, host: &HeaderValue, domain: &str, cookies: OwnCookies) -> Box<Visit> {
    Box::new(Visit {
        host: host.clone(),
        domain: domain.to_owned(),
        uri: head.uri.clone(),
        cookies,
    })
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
    let cookie = rule.spec.sticky.then(|| sticky_cookie(exchange, host, &rule));
    let instance = cookie.as_ref().and_then(|name| cookies::take_sticky(&mut headers, name));
    let kind = Outgoing::kind_for(body.as_ref(), is_websocket, rule.spec.http2 || exchange.is_grpc);
    let outgoing = Outgoing { method: take(&mut head.method), uri, headers, body, kind };
    Ok(Forward { rule, cookie, instance, is_websocket, outgoing })
}

/// The name of the cookie of a sticky rule. The route that has the root of a domain uses marathon-lb's.
fn sticky_cookie(exchange: &Exchange, host: &HeaderValue, rule: &Rule) -> String {
    let table = exchange.client.worker.shared.routing.table();
    let domain = headers::domain_of(host.as_bytes()).unwrap_or_default();
    let root = table.domains.find(&domain, "/", exchange.origin.ip);
    match root.is_some_and(|root| root.rule.route.key == rule.route.key) {
        true => cookies::STICKY.to_owned(),
        false => cookies::sticky_name(&rule.route.key),
    }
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
        // An app that honours `X-Forwarded-Prefix` has added it, and one may redirect to another app of the domain.
        let is_public = |path: &str| {
            let table = exchange.client.worker.shared.routing.table();
            let domain = headers::domain_of(host.as_bytes()).unwrap_or_default();
            let found = table.domains.find(&domain, path, exchange.origin.ip);
            !rule.strip_prefix.is_empty()
                && found.is_some_and(|found| found.rule.spec.paths.iter().any(|it| it != "/"))
        };
        headers::prefix_location(headers, &rule.location_prefix, host, is_public);
    }
    if let Some(name) = &request.cookie
        && let Some(instance) = exchange.instance().filter(|it| Some(*it) != request.instance)
    {
        cookies::add_sticky(headers, name, instance);
    }
    Ok(())
}
