//! Serves a role's port, and its Unix sockets.
//!
//! Identifies the peer, sets the header `Server`, enforces timeouts and shuts down gracefully.
//! Start at [`listen`], then [`serve`].

use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::OptionFuture;
use futures_util::future::{BoxFuture, TryFutureExt, ok};
use http::header::{HOST, HeaderValue, LOCATION, SERVER};
use http::{HeaderMap, Request, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use meros_proto::caller::Caller;
use meros_proto::error_code::ErrorCode;
use meros_proto::versions::SERVER_HEADER;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::OnceCell;
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tower::util::BoxCloneService;
use tower::{Service, ServiceExt};
use tracing::{Instrument, debug, info, info_span, warn};

use crate::http::browser::{BrowserPolicy, Verdict};
use crate::http::with_code;
use crate::local_clients;
use crate::revocation::Revocation;
use crate::tls::Party;
use crate::tls::accept::{Opened, PlainException, Security, TLS_REQUIRED, open};
use crate::tls::certificate::Certificate;
use crate::tls::connect::SHARING_STREAMS;
use crate::tls::framed::{self, FramedConnection};
use crate::tls::shut_out::{self, Traffic};

/// Timeout for the headers of a connection's first request. After that it may be idle for ever:
/// Mesos's scheduler library takes the loss of its connection for calls as a disconnection.
const HEADERS_TIMEOUT: Duration = Duration::from_secs(120);

/// Connections that may wait to be accepted. After an election all agents come at once, and the kernel drops those
/// beyond tokio's 128.
const BACKLOG: i32 = 4_096;

/// Timeout for requests in progress when the role stops.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

/// Timeout for the peer to acknowledge and accept sent data (`TCP_USER_TIMEOUT`). Detects vanished
/// peers, at the next heartbeat of their stream.
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(120);

/// Interval and timeout of HTTP/2 pings on silent connections.
const HTTP2_PING: Duration = Duration::from_secs(20);
/// What a client may send on one stream before the server reads it.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;

/// Reported once a role has started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bound {
    /// With the actual port.
    pub address: SocketAddr,
}

/// Why a role can't listen. Each message is one line for the operator.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    #[error("port {} on {} is in use: stop what listens there, or choose another with --port", .0.port(), .0.ip())]
    InUse(SocketAddr),
    #[error("{0} is no address of this host: choose another with --ip")]
    NotOurs(IpAddr),
    #[error("cannot listen on {address}: {error}")]
    Refused { address: SocketAddr, error: io::Error },
    #[error("cannot listen on --plain-address {address}: {error}")]
    Plain { address: SocketAddr, error: io::Error },
}

/// Binds `address`. Port 0 means any free one.
///
/// # Errors
/// See [`ListenError`].
pub async fn listen(address: SocketAddr) -> Result<(TcpListener, Bound), ListenError> {
    let why = |error: io::Error| match error.kind() {
        io::ErrorKind::AddrInUse => ListenError::InUse(address),
        io::ErrorKind::AddrNotAvailable => ListenError::NotOurs(address.ip()),
        _ => ListenError::Refused { address, error },
    };
    let listener = TcpListener::bind(address).await.map_err(why)?;
    rustix::net::listen(&listener, BACKLOG).map_err(|error| why(error.into()))?;
    let address = listener.local_addr().map_err(why)?;
    Ok((listener, Bound { address }))
}

/// A request's connection, in its extensions.
#[derive(Debug, Clone)]
pub struct Connection {
    /// 0.0.0.0:0 for a Unix socket.
    pub peer: SocketAddr,
    /// The address that the client has connected to.
    pub own: SocketAddr,
    /// The client's kind of member, if it has a certificate of this cluster.
    pub party: Option<Party>,
    /// That certificate. A master may have revoked it.
    pub certificate: Option<Arc<Certificate>>,
    pub is_tls: bool,
    /// Whether it is plain text on a port that requires TLS of most requests.
    pub is_restricted: bool,
    /// Whether the client is on this host, and in the same network namespace if it uses TCP.
    pub is_local: bool,
    /// For a server that recognizes its clients by their sockets, which it does once.
    pub recognized: Arc<OnceCell<Option<Caller>>>,
    /// Closes the connection immediately, for peers that don't read any more. Cancelled at its end.
    pub cut: CancellationToken,
}

