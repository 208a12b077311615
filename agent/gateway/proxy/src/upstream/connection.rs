//! A connection to an instance.
//!
//! One for HTTP/1 has no task: the request that uses it drives it, which saves switches between tasks.

use std::error::Error as _;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use http::header::{HOST, TRANSFER_ENCODING};
use http::{HeaderMap, HeaderValue, Method, Request, Response, Uri};
use hyper::body::Incoming;
use hyper::client::conn::{TrySendError, http1, http2};
use hyper_util::rt::TokioIo;
use rustix::net::sockopt;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use super::upload::{Reader, Upload};
use crate::client::HEAD_BYTES_MAX;
use crate::refusal::Refusal;
use crate::worker::LocalExecutor;

/// Enough to repeat a lost SYN once.
const CONNECT_SECONDS_MAX: u64 = 2;
/// The kernel gives a connection up when the instance's host acknowledges neither data nor probes for this long.
const DEAD_HOST_SECONDS: u32 = 9;
const PROBE_INTERVAL: Duration = Duration::from_secs(3);
/// A body of this size fits into the instance's socket, even if the instance doesn't read.
const SMALL_BODY_BYTES: u64 = 16 << 10;
const STREAM_WINDOW_BYTES: u32 = 256 << 10;
/// The least that RFC 9113 recommends to allow.
pub(super) const STREAMS_MAX: u32 = 100;

/// A request as instances get it.
pub(crate) struct Outgoing {
    pub(crate) method: Method,
    /// Path and query.
    pub(crate) uri: Uri,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Option<Upload>,
    pub(crate) kind: Kind,
}

/// Connections of different kinds aren't interchangeable.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Kind {
    Http1,
    /// HTTP/1 for large bodies and WebSockets. It has no limit on unacknowledged data, because the kernel would
    /// also apply that to an instance that only pauses in reading.
    Bulk,
    Http2,
}

pub(crate) enum Connection {
    Http1(Box<Http1>),
    Http2(Rc<Http2>),
}

pub(crate) struct Http1 {
    pub(super) kind: Kind,
    pub(super) opened: Instant,
    sender: http1::SendRequest<Reader>,
    driver: Option<http1::Connection<TokioIo<TcpStream>, Reader>>,
    /// What the driver has left: after a 101, the socket and the bytes that were read beyond it.
    remains: Option<(TcpStream, Bytes)>,
}

pub(crate) struct Http2 {
    pub(super) opened: Instant,
    pub(super) sender: http2::SendRequest<Reader>,
}

/// Why an attempt got no answer.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Failure {
    /// Nothing listens.
    Refused,
    /// No connection for another reason.
    Unreachable,
    /// The connection has ended, and the instance hasn't acted on the request.
    Unsent,
    /// The connection has ended, and the instance may have acted.
    Broken,
    /// The same, and its host seems dead.
    Lost,
    /// Another attempt wouldn't help.
    Final(Refusal),
}

impl Outgoing {
    pub(crate) fn kind_for(body: Option<&Upload>, is_websocket: bool, is_http2: bool) -> Kind {
        match body.map_or(Some(0), Upload::length) {
            _ if is_websocket => Kind::Bulk,
            _ if is_http2 => Kind::Http2,
            Some(..=SMALL_BODY_BYTES) => Kind::Http1,
            _ => Kind::Bulk,
        }
    }

    fn request(&self) -> Request<Reader> {
        let mut request = Request::new(self.body.as_ref().map(Upload::reader).unwrap_or_default());
        *request.method_mut() = self.method.clone();
        *request.uri_mut() = self.uri.clone();
        *request.headers_mut() = self.headers.clone();
        request
    }
}

impl Connection {
    pub(crate) async fn open(address: SocketAddr, kind: Kind) -> Result<Self, Failure> {
        let stream = connect(address, kind).await.map_err(|error| match error.kind() {
            io::ErrorKind::ConnectionRefused => Failure::Refused,
            _ => Failure::Unreachable,
        })?;
        let opened = Instant::now();
        if kind == Kind::Http2 {
            // The connection's window has room for all streams, so a client that doesn't read stops no other.
            let handshake = http2::Builder::new(LocalExecutor)
                .initial_stream_window_size(STREAM_WINDOW_BYTES)
                .initial_connection_window_size(STREAM_WINDOW_BYTES * STREAMS_MAX * 2)
                .max_header_list_size(HEAD_BYTES_MAX as u32)
                .handshake(TokioIo::new(stream));
            let (sender, driver) = handshake.await.map_err(|_| Failure::Unsent)?;
            tokio::task::spawn_local(driver);
            return Ok(Self::Http2(Rc::new(Http2 { opened, sender })));
        }
        let handshake = http1::Builder::new()
            .writev(kind == Kind::Bulk)
            .max_buf_size(HEAD_BYTES_MAX)
            .handshake(TokioIo::new(stream));
        let (sender, driver) = handshake.await.map_err(|_| Failure::Unsent)?;
        Ok(Self::Http1(Box::new(Http1 {
            kind,
            opened,
            sender,
            driver: Some(driver),
            remains: None,
        })))
    }

