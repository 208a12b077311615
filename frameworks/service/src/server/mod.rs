//! Serves a framework's API: by its handler while this process leads, else by the leader.
//!
//! A request is either forwarded to the leader (`proxy`), or goes to the handler, whose reply `response` completes.

mod proxy;
mod response;

use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use bytes::{Buf, Bytes};
use futures_util::Stream;
use http::{HeaderMap, Method, StatusCode};
use meros_access::Guard;
use meros_access::audit::{self, Kind};
use meros_proto::caller::Caller;
use meros_proto::error_code::ErrorCode;
use meros_runtime::http::browser::BrowserPolicy;
use meros_runtime::http::with_code;
use meros_runtime::server::{self, Connection, Listener};
use meros_runtime::spawn::spawn;
use meros_runtime::tls::accept::Security;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};
use warp::Filter;
use warp::reply::{Reply as _, Response};

use crate::http::{Admission, ApiError, Body, PUBLIC_PATH, Reply, Request, read_body};
use crate::leader_state::{LeaderState, Leadership};
use crate::{Handler, Names, ServiceConfig, Term};
use proxy::Forwarded;
use response::ResponseBuilder;

/// The HTTP server.
pub(crate) struct HttpServer {
    stop: CancellationToken,
    server: Option<JoinHandle<()>>,
}

impl HttpServer {
    pub(crate) fn start(
        (listener, security): (Listener, Option<Security>),
        address: SocketAddr,
        config: &ServiceConfig,
        leader_state: Arc<LeaderState>,
        names: &'static Names,
        guard: Guard,
    ) -> Self {
        let admission = Admission::new(&config.http, guard);
        if admission.is_open() && !address.ip().is_loopback() {
            warn!(%address, "everybody who reaches this address can run commands on the agents: set --credentials");
        }
        let dispatcher = Arc::new(Dispatcher {
            admission,
            response: ResponseBuilder::new(
                names.leader_header,
                &format!("{}://{}", config.tls.scheme(), leader_state.own),
            ),
            leader_state,
            names,
        });
        let query = warp::query::raw().or(warp::any().map(String::new)).unify();
        let filter = warp::method()
            .and(warp::path::full())
            .and(query)
            .and(warp::header::headers_cloned())
            .and(warp::ext::get::<Connection>())
            .and(warp::body::stream())
            .then(move |method, path, query, headers, connection, body| {
                let head = RequestHead { method, path, query, headers, connection };
                let dispatcher = Arc::clone(&dispatcher);
                async move { dispatcher.audited(head, body).await }
            });
        let browsers = BrowserPolicy::new(address.ip(), &config.hostname)
            .allowing(&config.http.access_control_allow_origin);
        let stop = CancellationToken::new();
        let serving = server::serve(
            listener,
            warp::service(filter.boxed()),
            browsers,
            security,
            stop.clone(),
        );
        Self { stop, server: Some(spawn(serving)) }
    }

    /// Returns once what was asked is answered, or cut off. Nothing more is taken.
    pub(crate) async fn stop(&mut self) {
        self.stop.cancel();
        if let Some(server) = self.server.take() {
            // It ends however it did.
            let _ = server.await;
        }
    }
}

/// A request before its body is read.
struct RequestHead {
    method: Method,
    path: warp::path::FullPath,
    query: String,
    headers: HeaderMap,
    connection: Connection,
}

impl RequestHead {
    fn uri(&self) -> String {
        match self.query.as_str() {
            "" => self.path.as_str().to_owned(),
            query => format!("{}?{query}", self.path.as_str()),
        }
    }
}

struct Dispatcher {
    admission: Admission,
    response: ResponseBuilder,
    leader_state: Arc<LeaderState>,
    names: &'static Names,
}

impl Dispatcher {
    fn is_read(&self, method: &Method, path: &str) -> bool {
        method.is_safe() || path.starts_with(self.names.preview_path)
    }

