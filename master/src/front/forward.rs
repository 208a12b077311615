//! Sends a request on: from a standby to the leader, and from there to a framework or an agent.
//!
//! A request is repeated only if it can't have arrived. The texts of errors are those that clients already
//! know from standbys: see `NO_LEADER` of the command line.
//!
//! WebSockets aren't forwarded, since no API uses them.

use std::time::Duration;

use futures_util::TryStreamExt as _;
use http::header::{self, HeaderName};
use http::{HeaderMap, Method, StatusCode};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use meros_access::{Audience, Guard};
use meros_master_term::directory::Route;
use meros_master_term::log::raft::LeaderAddress;
use meros_master_term::presence::Presence;
use meros_master_term::request::Request;
use meros_master_term::respond;
use meros_proto::error_code::ErrorCode;
use meros_runtime::client::role::{self, Answer, Body, Peer, RoleClient, RoleError};
use meros_runtime::http::with_code;
use meros_runtime::revocation::Revocation;
use meros_runtime::tls::Party;
use meros_web::front::MENU_HEADER;
use tokio::time::{sleep, timeout};
use warp::reply::Response;

use super::relay::{self, unreachable};
use super::{Destination, Target, is_ping};
use crate::api::{Api, menu};

/// How long a request waits for a new leader.
const ELECTION_WAIT: Duration = Duration::from_millis(2_500);
/// How long a leader may still answer after it was replaced.
const LAST_ANSWER_WAIT: Duration = Duration::from_secs(2);
/// The frameworks' own limit.
const FRAMEWORK_BODY_BYTES_MAX: usize = 16 << 20;
/// Marks a request that a standby has passed on.
const VIA_STANDBY: HeaderName = HeaderName::from_static("meros-via-standby");

const NO_MASTER: &str = "No leader elected";
const TIMED_OUT: &str = "Connection to leader timed out.";

/// Has the leading master answer. Both bodies are streamed.
pub(crate) async fn to_leader(
    client: &RoleClient,
    guard: &Guard,
    leader: &LeaderAddress,
    mut request: Request,
) -> Response {
    // Two masters may take each other for the leader.
    let known = leader.borrow().clone().filter(|_| !request.headers.contains_key(VIA_STANDBY));
    let Some(current) = known else {
        return with_code(
            respond::text(StatusCode::SERVICE_UNAVAILABLE, NO_MASTER),
            ErrorCode::NoLeader,
        );
    };
    let replaced = || {
        let (mut leader, address) = (leader.clone(), current.internal.clone());
        async move {
            // It fails when this master stops.
            let is_replaced =
                leader.wait_for(|it| it.as_ref().is_none_or(|it| it.internal != address));
            let _ = is_replaced.await.map(drop);
            sleep(LAST_ANSWER_WAIT).await;
        }
    };
    let (peer, address) = (Peer::Role(Party::Master), current.internal.clone());
    let route = Route { peer, address, audience: Audience::Master };
    let mut headers = relay::headers(guard, &request, route.audience);
    headers.insert(VIA_STANDBY, 1.into());
    let body = streamed(&mut request, &mut headers);
    let sending = send(client, &route, &request, &request.path, headers, body);
    // A session in a container can't be resumed, and a former leader still relays it.
    let is_for_agent =
        Target::of(&request.path).is_some_and(|it| matches!(it.destination, Destination::Agent(_)));
    let end = || {
        let replaced = (!is_for_agent).then(replaced);
        async {
            match replaced {
                Some(replaced) => replaced.await,
                None => std::future::pending().await,
            }
        }
    };
    let sent = tokio::select! {
        sent = sending => sent,
        () = end() => Err(RoleError::Broken("another master leads".to_owned())),
    };
    match sent {
        Ok(answer) => relay::response(&request, answer, route.audience, end()),
        Err(RoleError::Broken(why)) if !request.method.is_safe() => with_code(
            respond::text(StatusCode::GATEWAY_TIMEOUT, format!("{TIMED_OUT} ({why})")),
            ErrorCode::LeaderSilent,
        ),
        Err(why) => with_code(
            respond::text(StatusCode::SERVICE_UNAVAILABLE, format!("{NO_MASTER} ({why})")),
            ErrorCode::NoLeader,
        ),
    }
}

/// Has a framework or an agent answer.
pub(crate) async fn to_peer(api: &Api, target: Target, request: Request) -> Response {
    match &target.destination {
        Destination::Framework(name) => to_framework(api, name, &target, request).await,
        Destination::Agent(id) => to_agent(api, id, &target, request).await,
    }
}

/// Sends GET to a framework for the caller of `request`. `None`: there is no such framework.
pub(crate) fn ask_framework(
    api: &Api,
    request: &Request,
    name: &str,
    path: &str,
) -> Option<impl Future<Output = Result<Answer, RoleError>> + use<>> {
    let Route { peer, address, audience } = api.directory.framework(name)?;
    let mut sent = http::Request::get(path).body(role::whole("")).ok()?;
    let authorization = relay::authorization(&api.guard, request, audience);
    sent.headers_mut().extend(authorization.map(|it| (header::AUTHORIZATION, it)));
    Some(api.roles.send(&peer, &address, sent))
}