impl Connection {
    /// In plain text, from another host.
    pub fn new(peer: SocketAddr, cut: CancellationToken) -> Self {
        Self {
            peer,
            own: SocketAddr::from(([0, 0, 0, 0], 0)),
            party: None,
            certificate: None,
            is_tls: false,
            is_restricted: false,
            is_local: false,
            recognized: Arc::default(),
            cut,
        }
    }
}

#[derive(Debug)]
pub enum Listener {
    Port(TcpListener),
    /// With a second port, for plain text.
    Ports {
        main: TcpListener,
        plain: TcpListener,
    },
    Socket(UnixListener),
}

enum Accepted {
    Port(TcpStream),
    PlainPort(TcpStream),
    Socket(UnixStream),
}

/// How the requests of a connection are treated.
#[derive(Clone, Copy)]
enum Transport {
    Plain,
    /// Plain text on a port that requires TLS.
    Restricted(PlainException),
    /// The port for plain text, with this number.
    PlainPort(u16),
    Tls,
}

impl From<TcpListener> for Listener {
    fn from(listener: TcpListener) -> Self {
        Self::Port(listener)
    }
}

impl From<UnixListener> for Listener {
    fn from(listener: UnixListener) -> Self {
        Self::Socket(listener)
    }
}

impl Listener {
    /// Adds a port for plain text at `plain` to `main`.
    ///
    /// # Errors
    /// [`ListenError::Plain`].
    pub async fn with_plain(
        main: TcpListener,
        plain: Option<SocketAddr>,
    ) -> Result<Self, ListenError> {
        let Some(address) = plain else { return Ok(Self::Port(main)) };
        let failed = |error| ListenError::Plain { address, error };
        let plain = TcpListener::bind(address).await.map_err(failed)?;
        info!("plain text is served at {}", plain.local_addr().map_err(failed)?);
        Ok(Self::Ports { main, plain })
    }

    async fn accept(&self) -> io::Result<(Accepted, SocketAddr)> {
        match self {
            Self::Port(main) => main.accept().await.map(|it| (Accepted::Port(it.0), it.1)),
            Self::Ports { main, plain } => tokio::select! {
                accepted = main.accept() => accepted.map(|it| (Accepted::Port(it.0), it.1)),
                accepted = plain.accept() => accepted.map(|it| (Accepted::PlainPort(it.0), it.1)),
            },
            Self::Socket(listener) => {
                let (stream, _) = listener.accept().await?;
                Ok((Accepted::Socket(stream), SocketAddr::from(([0, 0, 0, 0], 0))))
            }
        }
    }
}

pub type BoxError = Box<dyn std::error::Error + Send + Sync>;
pub type Answer = Response<UnsyncBoxBody<Bytes, BoxError>>;
type Served = BoxCloneService<Request<Incoming>, Answer, Infallible>;

/// Serves `listener` until `shutdown`. Then requests in progress have three seconds to finish
/// before their connections are closed.
///
/// Event streams should be ended by their owners before that. With `security` the port also accepts
/// TLS, once there is a certificate.
pub async fn serve<S, B>(
    listener: impl Into<Listener>,
    service: S,
    browsers: BrowserPolicy,
    security: Option<Security>,
    shutdown: CancellationToken,
) where
    S: Service<Request<Incoming>, Response = Response<B>, Error = Infallible, Future: Send>
        + Clone
        + Send
        + 'static,
    B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    let boxed = |answer: Response<B>| answer.map(|body| body.map_err(Into::into).boxed_unsync());
    let service = BoxCloneService::new(service.map_response(boxed));
    start(listener.into(), checking_browsers(service, browsers), security, shutdown).await;
}

/// An `async fn` is compiled in every crate that awaits it, here with all of hyper's server. A boxed
/// future is compiled once.
fn start(
    listener: Listener,
    service: Served,
    security: Option<Security>,
    shutdown: CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(accept(listener, service, security, shutdown))
}

