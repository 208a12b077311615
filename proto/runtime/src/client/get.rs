//! A single GET request on a new connection, without redirects or a proxy.
//!
//! A reused connection might still answer although the task no longer accepts new ones.

use std::pin::pin;
use std::sync::{Arc, OnceLock};

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use http::header::{ACCEPT, CONNECTION, CONTENT_TYPE, HOST, LOCATION, USER_AGENT};
use http::uri::Scheme;
use http::{HeaderValue, Request, StatusCode, Uri};
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

#[derive(Debug, PartialEq, Eq)]
pub struct Answer {
    pub status: StatusCode,
    /// The unparsed `Content-Type`.
    pub content_type: Option<String>,
    /// The unparsed `Location`.
    pub location: Option<String>,
    /// The start of the body, up to the requested size.
    pub body: Bytes,
}

/// The first informational status (1xx) before the response, if any.
pub type Informational = Arc<OnceLock<StatusCode>>;

#[derive(Debug, thiserror::Error)]
pub enum GetError {
    /// The URL is invalid or has no host.
    #[error("{0} can't be asked")]
    Url(String),
    #[error("connect: {0}")]
    Connect(std::io::Error),
    /// The TLS handshake failed.
    #[error("TLS: {0}")]
    Tls(std::io::Error),
    /// The response isn't valid HTTP, or the connection broke.
    #[error("HTTP: {0}")]
    Http(hyper::Error),
}

/// Requests `url` and reads at most `body_bytes_max` of the body.
///
/// `user_agent` is the `User-Agent`, which shows up in the task's log.
///
/// # Errors
/// See [`GetError`]. There is no timeout, so callers must set one.
pub fn get<'a>(
    tls: &'a TlsConnector,
    user_agent: &'static str,
    url: &'a str,
    body_bytes_max: usize,
    informational: &'a Informational,
) -> BoxFuture<'a, Result<Answer, GetError>> {
    // Boxed, so that hyper's client is compiled once for all callers.
    Box::pin(connect_and_get(tls, user_agent, url, body_bytes_max, informational))
}

async fn connect_and_get(
    tls: &TlsConnector,
    user_agent: &'static str,
    url: &str,
    body_bytes_max: usize,
    informational: &Informational,
) -> Result<Answer, GetError> {
    let uri: Uri = url.parse().map_err(|_| GetError::Url(url.to_owned()))?;
    let secure = uri.scheme() == Some(&Scheme::HTTPS);
    let host = uri.host().ok_or_else(|| GetError::Url(url.to_owned()))?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let port = uri.port_u16().unwrap_or(if secure { 443 } else { 80 });
    let stream = TcpStream::connect((host, port)).await.map_err(GetError::Connect)?;
    let request =
        request(&uri, user_agent, informational).ok_or_else(|| GetError::Url(url.to_owned()))?;
    if !secure {
        return exchange(Either::Left(stream), request, body_bytes_max).await;
    }
    let name = ServerName::try_from(host.to_owned()).map_err(|_| GetError::Url(url.to_owned()))?;
    let stream = tls.connect(name, stream).await.map_err(GetError::Tls)?;
    exchange(Either::Right(stream), request, body_bytes_max).await
}

fn request(
    uri: &Uri,
    user_agent: &'static str,
    informational: &Informational,
) -> Option<Request<Empty<Bytes>>> {
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    let mut request = Request::get(path)
        .header(HOST, uri.authority()?.as_str())
        .header(USER_AGENT, HeaderValue::from_static(user_agent))
        .header(ACCEPT, HeaderValue::from_static("*/*"))
        .header(CONNECTION, HeaderValue::from_static("close"))
        .body(Empty::new())
        .ok()?;
    let first = Arc::clone(informational);
    hyper::ext::on_informational(&mut request, move |response| {
        let _ = first.set(response.status());
    });
    Some(request)
}

async fn exchange(
    stream: Either<TcpStream, TlsStream<TcpStream>>,
    request: Request<Empty<Bytes>>,
    body_bytes_max: usize,
) -> Result<Answer, GetError> {
    let (mut sender, connection) =
        http1::handshake(TokioIo::new(stream)).await.map_err(GetError::Http)?;
    let mut answer = pin!(async {
        let answered = sender.send_request(request).await.map_err(GetError::Http)?;
        let (head, body) = answered.into_parts();
        let header = |name| head.headers.get(name)?.to_str().ok().map(str::to_owned);
        Ok(Answer {
            status: head.status,
            content_type: header(CONTENT_TYPE),
            location: header(LOCATION),
            body: read_start(body, body_bytes_max).await?,
        })
    });
    tokio::select! {
        biased;
        answer = &mut answer => return answer,
        // The response may still have to be read from the connection's buffer. If the connection
        // failed, reading it returns the error.
        _ = connection => {}
    }
    answer.await
}

async fn read_start(mut body: Incoming, bytes_max: usize) -> Result<Bytes, GetError> {
    let mut start = BytesMut::new();
    while start.len() < bytes_max {
        let Some(frame) = body.frame().await else { break };
        if let Ok(data) = frame.map_err(GetError::Http)?.into_data() {
            let room = bytes_max - start.len();
            start.extend_from_slice(&data[..data.len().min(room)]);
        }
    }
    Ok(start.freeze())
}