    pub(crate) async fn send(
        &mut self,
        outgoing: &Outgoing,
    ) -> Result<Response<Incoming>, Failure> {
        match self {
            Self::Http1(connection) => {
                let mut answer = pin!(connection.sender.try_send_request(for_http1(outgoing)));
                poll_fn(|cx| {
                    connection.drive(cx);
                    answer.as_mut().poll(cx).map_err(|error| failure_of(&error))
                })
                .await
            }
            Self::Http2(connection) => Box::pin(connection.send(outgoing)).await,
        }
    }

    /// Lets the bodies advance.
    pub(crate) fn drive(&mut self, cx: &mut Context<'_>) {
        if let Self::Http1(connection) = self {
            connection.drive(cx);
        }
    }

    /// The socket after a 101, and the bytes that followed that.
    pub(crate) async fn into_tunnel(self) -> Option<(TcpStream, Bytes)> {
        let Self::Http1(mut connection) = self else { return None };
        let ending = poll_fn(|cx| {
            connection.drive(cx);
            if connection.driver.is_some() {
                Poll::Pending
            } else {
                Poll::Ready(connection.remains.take())
            }
        });
        timeout(PROBE_INTERVAL, ending).await.ok()?
    }
}

impl Http1 {
    /// Whether it is open and could take a request. No task is woken for it any more.
    pub(super) fn is_reusable(&mut self) -> bool {
        self.drive(&mut Context::from_waker(Waker::noop()));
        self.driver.is_some() && self.sender.is_ready()
    }

    fn drive(&mut self, cx: &mut Context<'_>) {
        if let Some(ended) = self.driver.take_if(|it| it.poll_without_shutdown(cx).is_ready()) {
            let parts = ended.into_parts();
            self.remains = Some((parts.io.into_inner(), parts.read_buf));
        }
    }
}

impl Http2 {
    async fn send(&self, outgoing: &Outgoing) -> Result<Response<Incoming>, Failure> {
        let request = for_http2(outgoing).ok_or(Failure::Final(Refusal::BadHost))?;
        self.sender.clone().try_send_request(request).await.map_err(|error| failure_of(&error))
    }
}

fn for_http1(outgoing: &Outgoing) -> Request<Reader> {
    let mut request = outgoing.request();
    // Without this, hyper would leave out the body of a GET.
    if outgoing.body.as_ref().is_some_and(|it| it.length().is_none()) {
        request.headers_mut().insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }
    request
}

fn for_http2(outgoing: &Outgoing) -> Option<Request<Reader>> {
    let mut request = outgoing.request();
    let (host, path) =
        (request.headers_mut().remove(HOST)?, outgoing.uri.path_and_query()?.clone());
    *request.uri_mut() = Uri::builder()
        .scheme("http")
        .authority(host.as_bytes())
        .path_and_query(path)
        .build()
        .ok()?;
    Some(request)
}

async fn connect(address: SocketAddr, kind: Kind) -> io::Result<TcpStream> {
    let stream =
        timeout(Duration::from_secs(CONNECT_SECONDS_MAX), TcpStream::connect(address)).await??;
    // Repeated attempts at a closed port of this host can get that very port, and connect to themselves.
    if stream.local_addr()? == address {
        sockopt::set_socket_linger(&stream, Some(Duration::ZERO))?;
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(&stream, true)?;
    sockopt::set_tcp_keepidle(&stream, PROBE_INTERVAL)?;
    sockopt::set_tcp_keepintvl(&stream, PROBE_INTERVAL)?;
    match kind {
        Kind::Bulk => sockopt::set_tcp_keepcnt(&stream, 3)?,
        Kind::Http1 | Kind::Http2 => {
            sockopt::set_tcp_user_timeout(&stream, DEAD_HOST_SECONDS * 1_000)?;
        }
    }
    Ok(stream)
}

fn failure_of(error: &TrySendError<Request<Reader>>) -> Failure {
    use io::ErrorKind::{HostUnreachable, NetworkUnreachable, TimedOut};
    let cause = error.error().source();
    // RFC 9113, 8.7.
    let is_declined = |it: &h2::Error| match it.reason() {
        Some(h2::Reason::REFUSED_STREAM) => it.is_remote(),
        Some(h2::Reason::NO_ERROR) => it.is_remote() && it.is_go_away(),
        _ => false,
    };
    if error.message().is_some() || cause.and_then(|it| it.downcast_ref()).is_some_and(is_declined)
    {
        return Failure::Unsent;
    }
    match cause.and_then(|it| it.downcast_ref()).map(io::Error::kind) {
        Some(TimedOut | HostUnreachable | NetworkUnreachable) => Failure::Lost,
        _ => Failure::Broken,
    }
}