/// Sends `sent` to an agent for the caller of `request`.
pub(crate) async fn ask_agent(
    api: &Api,
    request: &Request,
    id: &str,
    mut sent: http::Request<Body>,
) -> Result<Answer, String> {
    let Route { peer, address, audience } = api.directory.agent(api, id).await?;
    let authorization = relay::authorization(&api.guard, request, audience);
    sent.headers_mut().extend(authorization.map(|it| (header::AUTHORIZATION, it)));
    let answer = api.roles.send(&peer, &address, sent).await;
    answer.map_err(|why| format!("The master can't reach the agent at {address}: {why}"))
}

async fn to_agent(api: &Api, id: &str, target: &Target, mut request: Request) -> Response {
    let route = match api.directory.agent(api, id).await {
        Ok(route) => route,
        Err(why) => return unreachable(StatusCode::SERVICE_UNAVAILABLE, why),
    };
    let mut headers = relay::headers(&api.guard, &request, route.audience);
    let body = streamed(&mut request, &mut headers);
    match send(&api.roles, &route, &request, &target.path, headers, body).await {
        Ok(answer) => relay::response(&request, answer, route.audience, std::future::pending()),
        Err(why) => {
            let message = format!("The master can't reach the agent at {}: {why}", route.address);
            unreachable(StatusCode::BAD_GATEWAY, message)
        }
    }
}

/// The body is read first, as the framework would, so that it can go to the next leader.
async fn to_framework(api: &Api, name: &str, target: &Target, mut request: Request) -> Response {
    let (directory, waits) = (&api.directory, !is_ping(&request.path));
    let body = match request.take_body_up_to(FRAMEWORK_BODY_BYTES_MAX).await {
        Ok(body) => body,
        Err(rejection) => return rejection.into_response(),
    };
    let mut found = match waits && api.guard.is_cluster() {
        true => directory.expected_framework(name).await,
        false => directory.framework(name),
    };
    let mut may_repeat = waits;
    while let Some(route) = found {
        let mut headers = relay::headers(&api.guard, &request, route.audience);
        for changed in ["content-length", "content-encoding", MENU_HEADER] {
            headers.remove(changed);
        }
        if target.is_page {
            let menu = menu(api, &request).to_string().try_into().ok();
            headers.extend(menu.map(|it| (HeaderName::from_static(MENU_HEADER), it)));
        }
        let replaced = || {
            let moved = directory.moved(name, &route);
            async {
                moved.await;
                sleep(LAST_ANSWER_WAIT).await;
            }
        };
        let body = role::whole(body.clone());
        let sent = tokio::select! {
            sent = send(&api.roles, &route, &request, &target.path, headers, body) => sent,
            () = replaced() => Err(RoleError::Broken("another process leads".to_owned())),
        };
        let why = match sent {
            // A former leader redirects event streams to an address that the client may not reach.
            Ok(answer) if answer.status() == StatusCode::FOUND && !target.is_page => {
                "another process leads".to_owned()
            }
            Ok(answer) => return relay::response(&request, answer, route.audience, replaced()),
            Err(RoleError::Broken(why)) if !request.method.is_safe() => {
                return with_code(
                    unreachable(StatusCode::GATEWAY_TIMEOUT, format!("{TIMED_OUT} ({why})")),
                    ErrorCode::LeaderSilent,
                );
            }
            Err(why) => why.to_string(),
        };
        if !std::mem::take(&mut may_repeat)
            || timeout(ELECTION_WAIT, directory.moved(name, &route)).await.is_err()
        {
            let message = format!("Connection to leader refused. ({name}: {why})");
            return with_code(unreachable(StatusCode::BAD_GATEWAY, message), ErrorCode::NoLeader);
        }
        found = directory.framework(name);
    }
    // Where this is the only way, 404 would say that an app doesn't exist.
    let status = match api.guard.is_cluster() {
        true => StatusCode::SERVICE_UNAVAILABLE,
        false => StatusCode::NOT_FOUND,
    };
    let message = format!("No framework named '{name:.100}' with a certificate has subscribed");
    let answer = unreachable(status, message);
    // After a slow restart of the masters it has to win an election first, and clients wait for that.
    let is_away = waits
        && api.guard.is_cluster()
        && directory.awaits_elections()
        && api.presence_of(name).await == Presence::Away;
    match is_away || directory.has(name) {
        true => with_code(answer, ErrorCode::NoLeader),
        false => answer,
    }
}

fn streamed(request: &mut Request, headers: &mut HeaderMap) -> Body {
    if matches!(request.method, Method::GET | Method::HEAD) {
        headers.remove(header::CONTENT_LENGTH);
        return role::whole("");
    }
    let body = StreamBody::new(request.take_pieces().map_ok(Frame::data).map_err(Into::into));
    // The client's connection would go on sending it while the request is held.
    Revocation::of(&request.headers).guard_stream(body.boxed_unsync())
}

fn send(
    client: &RoleClient,
    route: &Route,
    request: &Request,
    path: &str,
    headers: HeaderMap,
    body: Body,
) -> impl Future<Output = Result<Answer, RoleError>> + use<> {
    let uri = match request.raw_query.as_str() {
        "" => path.to_owned(),
        query => format!("{path}?{query}"),
    };
    let sent = http::Request::builder().method(&request.method).uri(uri).body(body);
    let sending = sent.map(|mut sent| {
        *sent.headers_mut() = headers;
        client.send(&route.peer, &route.address, sent)
    });
    async { sending.map_err(|error| RoleError::Connect(error.to_string()))?.await }
}