fn checking_browsers(service: Served, policy: BrowserPolicy) -> Served {
    let policy = Arc::new(policy);
    BoxCloneService::new(tower::service_fn(move |request: Request<Incoming>| {
        let (answer, headers) = match policy.check(&request) {
            Verdict::Handle(headers) => (Either::Left(service.clone().oneshot(request)), headers),
            Verdict::Preflight(headers) => {
                (Either::Right(ok(text_answer(StatusCode::OK, ""))), headers)
            }
            Verdict::Refuse(why) => {
                (Either::Right(ok(text_answer(StatusCode::FORBIDDEN, why))), HeaderMap::new())
            }
        };
        answer.map_ok(|mut answer: Answer| {
            answer.headers_mut().extend(headers);
            answer
        })
    }))
}

pub fn text_answer(status: StatusCode, text: impl Into<Bytes>) -> Answer {
    let mut answer = Response::new(Full::new(text.into()).map_err(Into::into).boxed_unsync());
    *answer.status_mut() = status;
    answer
}

async fn accept(
    listener: Listener,
    service: Served,
    security: Option<Security>,
    shutdown: CancellationToken,
) {
    let connections = TaskTracker::new();
    // A child token, so that closing all connections doesn't shut down the rest of the role.
    let cut_all = CancellationToken::new();
    loop {
        let (stream, peer) = tokio::select! {
            () = shutdown.cancelled() => break,
            accepted = listener.accept() => match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    // Usually too many open files: wait until some connections end.
                    warn!(%error, "could not accept a connection");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                    continue;
                }
            },
        };
        let connection = Connection::new(peer, cut_all.child_token());
        let (service, shutdown) = (service.clone(), shutdown.clone());
        let task = serve_accepted(stream, security.clone(), connection, service, shutdown);
        connections.spawn(task.instrument(info_span!("connection", %peer)));
    }
    drop(listener);
    connections.close();
    if tokio::time::timeout(DRAIN_TIMEOUT, connections.wait()).await.is_err() {
        debug!(open = connections.len(), "closing connections");
        cut_all.cancel();
        connections.wait().await;
    }
}

/// Detects the protocol of a connection and serves it.
async fn serve_accepted(
    accepted: Accepted,
    security: Option<Security>,
    mut connection: Connection,
    service: Served,
    shutdown: CancellationToken,
) {
    let (stream, is_plain_port) = match accepted {
        Accepted::Port(stream) => (stream, false),
        Accepted::PlainPort(stream) => (stream, true),
        Accepted::Socket(stream) => {
            connection.is_local = true;
            return serve_http(stream, Transport::Plain, connection, service, shutdown).await;
        }
    };
    if let Err(error) = prepare(&stream) {
        debug!(%error, "could not set the connection's options");
    }
    let Ok(own) = stream.local_addr() else { return };
    connection.own = own;
    let admitted = tokio::select! {
        admitted = local_clients::admit(connection.peer, own) => admitted,
        () = connection.cut.cancelled() => return,
    };
    if let Err(why) = admitted {
        let refuse = move |_: Request<Incoming>| {
            ok::<_, Infallible>(text_answer(StatusCode::FORBIDDEN, why.clone()))
        };
        let refusing = BoxCloneService::new(tower::service_fn(refuse));
        // Boxed, so that admitted connections don't keep the room for it.
        return Box::pin(serve_http(stream, Transport::Plain, connection, refusing, shutdown))
            .await;
    }
    let peer = connection.peer.ip().to_canonical();
    connection.is_local = peer.is_loopback() || peer == own.ip().to_canonical();
    let mut shut_out = None;
    let (stream, transport) = match security {
        _ if is_plain_port => (Either::Left(stream), Transport::PlainPort(own.port())),
        None => (Either::Left(stream), Transport::Plain),
        Some(security) => {
            // Boxed, or each connection would keep the room for a handshake until its end.
            let opening = Box::pin(tokio::time::timeout(HEADERS_TIMEOUT, open(stream, &security)));
            let opened = tokio::select! {
                opened = opening => opened,
                () = connection.cut.cancelled() => return,
                () = shutdown.cancelled() => return,
            };
            match opened {
                Ok(Ok(Opened::Plain(stream, exception))) => (
                    Either::Left(stream),
                    exception.map_or(Transport::Plain, Transport::Restricted),
                ),
                Ok(Ok(Opened::Tls(stream, certificate))) => {
                    let party = certificate.as_ref().map(Certificate::party);
                    let watch = |traffic| {
                        shut_out::watch(security.identities.clone(), certificate.clone(), traffic)
                    };
                    if framed::is_framed(&stream) {
                        let shut_out = watch(Traffic::Frames);
                        return security
                            .deliver(FramedConnection { party, stream, shut_out })
                            .await;
                    }
                    shut_out = Some(watch(Traffic::Http));
                    let certificate = certificate.map(Arc::new);
                    connection = Connection { party, certificate, is_tls: true, ..connection };
                    (Either::Right(stream), Transport::Tls)
                }
                Ok(Err(error)) => return debug!(%error, "could not open the connection"),
                Err(_) => return debug!("received no request"),
            }
        }
    };
    connection.is_restricted = matches!(transport, Transport::Restricted(_));
    tokio::select! {
        biased;
        Some(()) = OptionFuture::from(shut_out) => debug!("closed a connection with a certificate of a stolen authority"),
        () = serve_http(stream, transport, connection, service, shutdown) => {}
    }
}

