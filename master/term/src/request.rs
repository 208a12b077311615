//! HTTP requests as handlers get them.

use std::pin::Pin;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::{Stream, StreamExt};
use http::{HeaderMap, Method, StatusCode};
use meros_proto::caller::Caller;
use meros_runtime::http::{BodyError, Query, read_body};
use meros_runtime::server::Connection;
use warp::Filter;
use warp::path::FullPath;

use crate::callers::Admitted;
use crate::respond::Rejection;

/// The largest accepted body. A call that launches thousands of tasks is well below it.
const BODY_BYTES_MAX: usize = 64 << 20;

/// The same for forms and short orders, whose parsers take many times their size.
pub const SHORT_BODY_BYTES_MAX: usize = 256 << 10;

/// Timeout for receiving a body.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);

/// An unread body.
pub type BodyPieces = Pin<Box<dyn Stream<Item = Result<Bytes, warp::Error>> + Send + Sync>>;

pub struct Request {
    pub method: Method,
    /// As received.
    pub path: String,
    pub query: Query,
    /// As received.
    pub raw_query: String,
    pub headers: HeaderMap,
    pub connection: Connection,
    pub caller: Caller,
    body: BodyPieces,
}

/// A warp filter that accepts any request and doesn't read its body.
pub fn any() -> impl Filter<Extract = (Request,), Error = warp::Rejection> + Clone {
    let raw_query = warp::query::raw().or(warp::any().map(String::new)).unify();
    warp::method()
        .and(warp::path::full())
        .and(raw_query)
        .and(warp::header::headers_cloned())
        .and(warp::ext::get::<Connection>().and(warp::ext::get::<Admitted>()).map(with_caller))
        .and(warp::body::stream())
        .map(|method, path: FullPath, raw_query, headers, connection, body| {
            Request::new(method, path.as_str().to_owned(), raw_query, headers, connection, body)
        })
}

fn with_caller(connection: Connection, Admitted(caller): Admitted) -> (Connection, Caller) {
    (connection, caller.expect("refused HTTP requests reach no handler"))
}

impl Request {
    fn new<B: Buf>(
        method: Method,
        path: String,
        raw_query: String,
        headers: HeaderMap,
        (connection, caller): (Connection, Caller),
        body: impl Stream<Item = Result<B, warp::Error>> + Send + Sync + 'static,
    ) -> Self {
        let pieces =
            body.map(|piece| piece.map(|mut piece| piece.copy_to_bytes(piece.remaining())));
        let body = Box::pin(pieces);
        let query = Query::parse(&raw_query);
        Self { method, path, query, raw_query, headers, connection, caller, body }
    }

    /// The body as it arrives.
    pub fn take_pieces(&mut self) -> BodyPieces {
        std::mem::replace(&mut self.body, Box::pin(futures_util::stream::empty()))
    }

    /// Reads the whole body.
    ///
    /// # Errors
    /// 413: too large. 503: too many bodies in memory. 408: too slow. 400: the connection broke.
    pub async fn take_body(&mut self) -> Result<Bytes, Rejection> {
        self.take_body_up_to(BODY_BYTES_MAX).await
    }

    /// Reads a form or a short order.
    ///
    /// # Errors
    /// As [`Self::take_body`].
    pub async fn take_short_body(&mut self) -> Result<Bytes, Rejection> {
        self.take_body_up_to(SHORT_BODY_BYTES_MAX).await
    }

    pub async fn take_body_up_to(&mut self, bytes_max: usize) -> Result<Bytes, Rejection> {
        let reading = read_body(&self.headers, &mut self.body, bytes_max);
        match tokio::time::timeout(BODY_TIMEOUT, reading).await {
            // A byte order mark, from `curl -d @FILE`. No protobuf message begins with these bytes.
            Ok(Ok(body)) if body.starts_with(b"\xef\xbb\xbf") => Ok(body.slice(3..)),
            Ok(Ok(body)) => Ok(body),
            Ok(Err(BodyError::TooLarge(_))) => Err(Rejection::new(
                StatusCode::PAYLOAD_TOO_LARGE,
                format!("The body is larger than {bytes_max} bytes"),
            )),
            Ok(Err(error @ BodyError::Busy)) => {
                Err(Rejection::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()))
            }
            Ok(Err(BodyError::Broken(error))) => Err(Rejection::new(
                StatusCode::BAD_REQUEST,
                format!("Failed to read the body: {error}"),
            )),
            Err(_) => Err(Rejection::new(
                StatusCode::REQUEST_TIMEOUT,
                format!("The body did not arrive within {} seconds", BODY_TIMEOUT.as_secs()),
            )),
        }
    }
}

pub fn is_read(method: &Method) -> bool {
    matches!(*method, Method::GET | Method::HEAD)
}
