//! The one route that warp sees.

use std::sync::{Arc, Mutex, OnceLock};

use bytes::{Buf, Bytes};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, Stream};
use http::{HeaderMap, Method, StatusCode};
use meros_agent_storage::volumes::MOVE_MEDIA_TYPE;
use meros_api::upgrades::PACKAGE_MEDIA_TYPE;
use meros_proto::caller::Caller;
use meros_runtime::http::browser::BrowserPolicy;
use meros_runtime::http::{BodyError, Query, accepts_gzip, read_body};
use meros_runtime::server::{self, Connection, Listener};
use meros_runtime::tls::accept::Security;
use tokio_util::sync::CancellationToken;
use warp::Filter;
use warp::path::FullPath;

use super::answer::Answer;
use super::paths::{Route, canonical};
use super::session_input::Records;
use super::sessions::RECORDIO;
use super::{Api, Request};

/// What answers requests: one agent, or the herd that it belongs to.
pub(crate) trait Answers: Send + Sync + 'static {
    /// The answer to a request; never an error, since a caller must get something.
    fn answer(&self, request: Request) -> impl Future<Output = Answer> + Send;
}

impl Answers for Api {
    fn answer(&self, request: Request) -> impl Future<Output = Answer> + Send {
        Api::answer(self, request)
    }
}

impl<A: Answers> Answers for Arc<A> {
    fn answer(&self, request: Request) -> impl Future<Output = Answer> + Send {
        A::answer(self, request)
    }
}

/// An agent's API as executors find it on their socket: what is for them, and nothing else.
pub(crate) struct ForExecutors(pub(crate) Arc<Api>);

impl Answers for ForExecutors {
    async fn answer(&self, request: Request) -> Answer {
        match canonical(&request.path, self.0.host.number) == Route::Executor.path() {
            true => self.0.answer(request).await,
            false => Answer::empty(StatusCode::NOT_FOUND),
        }
    }
}

/// As for schedulers: a status update carries a task's result, and a SUBSCRIBE all unacknowledged ones.
const BODY_BYTES_MAX: usize = 64 << 20;

/// Reads a body when it is awaited. The mutex only lets threads share the request.
pub(super) type UnreadBody = Mutex<BoxFuture<'static, Result<Bytes, BodyError>>>;

/// Serves what `api` answers until `done` is cancelled.
pub(crate) async fn serve(
    api: impl Answers,
    listener: impl Into<Listener>,
    browsers: BrowserPolicy,
    security: Option<Security>,
    done: CancellationToken,
) {
    let (api, stopping) = (Arc::new(api), done.clone());
    let raw_query = warp::query::raw().or(warp::any().map(String::new)).unify();
    let route = warp::method()
        .and(warp::path::full())
        .and(raw_query)
        .and(warp::header::headers_cloned())
        .and(warp::ext::get::<Connection>())
        .and(warp::body::stream())
        .then(move |method, path, query, headers, connection, body| {
            let request = request(method, path, query, headers, connection, body, stopping.clone());
            let (api, takes_gzip) = (Arc::clone(&api), accepts_gzip(&request.headers));
            async move { api.answer(request).await.into_response(takes_gzip) }
        });
    server::serve(listener, warp::service(route), browsers, security, done).await;
}

fn request(
    method: Method,
    path: FullPath,
    query: String,
    headers: HeaderMap,
    connection: Connection,
    body: impl Stream<Item = Result<impl Buf, warp::Error>> + Send + 'static,
    stopping: CancellationToken,
) -> Request {
    let streamed = [RECORDIO, MOVE_MEDIA_TYPE, PACKAGE_MEDIA_TYPE];
    let (unread, records) =
        if headers.get("content-type").is_some_and(|given| streamed.iter().any(|it| given == it)) {
            (None, Some(Records::new(body)))
        } else {
            let headers = headers.clone();
            let reading = async move { read_body(&headers, body, BODY_BYTES_MAX).await };
            (Some(Mutex::new(reading.boxed())), None)
        };
    let (path, query, raw_query) = (path.as_str().to_owned(), Query::parse(&query), query);
    let peer = Some(connection.peer).filter(|peer| !peer.ip().is_unspecified());
    let caller = Caller::anonymous(peer);
    Request {
        method,
        path,
        query,
        raw_query,
        call: OnceLock::new(),
        headers,
        unread,
        body: Bytes::new(),
        records,
        caller,
        connection,
        stopping,
    }
}

pub(super) fn refusal(error: &BodyError) -> Answer {
    let status = match error {
        BodyError::TooLarge(_) => StatusCode::PAYLOAD_TOO_LARGE,
        BodyError::Busy => StatusCode::SERVICE_UNAVAILABLE,
        BodyError::Broken(_) => StatusCode::BAD_REQUEST,
    };
    Answer::text(status, format!("Failed to read the body: {error}"))
}