/// Serves HTTP on a connection until it ends.
async fn serve_http(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    transport: Transport,
    connection: Connection,
    service: Served,
    shutdown: CancellationToken,
) {
    let has_request = Arc::new(AtomicBool::new(false));
    let service = hyper::service::service_fn({
        let (has_request, connection) = (has_request.clone(), connection.clone());
        move |mut request: Request<Incoming>| {
            has_request.store(true, Ordering::Relaxed);
            request.extensions_mut().insert(connection.clone());
            answer(service.clone(), request, transport)
        }
    });
    let _ended = connection.cut.clone().drop_guard();
    let builder = protocol_options(&connection);
    let serving = builder.serve_connection(TokioIo::new(stream), service);
    tokio::pin!(serving);
    let first_request_timeout = tokio::time::sleep(HEADERS_TIMEOUT);
    tokio::pin!(first_request_timeout);
    let (mut awaits_request, mut stopping) = (true, false);
    loop {
        tokio::select! {
            ended = &mut serving => {
                if let Err(error) = ended {
                    debug!(error = &*error as &dyn std::error::Error, "connection ended");
                }
                return;
            }
            () = connection.cut.cancelled() => return,
            () = shutdown.cancelled(), if !stopping => {
                stopping = true;
                serving.as_mut().graceful_shutdown();
            }
            () = &mut first_request_timeout, if awaits_request => {
                awaits_request = false;
                if !has_request.load(Ordering::Relaxed) {
                    debug!("received no request");
                    return;
                }
            }
        }
    }
}

fn prepare(stream: &TcpStream) -> io::Result<()> {
    // Events are small and shouldn't be delayed.
    stream.set_nodelay(true)?;
    let millis = u32::try_from(TCP_USER_TIMEOUT.as_millis()).unwrap_or(u32::MAX);
    rustix::net::sockopt::set_tcp_user_timeout(stream, millis)?;
    rustix::net::sockopt::set_socket_keepalive(stream, true)?;
    Ok(rustix::net::sockopt::set_tcp_keepidle(stream, TCP_USER_TIMEOUT)?)
}

fn protocol_options(connection: &Connection) -> auto::Builder<TokioExecutor> {
    // Who is surely no agent gets no more memory than one stream needs.
    let streams = if connection.is_tls && connection.party.is_none() { 1 } else { SHARING_STREAMS };
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder.http1().header_read_timeout(None);
    builder
        .http2()
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(STREAM_WINDOW_BYTES * streams)
        .timer(TokioTimer::new())
        .keep_alive_interval(HTTP2_PING)
        .keep_alive_timeout(HTTP2_PING);
    builder
}

async fn answer(
    service: Served,
    mut request: Request<Incoming>,
    transport: Transport,
) -> Result<Answer, Infallible> {
    if let (Transport::Restricted(is_allowed), Some(connection)) =
        (transport, request.extensions().get())
        && !is_allowed(request.uri().path(), connection)
    {
        return Ok(with_code(
            text_answer(StatusCode::BAD_REQUEST, TLS_REQUIRED),
            ErrorCode::TlsRequired,
        ));
    }
    // HTTP/2 has the host in the URI.
    if let Some(host) = request.uri().authority().and_then(|it| it.as_str().parse().ok()) {
        request.headers_mut().entry(HOST).or_insert(host);
    }
    let host = request.headers().get(HOST).cloned();
    let revocation = Revocation::of(request.headers());
    let mut answer = revocation.guard(service.oneshot(request)).await?;
    answer.headers_mut().insert(SERVER, HeaderValue::from_static(SERVER_HEADER));
    let is_redirect = answer.status().is_redirection();
    if let Some(location) = answer.headers_mut().get_mut(LOCATION)
        && let Some(adapted) = adapt_location(location, host.as_ref(), is_redirect, transport)
    {
        *location = adapted;
    }
    Ok(answer)
}