    async fn audited<B: Buf, E: Display>(
        &self,
        head: RequestHead,
        body: impl Stream<Item = Result<B, E>>,
    ) -> Response {
        let (path, peer) = (head.path.as_str(), Some(head.connection.peer));
        let admitted = self.admission.admit(path, &head.headers, peer);
        let entry = self.admission.guard.audit(audit::Request {
            kind: match &admitted {
                _ if self.is_read(&head.method, path) => Kind::Read,
                Ok(_) if path != PUBLIC_PATH => Kind::Change,
                _ => Kind::Refused,
            },
            caller: admitted.as_ref().map_or(&Caller::anonymous(peer), |(caller, _)| caller),
            method: &head.method,
            path,
            query: &head.query,
            headers: &head.headers,
        });
        let response = match admitted {
            Ok((caller, _permit)) => self.dispatch(caller, head, body).await.unwrap_or_else(refuse),
            Err(error) => refuse(error),
        };
        entry.finish(response.status(), response.headers());
        response
    }

    async fn dispatch<B: Buf, E: Display>(
        &self,
        caller: Caller,
        head: RequestHead,
        body: impl Stream<Item = Result<B, E>>,
    ) -> Result<Response, ApiError> {
        match self.leader_state.leadership().await {
            Leadership::Electing => Err(proxy::no_leader()),
            Leadership::Following(leader) => {
                let body = read_body(&head.headers, body).await?;
                self.forward(&leader, head, body).await
            }
            Leadership::Leading(term, handler) => {
                let _active = term.metrics.requests_active.raise();
                let started = Instant::now();
                let RequestHead { method, path, query, headers, .. } = head;
                let reply = match read_body(&headers, body).await {
                    Ok(body) => {
                        let request = Request::new(
                            method.clone(),
                            path.as_str(),
                            &query,
                            headers.clone(),
                            caller,
                            body,
                        );
                        self.answer(&term, handler, request).await
                    }
                    Err(error) => logged(error),
                };
                term.metrics.answered(reply.status);
                if let Body::Whole(body) = &reply.body {
                    term.metrics.http.record(&method, reply.status, started.elapsed(), body.len());
                }
                Ok(self.response.build(&headers, reply).await)
            }
        }
    }

    async fn forward(
        &self,
        leader: &str,
        head: RequestHead,
        body: Bytes,
    ) -> Result<Response, ApiError> {
        let uri = head.uri();
        let RequestHead { method, headers, connection, .. } = head;
        let request = Forwarded { method, uri, headers: &headers, connection: &connection, body };
        proxy::forward(&self.leader_state, self.names, leader, request).await
    }

    async fn answer(&self, term: &Term, handler: Arc<dyn Handler>, request: Request) -> Reply {
        let warnings = Arc::clone(&request.warnings);
        let is_read = self.is_read(&request.method, &request.uri);
        let mut reply = handler.handle(request).await;
        if !is_read && reply.is_ok() {
            term.changes.notify();
        }
        if !term.still_leads().await {
            // It is unknown whether a change was stored, and what was read may be outdated.
            let message = format!("This {} has lost its leadership: ask again.", self.names.title);
            let status = StatusCode::SERVICE_UNAVAILABLE;
            reply = Err(ApiError::Named(status, ErrorCode::LeaderSilent, message));
        }
        let name = http::HeaderName::from_static(meros_proto::versions::WARNING_HEADER);
        let warnings = warnings.get().into_iter().flatten();
        warnings
            .fold(reply.unwrap_or_else(logged), |reply, text| reply.with_header(name.clone(), text))
    }
}

fn logged(error: ApiError) -> Reply {
    if error.status().is_server_error() {
        warn!(%error, "a request failed");
    } else {
        debug!(%error, "a request was refused");
    }
    Reply::from(error)
}

/// A refusal before the request reaches the leader's handlers.
fn refuse(error: ApiError) -> Response {
    let json = warp::reply::json(&error.body());
    let mut response = warp::reply::with_status(json, error.status()).into_response();
    if error.status() == StatusCode::UNAUTHORIZED {
        let challenge = http::HeaderValue::from_static("Basic realm=\"Mesosphere\"");
        response.headers_mut().insert(http::header::WWW_AUTHENTICATE, challenge);
    }
    with_code(response, error.code())
}