/// Keeps a client on its transport: links to this server get `https`, and redirects from the port for plain
/// text go to the same port of the other server.
fn adapt_location(
    location: &HeaderValue,
    own_host: Option<&HeaderValue>,
    is_redirect: bool,
    transport: Transport,
) -> Option<HeaderValue> {
    let (scheme, rest) = location.to_str().ok()?.split_once("//")?;
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let adapted = match (transport, scheme) {
        (Transport::Tls, "http:") if own_host? == authority => format!("https://{rest}"),
        (Transport::PlainPort(port), "" | "http:") if is_redirect => {
            format!("{scheme}//{}:{port}{path}", authority.rsplit_once(':')?.0)
        }
        _ => return None,
    };
    adapted.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    const ANY: SocketAddr = SocketAddr::new(IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 0);

    #[tokio::test]
    async fn many_clients_connect_while_the_server_is_busy() {
        let (_never_accepting, bound) = listen(ANY).await.expect("a free port");
        for _ in 0..300 {
            let connecting = TcpStream::connect(bound.address);
            let in_time = tokio::time::timeout(Duration::from_secs(20), connecting).await;
            in_time.expect("the kernel doesn't drop it").expect("it is accepted");
        }
    }

    #[test]
    fn a_location_keeps_the_client_on_its_transport() {
        let plain = Transport::PlainPort(80);
        for (location, is_redirect, transport, adapted) in [
            ("http://own:1/a", false, Transport::Tls, Some("https://own:1/a")),
            ("http://other:1/a", true, Transport::Tls, None),
            ("//[::1]:1/a?b", true, plain, Some("//[::1]:80/a?b")),
            ("http://other:1", true, plain, Some("http://other:80")),
            ("/ui?next=//a:1", true, plain, None),
            ("http://other:1/a", false, plain, None),
            ("//other:1/a", true, Transport::Plain, None),
        ] {
            let [location, own] = [location, "own:1"].map(HeaderValue::from_static);
            let found = adapt_location(&location, Some(&own), is_redirect, transport);
            assert_eq!(found, adapted.map(HeaderValue::from_static), "{location:?}");
        }
    }

    #[tokio::test]
    async fn a_port_in_use_fails_with_one_line() {
        let (_taken, Bound { address }) = listen(ANY).await.expect("a free port");
        let error = listen(address).await.expect_err("it is taken").to_string();
        let framed = format!(
            "port {} on 127.0.0.1 is in use: stop what listens there, or choose another with --port",
            address.port()
        );
        assert_eq!(error, framed);
    }

    #[tokio::test]
    async fn an_address_of_another_host_fails_with_one_line() {
        let documentation_net = SocketAddr::from(([192, 0, 2, 1], 0));
        let error = listen(documentation_net).await.expect_err("it isn't ours").to_string();
        assert_eq!(error, "192.0.2.1 is no address of this host: choose another with --ip");
    }

    #[tokio::test]
    async fn responses_have_a_server_header_and_requests_their_peer() {
        let (listener, Bound { address }) = listen(ANY).await.expect("a free port");
        let echo = tower::service_fn(|request: Request<Incoming>| async move {
            let connection = request.extensions().get::<Connection>().expect("it is put there");
            let peer = connection.peer.to_string();
            Ok::<_, Infallible>(Response::new(Full::new(Bytes::from(peer))))
        });
        let shutdown = CancellationToken::new();
        let served =
            tokio::spawn(serve(listener, echo, BrowserPolicy::default(), None, shutdown.clone()));
        let mut client = TcpStream::connect(address).await.expect("it listens");
        let own = client.local_addr().expect("it is connected").to_string();
        client.write_all(b"GET / HTTP/1.0\r\n\r\n").await.expect("it is read");
        let mut answer = String::new();
        client.read_to_string(&mut answer).await.expect("it is closed in order");
        assert!(answer.to_lowercase().contains("\r\nserver: meros/"), "{answer}");
        assert!(answer.ends_with(&own), "{answer}");
        shutdown.cancel();
        served.await.expect("it doesn't panic");
    }

    #[tokio::test]
    async fn streams_that_are_not_read_stop_no_other_of_their_connection() {
        let large = || Full::new(Bytes::from(vec![0; 8 << 20]));
        let (listener, Bound { address }) = listen(ANY).await.expect("a free port");
        let (keep, _unread) = tokio::sync::mpsc::unbounded_channel();
        let service = tower::service_fn(move |request: Request<Incoming>| {
            let keep = keep.clone();
            async move {
                match request.uri().path() {
                    "/unread" => keep.send(request).unwrap(),
                    _ => drop(request.collect().await.unwrap()),
                }
                Ok::<_, Infallible>(Response::new(large()))
            }
        });
        tokio::spawn(serve(
            listener,
            service,
            BrowserPolicy::default(),
            None,
            CancellationToken::new(),
        ));
        let (connector, patience) =
            (crate::tls::connect::MasterConnector::Plaintext, Duration::from_secs(60));
        let channel = connector.connect(&address.to_string(), patience).await.unwrap();
        let post = async |path| {
            let request = Request::post(path).body(tonic::body::Body::new(large())).unwrap();
            tower::ServiceExt::oneshot(channel.clone(), request).await.unwrap()
        };
        let exchange = async {
            let _unread = futures_util::future::join_all(["/unread"; 4].map(&post)).await;
            post("/read").await.collect().await.unwrap().to_bytes().len()
        };
        assert_eq!(tokio::time::timeout(patience, exchange).await, Ok(8 << 20));
    }

    #[tokio::test]
    async fn a_peer_that_reads_nothing_is_disconnected_by_the_system() {
        let (listener, Bound { address }) = listen(ANY).await.expect("a free port");
        let _client = TcpStream::connect(address).await.expect("it listens");
        let (stream, _) = listener.accept().await.expect("it came");
        prepare(&stream).expect("the options are there");
        let within = rustix::net::sockopt::tcp_user_timeout(&stream).expect("it was set");
        assert_eq!(within, 120_000);
    }

    #[tokio::test(start_paused = true)]
    async fn requests_in_progress_are_aborted_after_a_stop() {
        let (listener, Bound { address }) = listen(ANY).await.expect("a free port");
        let (arrived, mut arrivals) = tokio::sync::mpsc::unbounded_channel();
        let never = tower::service_fn(move |_: Request<Incoming>| {
            arrived.send(()).expect("the test waits");
            std::future::pending::<Result<Response<Full<Bytes>>, Infallible>>()
        });
        let shutdown = CancellationToken::new();
        let served =
            tokio::spawn(serve(listener, never, BrowserPolicy::default(), None, shutdown.clone()));
        let mut client = TcpStream::connect(address).await.expect("it listens");
        client.write_all(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n").await.expect("it is read");
        arrivals.recv().await.expect("the request arrives");
        shutdown.cancel();
        served.await.expect("it doesn't panic");
        let mut read = Vec::new();
        // The client gets an end or a reset, depending on the system.
        let _ = client.read_to_end(&mut read).await;
        assert!(read.is_empty(), "nothing was answered");
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_stays_open_between_requests() {
        let (mut client, stream) = tokio::io::duplex(1 << 10);
        let service = BoxCloneService::new(tower::service_fn(|_| ok(Answer::default())));
        let connection = Connection::new(ANY, CancellationToken::new());
        tokio::spawn(serve_http(
            stream,
            Transport::Plain,
            connection,
            service,
            CancellationToken::new(),
        ));
        for _ in 0..2 {
            client.write_all(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n").await.expect("it is open");
            let mut answer = Vec::with_capacity(1 << 10);
            client.read_buf(&mut answer).await.expect("it answers");
            assert!(answer.starts_with(b"HTTP/1.1 200"));
            tokio::time::sleep(Duration::from_hours(24)).await;
        }
    }
}
